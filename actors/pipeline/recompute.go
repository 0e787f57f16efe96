package pipeline

import "github.com/shardy-network/orchestrator/actors"

// submitRecomputations returns the effect that submits the open recomputations of some chunks.
func (s *State) submitRecomputations(stage uint32, chunks []uint32) actors.Effect {
	x := actors.RecomputeChunks{Pipeline: s.ID, Spec: s.Spec, Stage: stage, Work: s.atStage(stage).Work}
	for _, n := range chunks {
		c := s.checks.Chunk(stage, n)
		x.Jobs = append(x.Jobs, actors.Recomputation{
			Job:      c.History().Next,
			Original: s.jobIDs().Resolve(stage, n, c.Job),
			Chunk:    n,
			Number:   c.History().Recomputations,
			Barred:   s.checks.Barred(),
		})
	}
	return x
}

// pendingRecomputations returns the effects that submit all open recomputations again.
func (s *State) pendingRecomputations() (effects []actors.Effect) {
	for stage := range s.checks.Stages() {
		if chunks := s.checks.Recomputing(stage); len(chunks) > 0 {
			effects = append(effects, s.submitRecomputations(stage, chunks))
		}
	}
	return effects
}

func (s *State) cancelJobs(jobs []string, reason string) []actors.Effect {
	if len(jobs) == 0 {
		return nil
	}
	return []actors.Effect{actors.CancelJobs{Pipeline: s.ID, Jobs: jobs, Reason: reason}}
}
