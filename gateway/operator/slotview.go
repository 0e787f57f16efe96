package operator

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxShownSlots is the maximum number of slots in one response. The most recently opened slots are
// shown.
const maxShownSlots = 64

// slotView is a slot's state and the history of its attempts, folded from the slot's facts.
type slotView struct {
	slot     *operatorv1.Slot
	attempts []*operatorv1.Attempt
}

func newSlotView(slot uint32) *slotView {
	return &slotView{slot: &operatorv1.Slot{Slot: slot, State: "waiting"}}
}

func (v *slotView) lastAttempt() *operatorv1.Attempt {
	if len(v.attempts) == 0 {
		v.attempts = append(v.attempts, &operatorv1.Attempt{Slot: v.slot.Slot})
	}
	return v.attempts[len(v.attempts)-1]
}

func (v *slotView) end(state, outcome string, atUs int64) {
	v.slot.State = state
	v.slot.Detail = outcome
	if a := v.lastAttempt(); a.EndedUs == 0 {
		a.EndedUs = atUs
		if a.Outcome == "" {
			a.Outcome = outcome
		}
	}
}

func (v *slotView) apply(f events.Fact, atUs int64) {
	switch f := f.(type) {
	case *eventv1.AssignmentDispatched:
		v.slot.State = "dispatched"
		v.slot.Attempt = f.Attempt
		v.slot.Worker = f.Worker
		v.slot.Detail = ""
		v.attempts = append(v.attempts, &operatorv1.Attempt{
			Slot: v.slot.Slot, Attempt: f.Attempt, Worker: f.Worker, DispatchedUs: atUs,
		})
	case *eventv1.TaskAcked:
		v.slot.State = "running"
	case *eventv1.AttemptSuspended:
		v.slot.Detail = "its worker is absent with a save of the task, and may return until " +
			time.UnixMicro(f.UntilUs).UTC().Format(time.RFC3339)
	case *eventv1.AttemptResumed:
		v.slot.Detail = ""
	case *eventv1.AckTimedOut:
		v.lastAttempt().Outcome = "ack_timed_out"
	case *eventv1.ExecutionTimedOut:
		v.lastAttempt().Outcome = "execution_timed_out"
	case *eventv1.ResultRejected:
		v.lastAttempt().Outcome, v.lastAttempt().Rejected = "result_rejected", f.Reason
	case *eventv1.AssignmentStripped:
		why := "stripped_" + enumName(f.Reason.String(), "STRIP_REASON_")
		if f.Detail != "" {
			why += ": " + f.Detail
		}
		v.end("waiting", why, atUs)
		v.slot.Worker = nil
	case *eventv1.ResultReturned:
		outcome := enumName(f.Status.String(), "RESULT_STATUS_")
		if f.Misfit != 0 {
			outcome = "misfit"
		}
		v.end("returned", "returned_"+outcome, atUs)
	case *eventv1.AssignmentDeadLettered:
		v.slot.State, v.slot.Detail = "dead_lettered", enumName(f.Reason.String(), "SLOT_FAILURE_")
	case *eventv1.AssignmentCancelled:
		if v.slot.State == "waiting" {
			v.slot.State = "cancelled"
			v.slot.Detail = f.Reason
			return
		}
		v.end("cancelled", f.Reason, atUs)
	}
}

// enumName formats the name of an enum value for display. For example, JOB_STATE_OPEN becomes open.
func enumName(name, prefix string) string { return strings.ToLower(strings.TrimPrefix(name, prefix)) }

// readSlots returns the job's slots in [first, opened), or only the last maxShownSlots of them.
func (er *entityReader) readSlots(ctx context.Context, job string, first, opened uint32) ([]*slotView, error) {
	first = max(min(first, opened), opened-min(opened, maxShownSlots))
	views := make([]*slotView, 0, opened-first)
	for slot := first; slot < opened; slot++ {
		v := newSlotView(slot)
		stream := actors.SlotAddress(job, slot).Stream()
		err := er.readFacts(ctx, stream, events.Span{}, func(f events.Fact, r events.Record) bool {
			v.apply(f, r.Time.UnixMicro())
			return true
		})
		if err != nil && !errors.Is(err, errNotFound) { // A slot without facts is waiting for its first worker.
			return nil, fmt.Errorf("slot %d: %w", slot, err)
		}
		views = append(views, v)
	}
	return views, nil
}
