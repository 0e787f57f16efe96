package checks

import (
	"context"
	"crypto/rand"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// requestSpotCheck has randomly chosen parts of a verified job computed again, if its module has
// such parts and the job has no allowance. It is called for the jobs that are selected for ringers,
// so the policy sets their number and workers cannot predict them.
func (r *Referees) requestSpotCheck(ctx context.Context, s *job.State) {
	spotter, ok := r.cfg.Referee.(Spotter)
	if !ok || s.Policy.GetMaxWrongPerMillion() > 0 || !spotter.HasSpots(ctx, s.Spec) {
		return
	}
	seed := make([]byte, job.SeedSize)
	_, _ = rand.Read(seed) // crypto/rand.Read never fails.
	r.host.Tell(actors.JobAddress(s.ID), &eventv1.Command{
		Kind: &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Spots: seed}},
	}, nil)
}
