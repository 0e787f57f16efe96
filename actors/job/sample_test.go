package job_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func sampleCheck(output string) *eventv1.ReviewJob {
	return &eventv1.ReviewJob{Sample: id, Ruling: referee(output)}
}

func TestSampleCheckIsOneDecision(t *testing.T) {
	verifiedByVotes(t).
		When(&eventv1.ReviewJob{Sample: id}).Refuses(job.ErrInvalid).
		When(sampleCheck("x")).ThenTypes("RefereeRequested", "RefereeDecided").Effects().IsDone(true).
		When(sampleCheck("x")).Nothing()
}

func TestSampleCheckReplacesAPendingSpotCheck(t *testing.T) {
	verifiedByVotes(t).When(drawn).
		When(sampleCheck("right")).ThenTypes("RefereeRequested", "RefereeDecided", "TaskVerified").IsDone(true).
		When(refutes(0, 1)).Refuses(job.ErrDecided)
}

func TestRefereeChecksAnAgreedFailure(t *testing.T) {
	const timed, bounded = eventv1.Sampling_SAMPLING_TIMED, eventv1.Sampling_SAMPLING_BOUNDED
	trapped := func(mode eventv1.Sampling) *story.Story {
		f := submitted()
		f.Spec.Pipeline = id
		f.Spec.Sampling = mode
		return story.Of(t, &job.EntityType, id).Given(f).When(diagnosedReplica(0, "", "")).
			When(diagnosedReplica(1, "", "")).ThenTypes("ReplicaReturned", "RefereeRequested").
			Effects(actors.Referee{Job: id, Spec: f.Spec, Failure: true, Brief: mode == timed})
	}
	busy := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET}
	trap := &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED, Status: eventv1.ResultStatus_RESULT_STATUS_TRAP, Fuel: 5}

	trapped(timed).When(referee("x")).ThenTypes("RefereeDecided", "TaskVerified")
	refuted := &eventv1.Tally{Refuted: 1}
	trapped(timed).When(busy).When(&eventv1.ReviewJob{Sample: id, Ruling: trap}).Nothing().
		When(sampleCheck("x")).ThenTypes("RefereeRequested", "RefereeDecided").IsDone(true).
		Effects(
			actors.CountWork{Worker: replicaCommand(0, "").Worker, Delta: refuted},
			actors.CountWork{Worker: replicaCommand(1, "").Worker, Delta: refuted},
		).
		When(sampleCheck("x")).Nothing()
	trapped(bounded).When(busy).ThenTypes().IsDone(false)
	for _, ruling := range []*eventv1.RecordReferee{busy, trap} {
		s := trapped(timed).When(ruling).State().(job.State)
		if s.DeadLetter.GetReason() != eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED || s.Checked() != (ruling == trap) {
			t.Errorf("after %v: %v, checked: %t", ruling, s.DeadLetter, s.Checked())
		}
	}
}

func TestRefereeChecksAClaimAtTheThreshold(t *testing.T) {
	f := submitted()
	f.Spec.Pipeline = id
	f.Spec.Sampling = eventv1.Sampling_SAMPLING_BOUNDED
	claimed := replicaCommand(0, "x").Fuel
	voted := func(threshold uint64) *story.Story {
		last := replicaCommand(1, "x")
		last.FuelThreshold = threshold
		return story.Of(t, &job.EntityType, id).Given(f).When(replicaCommand(0, "x")).When(last)
	}
	without := func(outcome eventv1.RefereeOutcome) *eventv1.RecordReferee {
		return &eventv1.RecordReferee{Outcome: outcome}
	}
	failed := without(eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED)
	request := actors.Referee{Job: id, Spec: f.Spec, ClaimedFuel: claimed}

	voted(claimed+1).ThenTypes("ReplicaReturned", "TaskVerified")
	voted(claimed).ThenTypes("ReplicaReturned", "RefereeRequested").Effects(request).
		When(without(eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET)).ThenTypes().
		When(failed).Effects(request).
		When(failed).Effects(request).
		When(failed).ThenTypes("RefereeDecided", "JobDeadLettered")

	spared := voted(claimed).When(without(eventv1.RefereeOutcome_REFEREE_OUTCOME_SPARED)).State().(job.State)
	if spared.Phase != job.Verified || spared.Checked() {
		t.Errorf("after a skipped check: %v, checked: %t", spared.Phase, spared.Checked())
	}
	cheaper := referee("x")
	cheaper.Fuel = claimed - 1
	v := voted(claimed).When(cheaper).State().(job.State).Verdict
	if v.GetFuel() != cheaper.Fuel || len(v.Agreeing) > 0 || len(v.Contradicted) != 2 {
		t.Errorf("after a refuted claim: %v", v)
	}
}
