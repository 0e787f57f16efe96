package pipeline

import (
	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// cancelSuperseded returns the effects that cancel jobs whose chunk has an output or is claimed by
// another job. The reason is recorded in each job's stream.
func cancelSuperseded(jobs []string) []actors.Effect {
	var effects []actors.Effect
	for _, job := range jobs {
		effects = append(effects, cancel(job, "the pipeline no longer needs this job for its chunk"))
	}
	return effects
}

// cancelLateJobs returns the effects that cancel open jobs of a stage that is not running.
func (s *State) cancelLateJobs(c *eventv1.SettleJobs) []actors.Effect {
	reason := "the pipeline's stage has ended"
	if s.Phase >= Completed {
		reason = "the pipeline has ended"
	}
	var effects []actors.Effect
	for _, job := range s.jobIDs().openJobs(c) {
		effects = append(effects, cancel(job, reason))
	}
	return effects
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
