package assignment

import (
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestDeparturesAreOrdinaryUntilHalfwayToFailure(t *testing.T) {
	for name, c := range map[string]struct {
		departures []*eventv1.Departure // repeated; nil is a loss without a departure
		want       int
	}{
		"unrelated": {departures: []*eventv1.Departure{{Started: true, ElapsedMs: 1000}, {Started: true, ElapsedMs: 9000}}, want: 24},
		"alike":     {departures: []*eventv1.Departure{{Started: true, ElapsedMs: 1000}}, want: 3},
		"failure":   {departures: []*eventv1.Departure{{Started: true}, nil}, want: 1},
	} {
		var s State
		for i := range c.want + 1 {
			s.applyStripped(&eventv1.AssignmentStripped{Departure: c.departures[i%len(c.departures)]})
			if got := s.OrdinaryDeparture(); got != (i < c.want) {
				t.Errorf("%s: loss %d is ordinary: %v", name, i+1, got)
			}
		}
	}
}
