package pipeline

import (
	"encoding/binary"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// recompute gives distrusted chunks to new jobs.
func (s *State) recompute(c *eventv1.RecomputeChunks) actors.Decision {
	chunks := slices.Compact(slices.Sorted(slices.Values(c.Chunks)))
	chunks = slices.DeleteFunc(chunks, func(n uint32) bool {
		chunk := s.checks.Chunk(c.Stage, n)
		return !s.checks.Distrusted(chunk) || chunk.History().Next != ""
	})
	if len(chunks) == 0 {
		return actors.Decision{}
	}
	return decideFact(&eventv1.RecomputationStarted{Stage: c.Stage, Chunks: chunks})
}

// recomputationID returns the ID for a chunk's nth recomputation. A worker cannot tell it from the IDs of other jobs.
func (s *State) recomputationID(stage, chunk, nth uint32) string {
	first := ResumedJobID(s.ID, true, s.Resumptions, stage, chunk)
	return withPipelinePrefix(s.ID, events.DeriveEntityID([]byte("recomputed"), []byte(first), binary.BigEndian.AppendUint32(nil, nth)))
}

// submitRecomputations returns the effect that submits the open recomputations of some chunks.
func (s *State) submitRecomputations(stage uint32, chunks []uint32) actors.Effect {
	x := actors.RecomputeChunks{Pipeline: s.ID, Spec: s.Spec, Stage: stage, Work: s.atStage(stage).Work}
	for _, n := range chunks {
		c := s.checks.Chunk(stage, n)
		x.Jobs = append(x.Jobs, actors.Recomputation{
			Job:      c.History().Next,
			Original: s.jobID(stage, n, c.Job),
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

// cancelRecomputations returns the effects that cancel the open recomputations from a stage on.
func (s *State) cancelRecomputations(from uint32, reason string) []actors.Effect {
	var jobs []string
	for stage := from; stage < s.checks.Stages(); stage++ {
		for _, n := range s.checks.Recomputing(stage) {
			jobs = append(jobs, s.checks.Chunk(stage, n).History().Next)
		}
	}
	return s.cancelJobs(jobs, reason)
}

func (s *State) cancelJobs(jobs []string, reason string) []actors.Effect {
	if len(jobs) == 0 {
		return nil
	}
	return []actors.Effect{actors.CancelJobs{Pipeline: s.ID, Jobs: jobs, Reason: reason}}
}

// resumeChecks prepares the checks for a resumption. The recomputations were cancelled when the pipeline stopped.
func (s *State) resumeChecks() {
	if s.checks.Stages() == 0 {
		return
	}
	for stage := range s.checks.Stages() {
		s.checks.Abandon(stage, s.checks.Recomputing(stage))
	}
	s.checks.Reopen(s.Stage)
}
