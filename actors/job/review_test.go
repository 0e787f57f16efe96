package job_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var dishonestJob = events.DeriveEntityID([]byte("the job of a lie"))

func verifiedUnchecked(t *testing.T) *story.Story {
	return jobWithAllowance(t).When(closingReplica(1, "x", 1<<63)).ThenTypes("ReplicaReturned", "TaskVerified")
}

func reviewEffect() actors.Referee { return actors.Referee{Job: id, Spec: spec(), Again: true} }

// A worker that agreed with the verdict was caught in another job. The review replaces the verdict
// and contradicts all workers that agreed.
func TestAWrongVerdictIsCorrected(t *testing.T) {
	s := verifiedUnchecked(t).
		When(&eventv1.ReviewJob{Lie: dishonestJob}).Then(&eventv1.RefereeRequested{
		Why: "a worker that agreed was caught with a wrong result in job " + dishonestJob, Again: true,
	}).Effects(reviewEffect())
	if job.Done(s.State().(job.State)) {
		t.Error("Done is true although the verdict is under review")
	}
	s.When(&eventv1.ReviewJob{Lie: dishonestJob}).Then().
		When(referee("right")).ThenTypes("RefereeDecided", "TaskVerified")
	after := s.State().(job.State)
	if v := after.Verdict; !v.Corrects || len(v.Contradicted) != 2 || len(v.Agreeing) != 0 || after.Phase != job.Verified {
		t.Errorf("verdict %s", story.Sketch(v))
	}
	s.When(&eventv1.ReviewJob{Lie: dishonestJob}).Then()
}

// A confirmed verdict stays and is not reviewed twice.
func TestARightVerdictStays(t *testing.T) {
	s := verifiedUnchecked(t).
		When(&eventv1.ReviewJob{Lie: dishonestJob}).ThenTypes("RefereeRequested").
		When(referee("x")).Then(&eventv1.RefereeDecided{Outcome: 1, Status: 1, Output: blob("x"), Fuel: 5, Confirms: true, Again: true}).
		When(&eventv1.ReviewJob{Lie: dishonestJob}).Then()
	if after := s.State().(job.State); !job.Done(after) || after.Verdict.Corrects {
		t.Errorf("%+v", after)
	}
}

// A review without budget is requested again, also after a restart. After three failed runs the
// verdict stays unchanged.
func TestAReviewWaitsForTheReferee(t *testing.T) {
	broken := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "killed"}
	s := verifiedUnchecked(t).
		When(&eventv1.ReviewJob{Lie: dishonestJob}).ThenTypes("RefereeRequested").
		When(&eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET}).Then().
		When(&eventv1.ReopenJob{}).Then().Effects(reviewEffect()).
		Reloaded(actors.Forget{Job: id}, reviewEffect()).
		When(broken).ThenTypes("RefereeDecided", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided")
	if after := s.State().(job.State); !job.Done(after) || after.Verdict.Corrects {
		t.Errorf("%+v", after)
	}
}

// The workers agreed on an output, but the module traps when the referee runs it.
func TestReviewFindsThatModuleFails(t *testing.T) {
	trap := &eventv1.RecordReferee{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Output: blob(""), Fuel: 5,
	}
	verifiedUnchecked(t).
		When(&eventv1.ReviewJob{Lie: dishonestJob}).ThenTypes("RefereeRequested").
		When(trap).ThenTypes("RefereeDecided", "JobDeadLettered").
		When(&eventv1.RequeueJob{}).ThenTypes("JobRequeued")
}

// Open jobs, the referee's own verdicts, and jobs without an allowance are not reviewed.
func TestReviewIsIgnoredWhenNotApplicable(t *testing.T) {
	jobWithAllowance(t).When(&eventv1.ReviewJob{Lie: dishonestJob}).Then().
		When(&eventv1.ReviewJob{Lie: "a lie"}).Refuses(job.ErrInvalid).
		When(closingReplica(1, "x", 5)).ThenTypes("ReplicaReturned", "RefereeRequested").
		When(referee("x")).ThenTypes("RefereeDecided", "TaskVerified").
		When(&eventv1.ReviewJob{Lie: dishonestJob}).Then()
	story.Of(t, &job.EntityType, id).Given(submitted(), replicaFact(0, "x")).
		When(replicaCommand(1, "x")).ThenTypes("ReplicaReturned", "TaskVerified").
		When(&eventv1.ReviewJob{Lie: dishonestJob}).Then()
}

func refutedWork(worker byte) actors.Effect {
	return actors.CountWork{Worker: key(worker), Delta: &eventv1.Tally{Refuted: 1}}
}

// outvoted returns a job in which three results outvoted that of slot 0, and whose review has been requested.
func outvoted(t *testing.T) *story.Story {
	return story.Of(t, &job.EntityType, id).Given(submitted()).
		When(replicaCommand(0, "y")).When(replicaCommand(1, "x")).When(replicaCommand(2, "x")).When(replicaCommand(3, "x")).
		When(&eventv1.ReviewJob{Outvoted: true}).ThenTypes("RefereeRequested").Effects(reviewEffect())
}

func TestRefereeConfirmsAContradiction(t *testing.T) {
	outvoted(t).When(referee("x")).ThenTypes("RefereeDecided").
		Effects(refutedWork(1)).
		When(&eventv1.ReviewJob{Outvoted: true}).Nothing()
}

func TestReviewOfAContradictionIsNotRetried(t *testing.T) {
	outvoted(t).When(&eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET}).
		ThenTypes("RefereeDecided").Effects().IsDone(true)
}

func TestVerdictWithoutContradictionIsNotReviewedForOne(t *testing.T) {
	verifiedUnchecked(t).When(&eventv1.ReviewJob{Outvoted: true}).Nothing().
		When(&eventv1.ReviewJob{Outvoted: true, Lie: dishonestJob}).Refuses(job.ErrInvalid)
}

var noBudget = &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET}

// outvotedWithAllowance is like outvoted, for a job to which a look-back applies.
func outvotedWithAllowance(t *testing.T) *story.Story {
	return jobWithAllowance(t).When(replicaCommand(1, "y")).When(replicaCommand(2, "x")).When(closingReplica(3, "x", 1<<63)).
		When(&eventv1.ReviewJob{Outvoted: true}).ThenTypes("RefereeRequested")
}

func TestDroppedReviewOfAContradictionLeavesTheVerdictOpenToChecks(t *testing.T) {
	outvoted(t).When(noBudget).When(&eventv1.ReviewJob{Spots: seed}).ThenTypes("RefereeRequested")
	outvotedWithAllowance(t).When(noBudget).When(&eventv1.ReviewJob{Lie: dishonestJob}).ThenTypes("RefereeRequested")
}

func TestLookBackDuringReviewOfAContradictionWaitsForTheReferee(t *testing.T) {
	outvotedWithAllowance(t).When(&eventv1.ReviewJob{Lie: dishonestJob}).ThenTypes("RefereeRequested").
		When(&eventv1.ReviewJob{Lie: dishonestJob}).Nothing().
		When(noBudget).Then().IsDone(false).
		When(referee("y")).ThenTypes("RefereeDecided", "TaskVerified")
	outvotedWithAllowance(t).When(referee("x")).When(&eventv1.ReviewJob{Lie: dishonestJob}).Nothing()
}
