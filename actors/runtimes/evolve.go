package runtimes

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Evolve adds a runtime to the state, or replaces the one of the same name.
func Evolve(s State, fact events.Fact) (State, error) {
	f, ok := fact.(*eventv1.RuntimeAdded)
	if !ok {
		return s, fmt.Errorf("runtimes: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
	}
	all := slices.Clone(s.Runtimes)
	if i, found := s.search(f.Runtime.GetName()); found {
		all[i] = f.Runtime
	} else {
		all = slices.Insert(all, i, f.Runtime)
	}
	return State{all}, nil
}
