package tenant

import (
	"fmt"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Evolve applies a fact to the state. It returns an error for facts of other entity types.
func Evolve(s State, fact events.Fact) (State, error) {
	f, ok := fact.(*eventv1.TenantChanged)
	if !ok {
		return s, fmt.Errorf("tenant: %w: %s", actors.ErrUnknownFact, events.TypeOf(fact))
	}
	s.Latest = f
	return s, nil
}
