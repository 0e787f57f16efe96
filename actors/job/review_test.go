package job_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var lie = events.DeriveEntityID([]byte("the job of a lie"))

func wrongly(t *testing.T) *story.Story {
	return checking(t).When(last(1, "x", 1<<63)).ThenTypes("ReplicaReturned", "TaskVerified")
}

func lookAgain() actors.Referee { return actors.Referee{Job: id, Spec: spec(), Again: true} }

// TestAWrongVerdictIsCorrected: somebody who agreed to it was caught elsewhere, and whoever agreed falls with it.
func TestAWrongVerdictIsCorrected(t *testing.T) {
	s := wrongly(t).
		When(&eventv1.ReviewJob{Lie: lie}).Then(&eventv1.RefereeRequested{
		Why: "a worker that agreed was caught with a wrong result in job " + lie, Again: true,
	}).Effects(lookAgain())
	if job.Done(s.State().(job.State)) {
		t.Error("the job leaves memory while its verdict is looked at")
	}
	s.When(&eventv1.ReviewJob{Lie: lie}).Then().
		When(referee("right")).ThenTypes("RefereeDecided", "TaskVerified")
	after := s.State().(job.State)
	if v := after.Verdict; !v.Corrects || len(v.Contradicted) != 2 || len(v.Agreeing) != 0 || after.Phase != job.Verified {
		t.Errorf("verdict %s", story.Sketch(v))
	}
	s.When(&eventv1.ReviewJob{Lie: lie}).Then()
}

// TestARightVerdictStays, and is not looked at twice.
func TestARightVerdictStays(t *testing.T) {
	s := wrongly(t).
		When(&eventv1.ReviewJob{Lie: lie}).ThenTypes("RefereeRequested").
		When(referee("x")).Then(&eventv1.RefereeDecided{Outcome: 1, Status: 1, Output: blob("x"), Fuel: 5, Confirms: true, Again: true}).
		When(&eventv1.ReviewJob{Lie: lie}).Then()
	if after := s.State().(job.State); !job.Done(after) || after.Verdict.Corrects {
		t.Errorf("%+v", after)
	}
}

// TestAReviewWaitsForTheReferee: without time it is asked again, over a restart too; when its run fails three times the
// verdict stays what it was.
func TestAReviewWaitsForTheReferee(t *testing.T) {
	broken := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "killed"}
	s := wrongly(t).
		When(&eventv1.ReviewJob{Lie: lie}).ThenTypes("RefereeRequested").
		When(&eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET}).Then().
		When(&eventv1.ReopenJob{}).Then().Effects(lookAgain()).
		Reloaded(actors.Forget{Job: id}, lookAgain()).
		When(broken).ThenTypes("RefereeDecided", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided")
	if after := s.State().(job.State); !job.Done(after) || after.Verdict.Corrects {
		t.Errorf("%+v", after)
	}
}

// TestTheModuleFailsAfterAll: the workers had agreed on an output where there is none.
func TestTheModuleFailsAfterAll(t *testing.T) {
	trap := &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Output: blob(""), Fuel: 5,
	}
	wrongly(t).
		When(&eventv1.ReviewJob{Lie: lie}).ThenTypes("RefereeRequested").
		When(trap).ThenTypes("RefereeDecided", "JobDeadLettered").
		When(&eventv1.RequeueJob{}).ThenTypes("JobRequeued")
}

// TestNothingToLookAt: open jobs, the referee's own verdicts, and jobs without an allowance are left alone.
func TestNothingToLookAt(t *testing.T) {
	checking(t).When(&eventv1.ReviewJob{Lie: lie}).Then().
		When(&eventv1.ReviewJob{Lie: "a lie"}).Refuses(job.ErrInvalid).
		When(last(1, "x", 5)).ThenTypes("ReplicaReturned", "RefereeRequested").
		When(referee("x")).ThenTypes("RefereeDecided", "TaskVerified").
		When(&eventv1.ReviewJob{Lie: lie}).Then()
	story.Of(t, &job.EntityType, id).Given(submitted(), said(0, "x")).
		When(says(1, "x")).ThenTypes("ReplicaReturned", "TaskVerified").
		When(&eventv1.ReviewJob{Lie: lie}).Then()
}
