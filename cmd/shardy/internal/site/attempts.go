package site

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// An attempt is the part of the log during which a worker held a slot.
type attempt struct {
	slot, worker string
	from, to     events.Position
	strip        *eventv1.AssignmentStripped // nil if the worker returned a result
}

type attemptHistory struct {
	open  map[string]*attempt // by slot ID
	ended []*attempt
}

func (h *attemptHistory) begin(slot string, at events.Position, worker []byte) {
	h.open[slot] = &attempt{slot: slot, worker: string(worker), from: at}
}

func (h *attemptHistory) end(slot string, at events.Position, strip *eventv1.AssignmentStripped) {
	a := h.open[slot]
	if a == nil {
		a = &attempt{slot: slot, from: at}
	}
	delete(h.open, slot)
	a.to, a.strip = at, strip
	h.ended = append(h.ended, a)
}

// CheckWorkersKeptTasks checks that a worker lost a task only when it drained, or as the worker protocol specifies for long
// tasks after short ones: it lowered its credits while it held both the task and a pipeline's chunk.
func (s *Site) CheckWorkersKeptTasks(h *History) {
	s.Helper()
	var chunks []*attempt
	for _, a := range h.attempts.ended {
		job, _, err := actors.ParseSlotID(a.slot)
		s.Must(err)
		if a.strip == nil && h.submitted[job].GetSpec().GetPipeline() != "" {
			chunks = append(chunks, a)
		}
	}
	for _, a := range h.attempts.ended {
		if a.strip == nil || a.strip.Reason == eventv1.StripReason_STRIP_REASON_DRAINED {
			continue
		}
		takenBack := a.strip.Reason == eventv1.StripReason_STRIP_REASON_TAKEN_BACK && a.strip.Detail == "the worker has lowered its credits"
		heldChunk := slices.ContainsFunc(chunks, func(c *attempt) bool { return c.worker == a.worker && c.from < a.to && a.from < c.to })
		if !takenBack || !heldChunk || a.strip.Counts {
			s.Errorf("slot %s was stripped: %v; its worker held a chunk: %t", a.slot, a.strip, heldChunk)
		}
	}
}
