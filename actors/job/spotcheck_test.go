package job_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var (
	seed            = bytes.Repeat([]byte{7}, job.SeedSize)
	drawn           = &eventv1.ReviewJob{Spots: seed}
	partsCorrect    = &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT, Detail: "8 workgroups of 9"}
	broken          = &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "killed"}
	spotCheckEffect = actors.Referee{Job: id, Spec: spec(), Again: true, Spots: seed, Candidates: []actors.Candidate{candidate("x", 0, 1)}}
	fullCheckEffect = actors.Referee{Job: id, Spec: spec(), Again: true}
)

// verifiedByVotes returns a job that was verified by two agreeing replicas, without the referee.
func verifiedByVotes(t *testing.T) *story.Story {
	return story.Of(t, &job.EntityType, id).Given(submitted(), replicaFact(0, "x")).When(replicaCommand(1, "x")).ThenTypes("ReplicaReturned", "TaskVerified")
}

// A verdict that passes a spot check stays and is not checked twice.
func TestSpotCheckConfirmsVerdict(t *testing.T) {
	s := verifiedByVotes(t).
		When(drawn).Then(&eventv1.RefereeRequested{Why: "it was drawn for a check of some parts", Again: true, Spots: seed}).
		Effects(spotCheckEffect).IsDone(false).
		Reloaded(actors.Forget{Job: id}, spotCheckEffect).
		When(drawn).Then().
		When(referee("x")).Refuses(job.ErrInvalid).
		When(refutes(0)).Refuses(job.ErrInvalid).
		When(partsCorrect).Then(&eventv1.RefereeDecided{Outcome: partsCorrect.Outcome, Detail: partsCorrect.Detail, Confirms: true, Again: true}).
		IsDone(true).
		When(drawn).Then()
	if v := s.State().(job.State).Verdict; v.Corrects {
		t.Errorf("verdict %s", story.Sketch(v))
	}
}

// After a failed spot check, the referee computes the whole chunk, and its result replaces the
// verdict.
func TestSpotCheckRefutesVerdict(t *testing.T) {
	s := verifiedByVotes(t).
		When(drawn).ThenTypes("RefereeRequested").
		When(refutes(0, 1)).Then(
		&eventv1.RefereeDecided{Outcome: refuted, RefutedSlots: []uint32{0, 1}, Detail: "1 workgroup of 9", Refutes: true, Again: true, Caught: [][]byte{key(1), key(2)}},
		&eventv1.RefereeRequested{Why: "a part of the accepted result is wrong", Again: true, Whole: true},
	).Effects(refutedWork(1), refutedWork(2), fullCheckEffect).
		Reloaded(actors.Forget{Job: id}, fullCheckEffect).
		When(broken).ThenTypes("RefereeDecided", "RefereeRequested").Effects(fullCheckEffect).
		When(referee("right")).Then(
		&eventv1.RefereeDecided{Outcome: 1, Status: 1, Output: blob("right"), Fuel: 5, Again: true},
		&eventv1.TaskVerified{
			Checksum: checksum("right"), Output: blob("right"), Fuel: 5, Contradicted: []uint32{0, 1},
			Basis: eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, AtUs: story.Start, Corrects: true,
		},
	).IsDone(true)
	if after := s.State().(job.State); after.Phase != job.Verified {
		t.Errorf("%+v", after)
	}
}

// If the referee cannot compute the correct result, the wrong verdict is withdrawn and the job can
// be requeued.
func TestAWrongVerdictIsWithdrawn(t *testing.T) {
	s := verifiedByVotes(t).
		When(drawn).ThenTypes("RefereeRequested").
		When(refutes(0, 1)).ThenTypes("RefereeDecided", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided", "RefereeRequested").
		When(broken).ThenTypes("RefereeDecided", "JobDeadLettered").
		Effects(
			actors.Forget{Job: id},
			actors.CountWork{Worker: key(1), Delta: &eventv1.Tally{Contradicted: 1}},
			actors.CountWork{Worker: key(2), Delta: &eventv1.Tally{Contradicted: 1}},
		).IsDone(true)
	d := s.State().(job.State).DeadLetter
	if !d.Corrects || d.Reason != eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM || !slices.Equal(d.Contradicted, []uint32{0, 1}) {
		t.Errorf("got %s", story.Sketch(d))
	}
	s.When(&eventv1.RequeueJob{}).ThenTypes("JobRequeued").
		When(replicaCommand(2, "y")).ThenTypes("ReplicaReturned").
		When(replicaCommand(3, "y")).ThenTypes("ReplicaReturned", "TaskVerified").
		When(drawn).ThenTypes("RefereeRequested") // Nothing from the previous round counts.
}

// A spot check is abandoned if the referee has no budget or its run fails.
func TestFailedSpotCheckIsAbandoned(t *testing.T) {
	for _, answer := range []*eventv1.RecordReferee{broken, {Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET}} {
		verifiedByVotes(t).When(drawn).ThenTypes("RefereeRequested").
			When(answer).Then(&eventv1.RefereeDecided{Outcome: answer.Outcome, Detail: answer.Detail, Again: true}).
			IsDone(true)
	}
}

// Spot checks skip jobs with an allowance, which have their own checks, and open jobs, which have
// no verdict.
func TestSpotCheckIsIgnoredWhenNotApplicable(t *testing.T) {
	verifiedUnchecked(t).When(drawn).Then()
	story.Of(t, &job.EntityType, id).Given(submitted(), replicaFact(0, "x")).When(drawn).Then()
	story.Of(t, &job.EntityType, id).Given(disputed()...).
		When(partsCorrect).Refuses(job.ErrInvalid).
		When(referee("x")).ThenTypes("RefereeDecided", "TaskVerified").
		When(drawn).Then()
	verifiedByVotes(t).
		When(&eventv1.ReviewJob{Spots: seed[1:]}).Refuses(job.ErrInvalid).
		When(&eventv1.ReviewJob{Spots: seed, Lie: dishonestJob}).Refuses(job.ErrInvalid)
}
