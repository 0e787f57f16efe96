package deployment

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/projections"
)

const (
	// retentionFile holds a retentionState in the data directory, so that a start does not have to
	// read the whole log. It can be deleted at any time.
	retentionFile = "retention.json"
	// retentionInterval is how often that file is written, and the period for warningsPerInterval.
	retentionInterval   = time.Minute
	warningsPerInterval = 10
	retentionRetry      = 5 * time.Second // the delay after a failure to read the log
	retentionMessage    = "the database may remove Shardy's events"
)

type retentionState struct {
	// Identity is the position of the log's identity event. It differs in a copy of the log, in which
	// Position has no meaning.
	Identity events.Position `json:"identity"`
	Position events.Position `json:"position"`
	projections.Retention
}

// A retentionWatch follows the stream metadata in a log. It is used by one goroutine.
type retentionWatch struct {
	stores Stores
	logger *slog.Logger

	state  retentionState
	loaded bool
	live   bool      // the limits that existed at startup have been reported
	since  time.Time // the start of the current interval
	set    int       // the number of limits set in that interval
}

// WatchRetention warns of stream metadata and deletions that let the database remove Shardy's
// events. It reports those that are in force when it starts, and then each new one, until ctx ends.
func (s Stores) WatchRetention(ctx context.Context, logger *slog.Logger) {
	w := retentionWatch{stores: s, logger: logger, since: time.Now()}
	defer w.save()
	for {
		// Other components report a log that is unavailable.
		if err := w.follow(ctx); errors.Is(err, events.ErrClosed) || ctxtime.Sleep(ctx, retentionRetry) != nil {
			return
		}
	}
}

// load reads the saved state, and discards it unless it belongs to this copy of the log.
func (w *retentionWatch) load(ctx context.Context) error {
	head, err := w.stores.Log.Head(ctx)
	if err != nil {
		return err
	}
	for r, err := range w.stores.Log.Read(ctx, identityAddress.Stream(), events.Span{Limit: 1}) {
		if err != nil && !errors.Is(err, events.ErrNotFound) {
			return err
		}
		w.state.Identity = r.Pos
	}
	if w.loaded = true; w.stores.Dir == "" {
		return nil
	}
	var saved retentionState
	data, err := os.ReadFile(filepath.Join(w.stores.Dir, retentionFile))
	if err == nil && json.Unmarshal(data, &saved) == nil && saved.Identity == w.state.Identity && saved.Position <= head {
		w.state = saved
	}
	return nil
}

func (w *retentionWatch) save() {
	if w.stores.Dir == "" || !w.loaded {
		return
	}
	data, _ := json.Marshal(w.state) // cannot fail
	// After a failure, the next start only has more of the log to read.
	_ = durable.Replace(filepath.Join(w.stores.Dir, retentionFile), data)
}

func (w *retentionWatch) follow(ctx context.Context) error {
	if !w.loaded {
		if err := w.load(ctx); err != nil {
			return err
		}
	}
	for tick, err := range w.stores.Log.Tail(ctx, w.state.Position, projections.RetentionFilter()) {
		if errors.Is(err, events.ErrInvalid) { // The saved position is not one of this log.
			w.state = retentionState{Identity: w.state.Identity}
		}
		if err != nil {
			return err
		}
		w.step(tick)
	}
	return nil
}

func (w *retentionWatch) step(tick events.Tick) {
	w.state.Position = tick.Pos
	if time.Since(w.since) >= retentionInterval {
		w.since, w.set = time.Now(), 0
		w.save()
	}
	if tick.Event != nil {
		if l, set := w.state.Observe(tick.Event); set && w.live {
			w.warn(l)
		}
	}
	if tick.Live && !w.live {
		w.live = true
		for _, line := range w.state.Warnings() {
			w.logger.Warn(retentionMessage, "reason", line)
		}
	}
}

func (w *retentionWatch) warn(l projections.Limit) {
	switch w.set++; {
	case w.set <= warningsPerInterval:
		w.logger.Warn(retentionMessage, "reason", l.String())
	case w.set == warningsPerInterval+1:
		w.logger.Warn(retentionMessage, "reason", "limits are being set on further streams; `shardy audit replay` lists them")
	}
}
