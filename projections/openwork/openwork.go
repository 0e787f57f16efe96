// Package openwork tracks the state that an orchestrator needs at startup: the open jobs, the open
// pipelines, the undelivered corrections, the admitted modules, the names of the pools, and the
// workers that were banned or caught.
//
// A checkpoint file makes startup fast, because the whole log need not be read. A checkpoint that
// is corrupt, has an old format or belongs to another log is ignored. Finished work is not kept;
// the read model lists it.
package openwork

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Options configures the projection. The zero value suits most uses.
type Options struct {
	// SaveEvery is the minimum interval between checkpoints. The default is 30 seconds.
	SaveEvery time.Duration
	// Logger receives warnings about checkpoints that cannot be read or written. The default is
	// slog.Default().
	Logger *slog.Logger
}

func (o Options) withDefaults() Options {
	if o.SaveEvery <= 0 {
		o.SaveEvery = 30 * time.Second
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return o
}

// Work is the projection of open jobs, open pipelines and admitted modules. It is held in memory,
// at about 100 bytes per job, and saved to a checkpoint file.
type Work struct {
	opts Options
	path string // checkpoint file; empty if there is none

	mu           sync.RWMutex // guards the fields below
	at           events.Position
	anchor       anchor
	jobs         table[struct{}]
	chunks       table[string] // pipeline ID by job ID, for open jobs of pipelines
	pipelines    table[struct{}]
	modules      table[*eventv1.ModuleAdmitted] // rows are replaced, never modified
	pools        table[struct{}]                // by name
	unrestricted table[struct{}]                // by SHA-256, the modules that a job without a pool has used
	corrected    table[struct{}]                // the jobs with an undelivered correction
	banned       table[struct{}]                // by worker ID
	caught       table[struct{}]                // by worker ID, at the position of its latest wrong result
	dirty        bool                           // changed since the last checkpoint
	saved        time.Time
	saving       bool

	saves sync.WaitGroup
}

// anchor identifies the last applied event, so that a checkpoint can be matched with its log.
type anchor struct {
	stream string
	rev    uint64
	pos    events.Position
	id     events.ID
}

var (
	_ projections.Projection = (*Work)(nil)
	_ projections.Batcher    = (*Work)(nil)
)

// Open loads the projection from the checkpoint file at path. If the file is missing, corrupt or
// belongs to another log, the projection starts empty and is rebuilt from the log. An empty path
// disables checkpoints.
func Open(ctx context.Context, path string, log projections.StreamReader, opts Options) (*Work, error) {
	w := &Work{opts: opts.withDefaults(), path: path}
	w.clear()
	if path == "" {
		return w, nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("open work: %w", err)
	}
	err := w.load(ctx, log)
	if err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil {
		w.clear()
		if !errors.Is(err, os.ErrNotExist) {
			w.opts.Logger.Warn("cannot use the open-work checkpoint; reading the whole log", "error", err)
		}
	}
	return w, nil
}

// clear empties the projection. The caller must hold w.mu or have exclusive access to w.
func (w *Work) clear() {
	w.at, w.anchor, w.dirty = 0, anchor{}, false
	w.jobs, w.pipelines, w.modules = newTable[struct{}](), newTable[struct{}](), newTable[*eventv1.ModuleAdmitted]()
	w.chunks = newTable[string]()
	w.pools, w.unrestricted = newTable[struct{}](), newTable[struct{}]()
	w.corrected = newTable[struct{}]()
	w.banned = newTable[struct{}]()
	w.caught = newTable[struct{}]()
	w.saved = time.Now()
}

// Name returns "open-work".
func (w *Work) Name() string { return "open-work" }

// Batch limits the projection to about four batches per second. A caller that needs it to be
// current waits for it explicitly.
func (w *Work) Batch() projections.Batch {
	return projections.Batch{MinCoalesce: 250 * time.Millisecond}
}

// Filter matches the facts that open, close or describe jobs, pipelines, workers and modules. Facts
// that change none of the tracked sets, such as most of those of workers, only advance the checkpoint's
// anchor.
func (w *Work) Filter() events.Filter {
	return events.Filter{Types: []string{
		"JobSubmitted", "TaskVerified", "JobDeadLettered", "JobRequeued", "JobDiscarded", "JobCancelled", "Referee", "ContentDeleted",
		"Pipeline", "StageStarted", "JobsSettled", "ChunksReopened",
		"Worker", "ProfileReported", "ChallengePassed", "ChallengeFailed", "AdmissionRejected", "TierChanged", "ReliabilityChanged",
		"TrustChanged", "QuarantineEnded", "BenchmarkRequested", "ModuleAdmitted",
		"PoolCreated", "CorrectionDelivered",
	}}
}

// Position returns the log position up to which events have been applied.
func (w *Work) Position() events.Position {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.at
}

// Apply applies a batch. It fails if a record of a known type cannot be decoded, because that means
// that the log is corrupt.
func (w *Work) Apply(_ context.Context, batch []events.Record, upTo events.Position) error {
	facts, err := projections.Facts(batch)
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range batch {
		if facts[i] != nil {
			w.apply(&batch[i], facts[i])
		}
	}
	if n := len(batch); n > 0 {
		last := &batch[n-1]
		w.anchor = anchor{last.Stream, last.Rev, last.Pos, last.ID}
		w.dirty = true
	}
	w.at = upTo
	w.saveIfDue()
	return nil
}

// Reset empties the projection and deletes its checkpoint.
func (w *Work) Reset(context.Context) error {
	w.saves.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.clear()
	if w.path == "" {
		return nil
	}
	if err := os.Remove(w.path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("open work: %w", err)
	}
	return nil
}

// Close writes a final checkpoint. The runner must have stopped.
func (w *Work) Close() error {
	w.saves.Wait()
	return w.Save()
}

// entity returns the entity ID of a stream that has the given prefix.
func entity(stream, prefix string) (string, bool) { return strings.CutPrefix(stream, prefix) }
