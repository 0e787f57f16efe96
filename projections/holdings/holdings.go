// Package holdings keeps an index, derived from the log, of the work and the tenants that hold each
// blob. It yields the stored bytes of a tenant, the content that it may name, and the content that a
// deletion must erase.
//
//   - A job holds its module, shared data, verification key and input, and every output and proof
//     that a worker or the referee returned for it. Of these results, only a verdict's output counts
//     for the tenant, so that a dishonest worker cannot use up its quota.
//   - A pipeline holds the same for its stages, its manifests with their chunks, and the outputs that
//     it has reused or that the referee has corrected. Its jobs hold only their results, and their inputs
//     if a manifest cannot be read. Recomputations and discarded stages are held like all others.
//   - A job in segments, its segments and their copies hold states only while they need them; see states.go.
//   - An upload is held by its claim, which counts for each tenant of the token that sent it.
//   - A module holds its source. A claim on the source lasts as long as one on the module would.
//
// The index is a table of package saved, so a restart reads only the latest events, and a question only the rows
// that it needs. It advances when it is asked, so a deployment that never asks does not pay for it.
package holdings

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"math"

	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/saved"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Log is the part of the event log that an Index reads.
type Log interface {
	projections.Reader
	Head(ctx context.Context) (events.Position, error)
}

// Blobs is the part of the blob store that an Index reads. For a missing blob, its methods MUST
// return an error that matches events.ErrNotFound.
type Blobs interface {
	projections.BlobReader
	Size(ctx context.Context, sum [32]byte) (int64, error)
}

var indexed = saved.WithAnchors(append(
	deletion.UsingTypes(),
	"TaskVerified", "JobDeadLettered", "JobCancelled", "JobRequeued", "VerdictReused", "Pipeline",
	"ContentDeleted", "ClaimReleased", "Deletion", "Erasure", "RefereeRequested", "SegmentsDropped",
)...)

// An Index is safe for concurrent use. Each answer reflects everything that was in the log when it
// was asked for.
type Index struct {
	log   Log
	store Blobs
	table *saved.Table

	space      *spaceLimit
	maxEffects int // the constant of that name, except in tests

	scanner *logread.Scanner // guarded by the table
	reading reading
}

// New returns an index that is kept in memory. It does not read the log, and need not be closed.
func New(log Log, store Blobs) *Index { return NewSaved("", log, store, slog.Default()) }

// NewSaved returns an index that is saved in a directory, or kept in memory if dir is empty. A directory that is
// damaged or does not match the log is rebuilt, which is reported to the logger.
func NewSaved(dir string, log Log, store Blobs, logger *slog.Logger) *Index {
	table := saved.NewTable(saved.Config{Path: dir, Format: format, Log: log, Logger: logger})
	scanner := &logread.Scanner{Log: log, Owns: rooms.Owns, Logger: logger, For: "holdings"}
	return &Index{log: log, store: store, table: table, maxEffects: maxEffects, scanner: scanner, space: new(spaceLimit)}
}

// Close saves the index. Later questions fail with events.ErrClosed.
func (x *Index) Close() error { return x.table.Close() }

// CatchUp applies the log up to its end, so that the next question has little to read.
func (x *Index) CatchUp(ctx context.Context) error { return x.read(ctx, func(state) {}) }

// read applies the log up to its end, and then calls answer. If it fails or ctx is cancelled, the
// next call continues where this one stopped. answer is called again if it has met a damaged row.
func (x *Index) read(ctx context.Context, answer func(state)) error {
	head, err := x.log.Head(ctx)
	if err != nil {
		return err
	}
	return x.readAt(ctx, head, answer)
}

func (x *Index) readAt(ctx context.Context, head events.Position, answer func(state)) error {
	return x.table.Update(ctx, func(tx *saved.Tx) error {
		err := x.catchUpForQuestion(ctx, tx, head)
		if err == nil {
			answer(state{Rows: &tx.Rows})
		}
		return err
	})
}

// view is like read, for an answer that can take long. Other questions do not wait for it.
func (x *Index) view(ctx context.Context, answer func(state)) error {
	head, err := x.log.Head(ctx)
	if err != nil {
		return err
	}
	catchUp := func(tx *saved.Tx) error { return x.catchUpForQuestion(ctx, tx, head) }
	return x.table.View(ctx, catchUp, func(rows *saved.Rows) { answer(state{Rows: rows}) })
}

// catchUpForQuestion is catchUp for a head that was the end of the log when a question was asked. An index that reaches
// it is not far behind, so the events so far no longer count towards the limit on a full disk.
func (x *Index) catchUpForQuestion(ctx context.Context, tx *saved.Tx, head events.Position) error {
	err := x.catchUp(ctx, tx, head)
	if err == nil {
		x.space.unchecked = 0
	}
	return err
}

// catchUp applies the log at least up to head.
func (x *Index) catchUp(ctx context.Context, tx *saved.Tx, head events.Position) error {
	if tx.Position >= head {
		return nil
	}
	x.reading.begin(tx.Position)
	err := x.scanner.Scan(ctx, tx.Position, head, indexed, func(r events.Record) error {
		x.reading.position.Store(uint64(tx.Position))
		return x.apply(ctx, tx, &r)
	})
	x.reading.end(err == nil)
	if errors.Is(err, events.ErrDropped) {
		tx.Fail(err)
	}
	if err != nil {
		return err
	}
	tx.Position = max(tx.Position, head)
	return nil
}

// apply reads all that it needs from the store before it changes any row, so it can be repeated after an error.
func (x *Index) apply(ctx context.Context, tx *saved.Tx, r *events.Record) error {
	if r.Pos <= tx.Position {
		return nil
	}
	if err := x.space.admit(); err != nil {
		return err
	}
	fact, err := projections.Fact(r)
	if errors.Is(err, events.ErrUnknownType) { // The filter matches prefixes of type names.
		return nil
	}
	s := state{Rows: &tx.Rows}
	if err == nil && tx.Position == 0 {
		err = x.beginRebuild(ctx, s)
	}
	if err == nil {
		err = x.endRebuild(ctx, s, r, fact)
	}
	var used []use
	if err == nil {
		used, err = x.uses(ctx, s, r, fact)
	}
	if err == nil {
		err = s.apply(r.Stream, fact, used, r.Time.UnixMicro())
	}
	if err != nil {
		return fmt.Errorf("index the content of %s: %w", r.Stream, err)
	}
	return tx.Applied(r)
}

// uses returns the blobs that a fact begins to use.
func (x *Index) uses(ctx context.Context, s state, r *events.Record, fact events.Fact) ([]use, error) {
	refs, err := projections.UsedContent(ctx, x.store, r.Stream, fact)
	if err != nil {
		return nil, err
	}
	if f, ok := fact.(*eventv1.JobSubmitted); ok && len(refs) == 0 {
		// Without its manifest, the chunks of a pipeline are known only from its jobs.
		if p, _ := s.pipeline(f.Spec.GetPipeline()); p.damaged && len(f.Spec.GetInput().GetSha256()) == sha256.Size {
			refs = append(refs, f.Spec.Input)
		}
	}
	used := make([]use, len(refs))
	for i, ref := range refs {
		u := use{sum: string(ref.Sha256), size: ref.Size, at: firstUse{position: uint64(r.Pos), index: uint64(i)}}
		if u.size == 0 && u.sum != emptySum && !s.load(blobRows+u.sum, new(blob)) {
			stored, err := x.store.Size(ctx, array(u.sum))
			if err != nil && !errors.Is(err, events.ErrNotFound) && !errors.Is(err, events.ErrCorruptBlob) {
				return nil, err
			}
			u.size = uint64(stored)
		}
		u.size = min(u.size, math.MaxUint32) // A size may be a client's claim, and sums of sizes must not overflow.
		used[i] = u
	}
	return used, nil
}
