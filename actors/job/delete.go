package job

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// deleteContent records that a job which has ended gives up its content. A pending review of its
// verdict is dropped.
func (s *State) deleteContent(c *eventv1.DeleteContent) (actors.Decision, error) {
	switch {
	case c.GetDeleted() == nil:
		return actors.Decision{}, malformed("deleted: is required")
	case s.Phase == Open:
		return actors.Decision{}, actors.ErrOpen
	case s.Deleted != nil:
		return actors.Decision{}, nil
	}
	return actors.Decision{Facts: []events.Fact{c.Deleted}}, nil
}

// discardForDeletion returns the fact that ends a dead letter which is being deleted, and so cannot run again. It
// precedes ContentDeleted, after which the job accepts no further fact.
func discardForDeletion(c *eventv1.DeleteContent, atUs int64) *eventv1.JobDiscarded {
	return &eventv1.JobDiscarded{By: c.Deleted.By, Reason: "its content was deleted", AtUs: atUs}
}

// needsContent reports whether a command would run the job again or hand out its result.
func needsContent(cmd *eventv1.Command) bool {
	return cmd.GetSubmitJob() != nil || cmd.GetRequeueJob() != nil || cmd.GetReviewJob() != nil ||
		cmd.GetReuseVerdict() != nil ||
		cmd.GetDiscardJob().GetReplacedBy() != ""
}
