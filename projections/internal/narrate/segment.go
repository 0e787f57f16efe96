package narrate

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// chainFact describes a fact about the segments of a job. It returns nil for any other fact.
func chainFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.SegmentsRecorded:
		if len(f.Segments) != 1 {
			return sentence("took over %s from an earlier job, and now has %d", phrase.Count(len(f.Segments), "segment"), f.Length)
		}
		s := f.Segments[0]
		return Sentence{text("segment "), job(s.GetJob()), text(" %s", segmentEnd(s))}
	case *eventv1.SegmentsDropped:
		if f.Length == 0 {
			return sentence("returned to its input")
		}
		return sentence("returned to the state after %s, at %s fuel", phrase.Count(int(f.Length), "segment"), Thousands(f.Used))
	case *eventv1.SegmentsConfirmed:
		return sentence("the referee has confirmed %s from the input", phrase.Count(int(f.Length), "segment"))
	}
	return nil
}

func segmentEnd(s *eventv1.Segment) string {
	switch s.GetEnd() {
	case segment.State:
		return fmt.Sprintf("saved the state at %s fuel", Thousands(s.Used))
	case segment.Result:
		return fmt.Sprintf("reached the program's end at %s fuel", Thousands(s.Used))
	case segment.TooLarge:
		if s.Grows {
			return fmt.Sprintf("found a state of %s, and is repeated as a long segment", Size(s.StateBytes))
		}
		return fmt.Sprintf("could not save a state of %s, so the rest runs as one task", Size(s.StateBytes))
	case segment.Failure:
		return "failed: " + phrase.Of(s.Status)
	case segment.Overrun:
		return "did not stop within its fuel limit, and is repeated with more"
	}
	return "ended without a verdict" + parenthesis(s.GetDetail())
}
