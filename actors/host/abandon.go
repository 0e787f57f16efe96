package host

import (
	"errors"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/policy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// The dispatcher checks for slots without an eligible worker several times per no-worker timeout of
// the policy, at an interval within these bounds.
const (
	abandonChecksPerTimeout = 6
	minAbandonInterval      = 50 * time.Millisecond
	maxAbandonInterval      = 5 * time.Second
	// busyAbandonInterval applies for one timeout after a slot was abandoned, because the referee
	// may then have to decide a whole pipeline.
	busyAbandonInterval = 250 * time.Millisecond
	// abandonBatch is the most slots that are abandoned per check. The free capacity of the
	// referee's queue is a second limit, because each abandoned slot may send its job to the
	// referee, and a job that finds that queue full becomes a dead letter. The slots that have
	// waited longest go first; the others wait for the next check.
	abandonBatch = 128
)

// abandonCheck asks the dispatcher to abandon the slots that have had no eligible worker for the
// given time.
type abandonCheck struct {
	timeout time.Duration
	// recent is the number of slots that the previous check abandoned. Their jobs may not have
	// reached the referee's queue yet.
	recent int
}

// runAbandonTimer periodically sends abandonCheck to the dispatcher, until the host is closed.
func (h *Host) runAbandonTimer() {
	tick := time.NewTimer(abandonInterval(policy.NoWorkerTimeout(h.cfg.Policy())))
	defer tick.Stop()
	var seen int
	var busyUntil time.Time
	for {
		select {
		case now := <-tick.C:
			timeout := policy.NoWorkerTimeout(h.cfg.Policy())
			recent := int(h.counters.abandoned.Load()) - seen
			seen += recent
			if recent > 0 {
				busyUntil = now.Add(timeout)
			}
			h.toDispatcher(&abandonCheck{timeout: timeout, recent: recent})
			interval := abandonInterval(timeout)
			if now.Before(busyUntil) {
				interval = min(interval, busyAbandonInterval)
			}
			tick.Reset(interval)
		case <-h.ctx.Done():
			return
		}
	}
}

func abandonInterval(timeout time.Duration) time.Duration {
	return min(max(timeout/abandonChecksPerTimeout, minAbandonInterval), maxAbandonInterval)
}

// workersExcused reports whether workers may be absent or late through no fault of their own: during
// an outage of the log, while open jobs are being reopened, and during the grace period after a
// start, outage or pause.
func (h *Host) workersExcused() bool {
	now := time.Now()
	return now.Before(h.health.startGraceEnd()) || h.health.inOutage() || now.Before(h.health.graceUntil()) ||
		h.counters.recovering.Load() > 0
}

// abandon gives up on the slots that have had no eligible worker for c.timeout.
func (d *dispatcher) abandon(c *abandonCheck) {
	h := d.host
	if h.workersExcused() || h.loansDelayed() {
		return
	}
	slots := d.matcher.Abandoned(h.monotonicUs(), c.timeout)
	if h.clustered() {
		slots = slices.DeleteFunc(slots, d.loans.MayBeServed)
	}
	for _, slot := range slots[:min(len(slots), abandonBatch, max(h.checks.Referees.Capacity()-c.recent, 0))] {
		d.matcher.Abandon(slot)
		h.abandon(slot)
	}
}

// abandon notifies a slot that no worker is eligible for it. If that command fails, the slot is
// asked to report its state, and asks for a worker again if it is still waiting.
func (h *Host) abandon(slot dispatch.Slot) {
	to := actors.SlotAddress(slot.Job, slot.Number)
	h.counters.abandoned.Add(1)
	h.Tell(to, &eventv1.Command{Kind: &eventv1.Command_AbandonSlot{AbandonSlot: &eventv1.AbandonSlot{
		Reason: eventv1.SlotFailure_SLOT_FAILURE_NO_ELIGIBLE_WORKER,
	}}}, func(_ any, err error) {
		if err == nil || errors.Is(err, assignment.ErrClosed) || h.ctx.Err() != nil {
			return
		}
		time.AfterFunc(retryDispatch, func() {
			h.Tell(to, &eventv1.Command{Kind: &eventv1.Command_OpenSlot{OpenSlot: &eventv1.OpenSlot{}}}, nil)
		})
	})
}
