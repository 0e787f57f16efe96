package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/worker"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// standingRetry is the least time before a worker's entity is asked for its standing again, after it
// was unavailable or its clock had not yet reached the end of a quarantine.
const standingRetry = time.Second

// standingWatch makes a session follow the trials, quarantines and drains that the worker's entity decides.
type standingWatch struct {
	*workerConn
	work      *workState
	reinstate func() // makes a drained worker reconnect

	// A standing is stored under the session's lock, but is acted on after that lock is released. applying is held
	// for both steps, so that overlapping checks cannot act on an older standing last.
	applying sync.Mutex
	timer    *time.Timer // calls check; nil until first needed; guarded by the session's lock
}

// check asks the worker's entity for its standing and applies it. It is called after the
// session is registered, whenever a fact has changed the standing, and when a quarantine is due to end.
// Asking is safer than applying the facts themselves, because a session misses those that are recorded
// during its handshake. Calls may overlap.
func (sw *standingWatch) check() {
	reply, err := sw.gw.commands.execute(actors.WorkerAddress(sw.key[:]), &eventv1.Command{
		Kind: &eventv1.Command_CheckStanding{CheckStanding: &eventv1.CheckStanding{}},
	})
	standing, ok := reply.(worker.Standing)
	switch {
	case ok:
		sw.apply(standing)
	case err != nil && temporary(err):
		sw.work.updateStatus(func(*workStatus) { sw.scheduleLocked(standingRetry) })
	}
}

// ReviewStandings checks the standing of every connected worker. Call it if the gateway may have missed facts about
// workers. It does not block.
func (g *Gateway) ReviewStandings() {
	g.workers.eachSession(func(s *session) { g.trySpawn(s.standing.check) })
}

// scheduleLocked replaces the pending call of check, if any. The caller holds the session's lock.
func (sw *standingWatch) scheduleLocked(after time.Duration) {
	sw.stopLocked()
	sw.timer = time.AfterFunc(after, func() { sw.gw.trySpawn(sw.check) })
}

// apply makes the session follow the worker's standing, unless it knows a newer one.
//
// A quarantine is a drain that also takes the worker's tasks back, so every version of the worker
// understands it and reports its reason.
func (sw *standingWatch) apply(now worker.Standing) {
	sw.applying.Lock()
	defer sw.applying.Unlock()
	var before worker.Standing
	var reason string
	var stale bool
	disabled := sw.gw.deps.Admission().GetQuarantine().GetDisabled()
	open := sw.work.updateStatus(func(w *workStatus) {
		before = w.standing
		stale = now.Version < before.Version
		if stale {
			return
		}
		w.standing = now
		reason = w.drainReason()
		if now.Quarantine != nil {
			sw.scheduleLocked(max(time.Until(time.UnixMicro(now.Quarantine.UntilUs)), standingRetry))
		}
		// Ending a trial raises the worker's credits, and a quarantined worker may not be draining yet. Its trial is
		// therefore ended by quarantine, after the drain.
		if now.Quarantine == nil {
			w.trial.set(!now.Trusted && !disabled)
			sw.work.watchTrialLocked()
		}
	})
	switch {
	case !open || stale:
	case now.Quarantine != nil && before.Quarantine == nil:
		sw.quarantine(reason)
	case now.Drained && !before.Drained:
		sw.work.requestDrain(reason, nil)
	case !excluded(now) && excluded(before):
		sw.reinstate()
	}
}

// excluded reports whether a worker with this standing must not receive tasks.
func excluded(s worker.Standing) bool { return s.Drained || s.Quarantine != nil }

// drainReason returns the explanation for a worker that its standing excludes from work.
func (w *workStatus) drainReason() string {
	if q := w.standing.Quarantine; q != nil {
		return admission.DescribeQuarantine(q)
	}
	return "drained by an operator"
}

// quarantine stops dispatching to the worker and takes its tasks back. Their attempts do not count.
func (sw *standingWatch) quarantine(reason string) {
	sw.work.requestDrain(reason, nil)
	sw.work.updateStatus(func(w *workStatus) {
		// The dispatcher learns of the quarantine with the worker's description, which is sent only
		// while the worker has credits.
		w.trial.set(false)
		w.published.worker = false
	})
	sw.work.step(tasktable.Quarantined{})
}

// stopLocked cancels the pending check, if any. The caller holds the session's lock.
func (sw *standingWatch) stopLocked() {
	if sw.timer != nil {
		sw.timer.Stop()
	}
}
