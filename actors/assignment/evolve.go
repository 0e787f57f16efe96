package assignment

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Evolve applies a fact to the state. It returns an error for facts of other entity types.
func Evolve(s State, fact events.Fact) (State, error) {
	switch f := fact.(type) {
	case *eventv1.AssignmentDispatched:
		s.Phase = Dispatched
		s.Attempt = f.Attempt
		s.Worker = f.Worker
		s.Group = f.Group
		s.Token = f.Token
		s.AckDeadlineUs = f.AckDeadlineUs
		s.ExecutionDeadlineUs = 0
		s.ExtendedUs = 0
		s.ExecutionTimeoutMs = f.ExecutionTimeoutMs
		s.MaxAttempts = f.MaxAttempts
		s.current = f
		s.absences = absences{total: s.absences.total}
	case *eventv1.TaskAcked:
		s.Phase = Running
		s.ExecutionDeadlineUs = f.ExecutionDeadlineUs
		s.ExtendedUs = 0
	case *eventv1.DeadlineExtended:
		s.ExtendedUs += f.DeadlineUs - s.deadlineUs()
		if s.Phase == Running {
			s.ExecutionDeadlineUs = f.DeadlineUs
		} else {
			s.AckDeadlineUs = f.DeadlineUs
		}
	case *eventv1.ProgressSaved:
		s.absences.saved = true
	case *eventv1.AttemptSuspended:
		s.applySuspended(f)
	case *eventv1.AttemptResumed:
		s.applyResumed(f)
	case *eventv1.ResultAnnounced:
		s.applyAnnounced(f)
	case *eventv1.AckTimedOut, *eventv1.ExecutionTimedOut, *eventv1.ResultRejected:
		// These facts only record why the attempt was lost. The AssignmentStripped that follows
		// changes the state.
	case *eventv1.AssignmentStripped:
		s.applyStripped(f)
	case *eventv1.ResultReturned:
		s.Phase = Returned
		s.Result = f
	case *eventv1.AssignmentDeadLettered:
		s.Phase = DeadLettered
		s.Failure = f.Reason
	case *eventv1.AssignmentCancelled:
		s.Recalled = s.InFlight()
		s.Superseded = f.Superseded
		s.Phase = Cancelled
	default:
		return s, fmt.Errorf("slot %s-%d: %w: %s", s.Job, s.Slot, actors.ErrUnknownFact, events.TypeOf(fact))
	}
	return s, nil
}

func (s *State) applyStripped(f *eventv1.AssignmentStripped) {
	s.Phase = Waiting
	s.noteRevoked(f.Reason)
	departed := f.Departure != nil
	s.departures.latest = departed
	if departed {
		s.departures = s.departures.add(f.Reason, f.Departure)
	}
	if departed || f.Counts {
		s.excludeLastWorker()
	}
	switch {
	case f.Counts:
		s.suspect = s.suspectOf(f)
		s.Counted++
	case !departed:
		s.Free++
	}
	if f.Reason == eventv1.StripReason_STRIP_REASON_TAKEN_BACK {
		s.TakenBack++
	}
}

// excludeLastWorker adds the worker of the last attempt to Excluded. It copies the slice, because
// an older State may still be in use.
func (s *State) excludeLastWorker() {
	if slices.ContainsFunc(s.Excluded, func(k []byte) bool { return bytes.Equal(k, s.Worker) }) {
		return
	}
	keep := s.Excluded
	if len(keep) >= MaxExcluded {
		keep = keep[1:]
	}
	excluded := make([][]byte, 0, len(keep)+1)
	s.Excluded = append(append(excluded, keep...), s.Worker)
}

// countsAsAttempt reports whether an attempt that was lost for this reason counts towards the
// policy's max_attempts. Losses that the orchestrator caused do not count.
func countsAsAttempt(r eventv1.StripReason) bool {
	switch r {
	case eventv1.StripReason_STRIP_REASON_NOT_RESUMED, eventv1.StripReason_STRIP_REASON_UNDELIVERED,
		eventv1.StripReason_STRIP_REASON_DRAINED, eventv1.StripReason_STRIP_REASON_TAKEN_BACK:
		return false
	}
	return true
}
