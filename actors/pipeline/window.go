package pipeline

import (
	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// refillBatch is the free space in the window at which further chunks are submitted. Waiting for it
// submits them in a few large batches instead of many small ones.
const refillBatch = Window / 2

// fillWindow marks further chunks as submitted if the window has space for them, and sets Latest.
func (s *State) fillWindow() {
	from := s.Submitted
	open := s.Submitted - min(s.Settled, s.Submitted)
	batchFits := open+refillBatch <= s.Window
	if s.Phase == Running && batchFits {
		s.Submitted = max(s.Submitted, min(s.Chunks, s.Settled+s.Window))
	}
	s.Latest = Range{From: from, To: s.Submitted}
}

// changeWindow records a new limit on open jobs. A smaller window cancels no job.
func (s State) changeWindow(c *eventv1.ChangeWindow) (actors.Decision, error) {
	switch {
	case c.Window < Window || c.Window > MaxWindow:
		return actors.Decision{}, malformed("window %d: want %d to %d", c.Window, Window, MaxWindow)
	case c.Window == s.Window || s.Phase != Running:
		return actors.Decision{}, nil
	}
	return decideFact(&eventv1.WindowChanged{Window: c.Window}), nil
}

// WindowFor returns the window for a pipeline whose window is current. credits is the number of
// tasks that the fleet can hold, and replicas is the number of tasks that one job starts with. The
// result is at most limit, unless that is below [Window].
//
// The window has a quarter more jobs than the fleet can hold, so that a job is waiting whenever a
// worker becomes free. It ignores small changes of the fleet, because each change is a fact.
func WindowFor(current uint32, credits, replicas, limit int) uint32 {
	limit = min(max(limit, Window), MaxWindow)
	fleetJobs := credits / max(replicas, 1)
	want := uint32(min(max(fleetJobs*5/4+refillBatch, Window), limit))
	hasGrown := want > current+current/16
	hasHalved := want < current/2
	if hasGrown || hasHalved || current > uint32(limit) {
		return want
	}
	return current
}
