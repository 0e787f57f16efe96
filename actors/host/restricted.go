package host

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// concernsPools reports whether a command would be misunderstood by a release without pools. Such a release would
// ignore the pool of a submission, and give the work to any worker.
func concernsPools(cmd *eventv1.Command) bool {
	switch k := cmd.GetKind().(type) {
	case *eventv1.Command_SubmitJob:
		return k.SubmitJob.GetSpec().GetPool() != ""
	case *eventv1.Command_SubmitPipeline:
		return k.SubmitPipeline.GetSpec().GetPool() != ""
	case *eventv1.Command_ChangePolicy:
		p := k.ChangePolicy.GetPolicy()
		return p != nil && p.RequireInvitation != nil
	case *eventv1.Command_CreatePool, *eventv1.Command_ChangePool, *eventv1.Command_IssueInvitation, *eventv1.Command_RevokeInvitation,
		*eventv1.Command_EnrolWorker, *eventv1.Command_RemoveWorker, *eventv1.Command_RequireInvitation:
		return true
	}
	return false
}
