package pipeline

import (
	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// superseded is the reason to cancel a job whose chunk has an output or is claimed by another job.
const superseded = "the pipeline no longer needs this job for its chunk"

// cancelAll returns the effects that cancel jobs. The reason is recorded in each job's stream.
func cancelAll(jobs []string, reason string) []actors.Effect {
	var effects []actors.Effect
	for _, job := range jobs {
		effects = append(effects, cancel(job, reason))
	}
	return effects
}

// reopen returns the claims that requeued and edited jobs gain, and the reason why the others are not needed.
func (s *State) reopen(c *eventv1.SettleJobs) (_ *eventv1.ChunksReopened, reason string) {
	if s.acceptsOpenJobs(c.Stage) {
		return s.claims().transfer(c.Jobs), superseded
	}
	late := &eventv1.ChunksReopened{Stage: c.Stage}
	for _, j := range c.Jobs {
		if j.Open {
			late.Unneeded = append(late.Unneeded, s.jobIDs().Resolve(c.Stage, j.Chunk, j.Job))
		}
	}
	if s.Phase >= Completed {
		return late, "the pipeline has ended"
	}
	return late, "the pipeline's stage has ended"
}

// acceptsOpenJobs reports whether a requeued or edited job can still fill a hole in the stage.
func (s *State) acceptsOpenJobs(stage uint32) bool {
	return stage == s.Stage && (s.Phase == Running || s.Phase == Failed && s.CheckResumable() == nil)
}

func cancel(job, reason string) actors.Effect {
	return actors.Tell{To: actors.JobAddress(job), Command: &eventv1.Command{
		Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "pipeline", Reason: reason}},
	}}
}
