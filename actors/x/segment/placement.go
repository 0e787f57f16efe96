package segment

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// Place returns the workers that should compute the next segment, and the policy of its job.
func (c Chain) Place() (workers []*eventv1.Party, policy *eventv1.JobPolicy) {
	if c.Redraw {
		return nil, c.Policy
	}
	return c.Last().GetWorkers(), c.Policy
}
