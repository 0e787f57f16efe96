package assignment

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A worker that has saved a task on its disk can continue it after a reboot. When such a worker leaves, its attempt is
// therefore suspended instead of revoked: the worker keeps the slot, and the execution deadline does not apply.
//
//	                 the worker leaves
//	running, saved ---------------------> suspended ----------------------------> revoked, and lapsed
//	       ^                                  |        the wait ends, the slot is
//	       +----------------------------------+        taken back, or the worker
//	          the worker returns with the task         returns without the task
//
// Nobody can check the claim of a save. The wait therefore follows from the time for which the worker has held the
// task, and the dispatcher gives the chunk to an idle worker meanwhile; see actors/dispatch/absence.go.

const (
	// maxAbsenceUs is the longest wait for a worker.
	maxAbsenceUs = 24 * 3600 * 1_000_000
	// absenceFactor limits the total absence of an attempt's worker, as a multiple of its presence. A machine that is on
	// for an hour a day stays below it.
	absenceFactor = 30
	// maxSuspensions limits the slot's stream.
	maxSuspensions = 1000
)

// absences describes the suspensions of a slot.
type absences struct {
	total int // over all attempts

	// These fields concern the current attempt.
	saved   bool
	any     bool
	endedUs int64                     // the length of the absences that have ended
	current *eventv1.AttemptSuspended // nil unless the attempt is suspended
}

// An Absence describes an attempt whose worker has left at least once.
type Absence struct {
	Suspended bool  // the worker has not returned
	AbsentUs  int64 // the length of that absence so far
	PresentUs int64 // the time for which the worker has held the task while it was connected
}

// Absence reports false unless the attempt in flight is suspended, or has been.
func (s *State) Absence(nowUs int64) (_ Absence, ok bool) {
	if s.Phase != Running || !s.absences.any {
		return Absence{}, false
	}
	if x := s.absences.current; x != nil {
		return Absence{Suspended: true, AbsentUs: max(nowUs-x.SinceUs, 0), PresentUs: s.presentUs(x.SinceUs)}, true
	}
	return Absence{PresentUs: s.presentUs(nowUs)}, true
}

// presentUs returns the time from the acknowledgement until atUs, without the absences that have ended.
func (s *State) presentUs(atUs int64) int64 {
	ackedUs := s.ExecutionDeadlineUs - s.ExtendedUs - int64(s.ExecutionTimeoutMs)*1000
	return max(atUs-ackedUs, 0)
}

// recordSave notes that the worker is connected, and has a save of the task.
func (s State) recordSave(c *eventv1.RecordSave, atUs int64) (actors.Decision, error) {
	d, err := s.ack(&eventv1.AckTask{Token: c.Token}, atUs) // The acknowledgement may have been delayed or lost.
	if err == nil && !s.absences.saved {
		d.Facts = append(d.Facts, &eventv1.ProgressSaved{Attempt: s.Attempt})
	}
	return d, err
}

// resume ends a suspension, because the worker had the task at atUs. A delayed report from before the absence does not.
func (s *State) resume(atUs int64) actors.Decision {
	x := s.absences.current
	if x == nil || atUs < x.SinceUs {
		return actors.Decision{}
	}
	return decideFact(&eventv1.AttemptResumed{Attempt: s.Attempt, ExecutionDeadlineUs: s.ExecutionDeadlineUs + atUs - x.SinceUs})
}

// suspend returns the facts with which the slot waits for a worker that has left. It reports false if it does not wait.
func (s State) suspend(c *eventv1.StripSlot, atUs int64) (facts []events.Fact, ok bool) {
	absent := c.Reason == eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED || c.Reason == eventv1.StripReason_STRIP_REASON_NOT_RESUMED
	if !c.MayReturn || !absent || !s.absences.saved {
		return nil, false
	}
	if s.absences.current != nil {
		return nil, true
	}
	if atUs >= s.ExecutionDeadlineUs || s.absences.total >= maxSuspensions {
		return nil, false
	}
	waitUs := min(absenceFactor*s.presentUs(atUs)-s.absences.endedUs, maxAbsenceUs)
	if waitUs <= 0 {
		return nil, false
	}
	return []events.Fact{
		&eventv1.AttemptSuspended{Attempt: s.Attempt, SinceUs: atUs, UntilUs: atUs + waitUs, Departure: c.Departure},
	}, true
}

// endSuspension revokes a suspended attempt as its worker's departure would have done. The attempt thus lapses.
func (s State) endSuspension(atUs int64) (actors.Decision, error) {
	x := s.absences.current
	detail := fmt.Sprintf("the worker has been absent for %d s", max(atUs-x.SinceUs, 0)/1_000_000)
	if x.Departure == nil {
		return s.loseAttempt(nil, eventv1.StripReason_STRIP_REASON_NOT_RESUMED, detail), nil
	}
	return s.depart(&eventv1.StripSlot{Reason: eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, Detail: detail, Departure: x.Departure})
}

func (s *State) applySuspended(f *eventv1.AttemptSuspended) {
	s.absences.total++
	s.absences.any = true
	s.absences.current = f
}

func (s *State) applyResumed(f *eventv1.AttemptResumed) {
	s.absences.endedUs += f.ExecutionDeadlineUs - s.ExecutionDeadlineUs
	s.absences.current = nil
	s.ExecutionDeadlineUs = f.ExecutionDeadlineUs
}
