package worker

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// React asks for the referee's checks of verdicts that contradicted the worker. They are not repeated
// after a crash, because a worker that keeps returning wrong results causes new ones. No other fact
// has effects: gateways observe the facts of the workers that are connected to them.
func React(_ State, facts []events.Fact) (effects []actors.Effect) {
	for _, f := range facts {
		batch, _ := f.(*eventv1.ReliabilityChanged)
		for _, job := range batch.GetReviews() {
			effects = append(effects, actors.Tell{To: actors.JobAddress(job), Command: &eventv1.Command{
				Kind: &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Outvoted: true}},
			}})
		}
	}
	return effects
}
