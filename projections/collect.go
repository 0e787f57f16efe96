package projections

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// smallBatch is the number of records below which a batch waits at least Options.Coalesce for more.
const smallBatch = 64

// pendingBatch is the input of one call of Apply.
type pendingBatch struct {
	records []events.Record // the records that have not been passed to Fold
	count   int             // the number of all records, including folded ones
	upTo    events.Position
	live    bool
	folding time.Duration
}

// collect returns the next batch to apply. It waits for the first record, then briefly for more to
// fill the batch. For a Lazy projection it passes the records to Fold as they arrive. The argument
// took is the duration of the previous Apply.
func (r *projectionRun) collect(ctx context.Context, src source, took time.Duration) (b pendingBatch, err error) {
	if b.records, b.upTo, b.live, err = src.next(ctx); err != nil || len(b.records) == 0 {
		return b, err
	}
	r.recordWaiting(&b.records[0])
	until := time.Now().Add(r.coalesceDelay(len(b.records), took))
	lazy, folds := r.p.(Lazy)
	for {
		if left := time.Until(until); left > 0 && len(b.records) < r.opts.MaxBatch && !r.hasWaiters() {
			src.waitFull(ctx, left, r.waiterArrived)
		}
		if len(b.records) < r.opts.MaxBatch {
			if b.records, b.upTo, b.live, err = src.extend(ctx, b.records, b.upTo, b.live); err != nil {
				return b, err
			}
		}
		n := len(b.records)
		if b.count += n; !folds || n == 0 {
			return b, nil
		}
		begin := time.Now()
		full := lazy.Fold(ctx, b.records)
		b.folding += time.Since(begin)
		clear(b.records)
		b.records = b.records[:0]
		if full || b.live && n < r.opts.MaxBatch && (r.hasWaiters() || begin.After(until)) {
			return b, nil
		}
		if !b.live { // The log has more records, but the tail may not have read them yet.
			src.waitFull(ctx, readAheadWait, nil)
		}
	}
}

// readAheadWait is how long a Lazy projection that is catching up waits for more records before it
// applies those that it has already passed to Fold.
const readAheadWait = 5 * time.Millisecond

// coalesceDelay returns how long a batch waits for more records.
func (r *projectionRun) coalesceDelay(records int, took time.Duration) time.Duration {
	if r.opts.Coalesce < 0 {
		return 0
	}
	d := max(r.opts.minCoalesce, min(100*took, r.opts.maxCoalesce))
	if records < smallBatch {
		d = max(d, r.opts.Coalesce)
	}
	return d
}
