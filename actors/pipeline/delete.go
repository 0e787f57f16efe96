package pipeline

import (
	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// deleteContent records that a pipeline which has ended gives up its content.
func (s *State) deleteContent(c *eventv1.DeleteContent) (actors.Decision, error) {
	switch {
	case c.GetDeleted() == nil:
		return actors.Decision{}, malformed("deleted: is required")
	case s.Phase < Completed:
		return actors.Decision{}, actors.ErrOpen
	}
	return decideFact(c.Deleted), nil
}

// decideDeleted handles a command for a pipeline whose content was deleted. The deletion is the last fact of
// its stream, so no command may produce another.
func (s *State) decideDeleted(cmd *eventv1.Command) (actors.Decision, error) {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_SettleJobs:
		late, reason := s.reopen(k.SettleJobs)
		return actors.Decision{Effects: cancelAll(late.Unneeded, reason)}, nil
	case *eventv1.Command_SubmitPipeline, *eventv1.Command_AddChunks, *eventv1.Command_ResumePipeline:
		return actors.Decision{}, actors.Deleted(s.Deleted)
	case *eventv1.Command_CancelPipeline:
		return actors.Decision{}, ErrEnded
	}
	return actors.Decision{}, nil
}
