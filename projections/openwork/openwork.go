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
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/saved"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Options configures the projection. The zero value suits most uses.
type Options struct {
	// SaveEvery is the minimum interval between checkpoints. By default it is 30 seconds, or
	// less while many events arrive.
	SaveEvery time.Duration
	// Logger receives warnings about checkpoints that cannot be read or written. The default is
	// slog.Default().
	Logger *slog.Logger
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return o
}

// Work is the projection of open jobs, open pipelines and admitted modules. It is held in memory,
// at about 100 bytes per job, and saved to a checkpoint file.
type Work struct {
	file   *saved.Snapshot
	log    projections.StreamReader
	global bool // whether it is the result of Global

	mu           sync.RWMutex // guards the fields below
	at           events.Position
	anchor       saved.Anchor
	jobs         table[struct{}]
	chunks       table[string] // pipeline ID by job ID, for open jobs of pipelines
	pipelines    table[struct{}]
	modules      table[*eventv1.ModuleAdmitted] // rows are replaced, never modified
	pools        table[struct{}]                // by name
	unrestricted table[struct{}]                // by SHA-256, the modules that a job without a pool has used
	corrected    table[struct{}]                // the jobs with an undelivered correction
	banned       table[struct{}]                // by worker ID
	caught       table[struct{}]                // by worker ID, at the position of its latest wrong result
	refuted      table[struct{}]                // the same for the results that the referee has found wrong
	chains       table[struct{}]                // the jobs in segments that are open or can be requeued
	segments     table[struct{}]                // the open segments
	firstChain   table[struct{}]                // the first job in segments, if there has been one
}

var (
	_ projections.Projection = (*Work)(nil)
	_ projections.Batcher    = (*Work)(nil)
)

// Open loads the projection from the checkpoint file at path. If the file is missing, corrupt or
// belongs to another log, the projection is rebuilt from the log, from its horizon if it has one. An empty
// path disables checkpoints.
func Open(ctx context.Context, path string, log projections.StreamReader, opts Options) (*Work, error) {
	opts = opts.withDefaults()
	w := &Work{log: log}
	cfg := saved.Config{Path: path, Format: checkpointFormat, Base: BaseName, Log: log, Logger: opts.Logger}
	w.file = saved.NewSnapshot(cfg, opts.SaveEvery, w.encode)
	if path != "" {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return nil, fmt.Errorf("open work: %w", err)
		}
	}
	if err := w.start(w.file.Load(ctx, w.decode)); err != nil {
		return nil, err
	}
	return w, nil
}

// start completes the loading of a state. The caller must hold w.mu or have exclusive access to w.
func (w *Work) start(anchor saved.Anchor, err error) error {
	if anchor.Pos == 0 {
		w.clear()
	}
	w.anchor = anchor
	w.at = anchor.Pos
	return err
}

// BaseState returns the state for the base of a log from which history is dropped.
func (w *Work) BaseState() (logread.State, error) { return w.file.BaseState() }

// clear empties the projection. The caller must hold w.mu or have exclusive access to w.
func (w *Work) clear() {
	w.at = 0
	w.anchor = saved.Anchor{}
	w.jobs, w.pipelines, w.modules = newTable[struct{}](), newTable[struct{}](), newTable[*eventv1.ModuleAdmitted]()
	w.chunks = newTable[string]()
	w.pools, w.unrestricted = newTable[struct{}](), newTable[struct{}]()
	w.corrected = newTable[struct{}]()
	w.banned = newTable[struct{}]()
	w.caught = newTable[struct{}]()
	w.refuted = newTable[struct{}]()
	w.chains = newTable[struct{}]()
	w.segments = newTable[struct{}]()
	w.firstChain = newTable[struct{}]()
}

// Name returns "open-work", or "global" for the result of [Work.Global].
func (w *Work) Name() string {
	if w.global {
		return "global"
	}
	return "open-work"
}

// Batch limits the projection to about four batches per second. A caller that needs it to be
// current waits for it explicitly.
func (w *Work) Batch() projections.Batch {
	return projections.Batch{MinCoalesce: 250 * time.Millisecond}
}

// Filter matches the facts that open, close or describe jobs, pipelines, workers and modules. Facts
// that change none of the tracked sets, such as most of those of workers, only advance the checkpoint's
// anchor.
func (w *Work) Filter() events.Filter {
	if w.global {
		return globalFilter.WithGaps()
	}
	return saved.WithAnchors(
		"JobSubmitted", "TaskVerified", "JobDeadLettered", "JobRequeued", "JobDiscarded", "JobCancelled", "Referee", "ContentDeleted",
		"Pipeline", "StageStarted", "JobsSettled", "ChunksReopened",
		"Worker", "ProfileReported", "ChallengePassed", "ChallengeFailed", "AdmissionRejected", "TierChanged", "ReliabilityChanged",
		"TrustChanged", "QuarantineEnded", "BenchmarkRequested", "ModuleAdmitted",
		"PoolCreated", "CorrectionDelivered",
	).WithGaps()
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
	facts, err := projections.FactsAfterHorizon(batch)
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
		w.anchor = saved.AnchorOf(&batch[n-1])
	}
	w.at = upTo
	w.file.Changed(len(batch))
	return nil
}

// Reset returns the projection to the horizon, or empties it, and deletes its checkpoint.
func (w *Work) Reset(ctx context.Context) error {
	w.mu.Lock()
	err := w.start(w.file.LoadBase(ctx, w.decode))
	w.mu.Unlock()
	if err == nil {
		err = w.file.Remove()
	}
	if err != nil {
		return fmt.Errorf("open work: %w", err)
	}
	return nil
}

// Close writes a final checkpoint. The runner must have stopped.
func (w *Work) Close() error { return w.Save() }

// entity returns the entity ID of a stream that has the given prefix.
func entity(stream, prefix string) (string, bool) { return strings.CutPrefix(stream, prefix) }
