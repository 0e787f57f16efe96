package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/worker"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// standingRetry is the least time before a worker's entity is asked for its standing again, after it
// was unavailable or its clock had not yet reached the end of a quarantine.
const standingRetry = time.Second

// checkStanding asks the worker's entity for its standing and applies it. It is called after the
// session is registered, whenever a fact has changed the standing, and when a quarantine is due to end.
// Asking is safer than applying the facts themselves, because a session misses those that are recorded
// during its handshake. Calls may overlap.
func (s *session) checkStanding() {
	reply, err := s.gw.commands.execute(actors.WorkerAddress(s.key[:]), &eventv1.Command{
		Kind: &eventv1.Command_CheckStanding{CheckStanding: &eventv1.CheckStanding{}},
	})
	standing, ok := reply.(worker.Standing)
	switch {
	case ok:
		s.applyStanding(standing)
	case err != nil && temporary(err):
		s.updateStatus(func(*workStatus) { s.scheduleStandingCheck(standingRetry) })
	}
}

// scheduleStandingCheck replaces the pending call of checkStanding, if any. The caller holds mu.
func (s *session) scheduleStandingCheck(after time.Duration) {
	if s.standingTimer != nil {
		s.standingTimer.Stop()
	}
	s.standingTimer = time.AfterFunc(after, func() { s.gw.trySpawn(s.checkStanding) })
}

// applyStanding makes the session follow the worker's standing, unless it knows a newer one.
//
// A quarantine is a drain that also takes the worker's tasks back, so every version of the worker
// understands it and reports its reason.
func (s *session) applyStanding(now worker.Standing) {
	s.standingMu.Lock()
	defer s.standingMu.Unlock()
	var before worker.Standing
	var reason string
	var stale bool
	disabled := s.gw.deps.Admission().GetQuarantine().GetDisabled()
	open := s.updateStatus(func(w *workStatus) {
		before = w.standing
		if stale = now.Version < before.Version; stale {
			return
		}
		w.standing = now
		reason = w.drainReason()
		if now.Quarantine != nil {
			s.scheduleStandingCheck(max(time.Until(time.UnixMicro(now.Quarantine.UntilUs)), standingRetry))
		}
		// The trial of a quarantined worker ends only once it is draining.
		if now.Quarantine == nil {
			w.trial.set(!now.Trusted && !disabled)
			s.watchTrialLocked()
		}
	})
	switch {
	case !open || stale:
	case now.Quarantine != nil && before.Quarantine == nil:
		s.quarantine(reason)
	case now.Drained && !before.Drained:
		s.requestDrain(reason, nil)
	case !excluded(now) && excluded(before):
		s.reinstate()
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
func (s *session) quarantine(reason string) {
	s.requestDrain(reason, nil)
	var tasks []actors.Task
	s.updateStatus(func(w *workStatus) {
		// The dispatcher learns of the quarantine with the worker's description, which is sent only
		// while the worker has credits.
		w.trial.set(false)
		w.published.worker = false
		for _, t := range s.tasks.inFlight {
			tasks = append(tasks, t.Task)
		}
	})
	for _, t := range tasks {
		s.gw.commands.strip(t, eventv1.StripReason_STRIP_REASON_DRAINED, "the worker is quarantined")
	}
}
