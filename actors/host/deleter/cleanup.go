package deleter

import (
	"context"
	"time"

	"github.com/shardy-network/orchestrator/actors/deletion"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Much of the cost of an erasure is per round. A cleanup therefore waits until it has cleanupBatch states, or the
// first of them has waited for cleanupDelay.
const (
	cleanupBatch = 256
	cleanupDelay = time.Minute
)

// maxPostponedCleanups is the number of postponed cleanups from which only their retries remove further states.
const maxPostponedCleanups = 4

// cleanUp requests the deletion of the states that are no longer needed, if that is due. No deletion may be waiting,
// so that a client's request waits for one cleanup at most.
func (d *Deleter) cleanUp(ctx context.Context) error {
	_, current, _ := d.gate.snapshot()
	if d.cfg.UsesSegments == nil || !d.cfg.UsesSegments() || !d.leads() || current.Phase != deletion.Absent {
		return nil
	}
	if len(d.backlog.timers[byCleanup].waiting) >= maxPostponedCleanups {
		return nil
	}
	now := time.Now()
	n, err := d.cfg.Holdings.Unneeded(ctx, now.UnixMicro(), cleanupBatch)
	if err != nil {
		return err
	}
	if n == 0 {
		d.cleanAt = now
	}
	if n < cleanupBatch && now.Sub(d.cleanAt) < cleanupDelay {
		return nil
	}
	_, err = d.Request(ctx, &eventv1.DeletionRequested{
		Scope:    eventv1.DeletionScope_DELETION_SCOPE_STATES,
		BeforeUs: now.UnixMicro(),
		By:       "segments",
	})
	if err != nil {
		return err
	}
	d.cleanAt = now
	return d.gate.catchUp(ctx)
}

// SkipCleanups returns the greatest number up to the given one whose deletion is not a cleanup, or 0. It takes one read.
func (d *Deleter) SkipCleanups(ctx context.Context, number uint64) (uint64, error) {
	first, err := d.stream(deletion.Address(number)).FirstFact(ctx)
	if r, _ := first.Fact.(*eventv1.DeletionRequested); deletion.IsCleanup(r) {
		return r.Follows, nil
	}
	return number, err
}
