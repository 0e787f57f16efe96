package catalog

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/internal/deployment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// DecideForDeployment decides a command for one of the deployment's own streams without an actor host, as if the stream had
// no events. It returns the events to append. The command's ID is derived from unique.
func DecideForDeployment(to actors.Address, unique []byte, command *eventv1.Command) ([]events.Draft, error) {
	decision, err := deployment.EntityType.Open(to.ID).Decide(actors.Rules, command)
	if err != nil {
		return nil, err
	}
	origin := events.Origin{ID: events.NewCommandID([]byte(to.Stream()), unique), Command: command, Rules: actors.Rules}
	return events.Encode(origin, decision.Facts)
}
