package checks

import (
	"context"
	"crypto/rand"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// spot has parts of a verified job computed again, if its module has parts. The jobs are those that ringers are made of: as many as
// the policy says, and nobody can tell which.
func (r *Referees) requestSpotCheck(ctx context.Context, s *job.State) {
	spotter, ok := r.cfg.Referee.(Spotter)
	if !ok || s.Policy.GetMaxWrongPerMillion() > 0 || !spotter.HasSpots(ctx, s.Spec) {
		return
	}
	seed := make([]byte, job.SeedSize)
	_, _ = rand.Read(seed) // it never fails
	r.host.Tell(actors.JobAddress(s.ID), &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Spots: seed}}}, nil)
}
