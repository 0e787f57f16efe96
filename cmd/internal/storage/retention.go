package storage

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/saved"
	"github.com/shardy-network/orchestrator/projections"
)

const (
	// retentionFile holds a retentionState in the data directory, so that a start does not have to
	// read the whole log. It can be deleted at any time.
	retentionFile      = "retention"
	retentionSaveDelay = 5 * time.Second
	// retentionInterval is the period for warningsPerInterval.
	retentionInterval   = time.Minute
	warningsPerInterval = 10
	retentionRetry      = 5 * time.Second // the delay after a failure to read the log
	retentionMessage    = "the database may remove Shardy's events"
)

// A retentionState is saved with the log's identity as its anchor, because a scavenge may remove the events that it
// reflects. Adopt removes the file, which covers a log that has lost its end.
type retentionState struct {
	Position events.Position `json:"position"`
	projections.Retention
}

// A RetentionWatch warns of stream metadata and deletions that let the database remove Shardy's events. It is used by
// one goroutine at a time.
type RetentionWatch struct {
	log      events.Log
	logger   *slog.Logger
	identity saved.Anchor
	snapshot *saved.Snapshot

	mu    sync.Mutex // held to change state, and by the snapshot to read it
	state retentionState

	live  bool      // the limits that existed at startup have been reported
	since time.Time // the start of the current interval
	set   int       // the number of limits set in that interval
}

// OpenRetentionWatch loads the state that is saved in a data directory, which may be empty.
func OpenRetentionWatch(ctx context.Context, dir string, log events.Log, logger *slog.Logger) (*RetentionWatch, error) {
	w := &RetentionWatch{log: log, logger: logger, since: time.Now()}
	head, err := log.Head(ctx)
	if err != nil {
		return nil, err
	}
	identity, found, err := logread.Optional(log, identityAddress.Stream()).First(ctx)
	if err != nil {
		return nil, err
	}
	if found {
		w.identity = saved.AnchorOf(&identity)
	}
	// Nothing waits for this state, so its loss needs no warning.
	cfg := saved.Config{Format: "retention 1", Log: log, Logger: slog.New(slog.DiscardHandler)}
	if dir != "" {
		cfg.Path = filepath.Join(dir, retentionFile)
	}
	w.snapshot = saved.NewSnapshot(cfg, retentionSaveDelay, w.encode)
	anchor, err := w.snapshot.Load(ctx, func(data []byte) error { return json.Unmarshal(data, &w.state) })
	if anchor.Pos == 0 || w.state.Position > head {
		w.state = retentionState{}
	}
	return w, err
}

func (w *RetentionWatch) encode() (saved.Anchor, []byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	data, err := json.Marshal(w.state)
	return w.identity, data, err
}

// Close saves the state. Run must have returned.
func (w *RetentionWatch) Close() {
	_ = w.snapshot.Save() // After a failure, the next start only has more of the log to read.
}

// Filter matches stream metadata and deletions.
func (w *RetentionWatch) Filter() events.Filter { return projections.RetentionFilter() }

// ReadsForeign returns true, because the metadata of Shardy's streams is in streams of the database.
func (w *RetentionWatch) ReadsForeign() bool { return true }

// Position returns the position up to which the log has been read.
func (w *RetentionWatch) Position() events.Position { return w.state.Position }

// Apply takes events that were read for other purposes too. It must not be called after Run.
func (w *RetentionWatch) Apply(_ context.Context, batch []events.Record, upTo events.Position) error {
	for i := range batch {
		w.step(events.Tick{Event: &batch[i], Pos: batch[i].Pos})
	}
	w.step(events.Tick{Pos: upTo})
	return nil
}

// Run reports the limits that are in force, and then each new one, until ctx ends.
func (w *RetentionWatch) Run(ctx context.Context) {
	f := logread.Follower{Log: w.log, Filter: w.Filter(), Pause: retentionRetry, Handle: w.step, Resume: w.resume}
	f.Run(ctx, w.Position())
}

// resume does not log the failure, because other components report a log that is unavailable.
func (w *RetentionWatch) resume(failure error) (events.Position, bool) {
	if errors.Is(failure, events.ErrInvalid) { // The saved position is not one of this log.
		w.mu.Lock()
		w.state = retentionState{}
		w.mu.Unlock()
	}
	return w.Position(), !errors.Is(failure, events.ErrClosed)
}

func (w *RetentionWatch) step(tick events.Tick) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state.Position = tick.Pos
	w.snapshot.Changed(1)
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

func (w *RetentionWatch) warn(l projections.Limit) {
	if time.Since(w.since) >= retentionInterval {
		w.since = time.Now()
		w.set = 0
	}
	switch w.set++; {
	case w.set <= warningsPerInterval:
		w.logger.Warn(retentionMessage, "reason", l.String())
	case w.set == warningsPerInterval+1:
		w.logger.Warn(retentionMessage, "reason", "limits are being set on further streams; `shardy audit replay` lists them")
	}
}
