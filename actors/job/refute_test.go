package job_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// candidate returns the result with this text as returned by the given slots.
func candidate(text string, slots ...uint32) actors.Candidate {
	c := actors.Candidate{Slots: slots, Status: 1, Fuel: 5, Output: blob(text)}
	for _, n := range slots {
		c.Workers = append(c.Workers, key(byte(n+1)))
	}
	return c
}

// disputeEffect returns the request to the referee for a dispute between candidates that have
// equally many slots.
func disputeEffect(list ...actors.Candidate) actors.Referee {
	slices.SortFunc(list, func(a, b actors.Candidate) int {
		return bytes.Compare(checksumOf(a), checksumOf(b))
	})
	return actors.Referee{Job: id, Spec: spec(), Candidates: list}
}

func checksumOf(c actors.Candidate) []byte {
	for _, text := range []string{"x", "y", "z"} {
		if bytes.Equal(blob(text).Sha256, c.Output.Sha256) {
			return checksum(text)
		}
	}
	panic("unexpected candidate text")
}

const refuted = eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED

func refutes(slots ...uint32) *eventv1.RecordReferee {
	return &eventv1.RecordReferee{Outcome: refuted, RefutedSlots: slots, Detail: "1 workgroup of 9"}
}

// fourResults returns the history of a disputed job with the results x, y, x and z.
func fourResults() []events.Fact {
	f := submitted()
	f.Slots, f.Policy.MaxReplicas = 4, 4
	return []events.Fact{f, replicaFact(0, "x"), replicaFact(1, "y"), replicaFact(2, "x"), replicaFact(3, "z"), &eventv1.RefereeRequested{Why: "cap"}}
}

// Once a partial run has refuted some results, the remaining votes decide.
func TestPartialRunSettlesDispute(t *testing.T) {
	story.Of(t, &job.EntityType, id).Given(fourResults()...).
		When(refutes(1, 3)).
		Then(
			&eventv1.RefereeDecided{Outcome: refuted, RefutedSlots: []uint32{1, 3}, Detail: "1 workgroup of 9", Caught: [][]byte{key(2), key(4)}},
			&eventv1.TaskVerified{
				Checksum: checksum("x"), Output: blob("x"), Fuel: 5, Agreeing: []uint32{0, 2}, Contradicted: []uint32{1, 3},
				Basis: eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, AtUs: story.Start,
			},
		).
		Effects( // No worker is credited with a passed check, because the agreeing result was not recomputed.
			refutedWork(2), refutedWork(4),
			actors.Forget{Job: id},
			actors.CountWork{Worker: key(1), Delta: &eventv1.Tally{Agreed: 1, Fuel: 5}},
			actors.CountWork{Worker: key(3), Delta: &eventv1.Tally{Agreed: 1, Fuel: 5}},
			actors.CountWork{Worker: key(2), Delta: &eventv1.Tally{Contradicted: 1}},
			actors.CountWork{Worker: key(4), Delta: &eventv1.Tally{Contradicted: 1}},
		).
		IsDone(true)
}

// If too few votes remain, the referee computes the whole chunk, and no further partial run is
// accepted.
func TestInconclusivePartialRunRequestsFullRun(t *testing.T) {
	whole := &eventv1.RefereeRequested{Whole: true, Why: "a part of the chunk refuted 1 result, and the lead of the others is 1 of 2"}
	after := func() *story.Story {
		return story.Of(t, &job.EntityType, id).Given(disputed()...).
			Reloaded(disputeEffect(candidate("x", 0), candidate("y", 1))).
			When(refutes(1)).
			Then(&eventv1.RefereeDecided{Outcome: refuted, RefutedSlots: []uint32{1}, Detail: "1 workgroup of 9", Caught: [][]byte{key(2)}}, whole).
			Effects(refutedWork(2), actors.Referee{Job: id, Spec: spec()}).
			IsDone(false).
			Reloaded(actors.Referee{Job: id, Spec: spec()}).
			When(refutes(0)).Refuses(job.ErrInvalid)
	}
	after().When(referee("x")).ThenTypes("RefereeDecided", "TaskVerified").
		Effects(
			actors.Forget{Job: id},
			actors.CountWork{Worker: key(1), Delta: &eventv1.Tally{Agreed: 1, Fuel: 5, ChecksPassed: 1}},
			actors.CountWork{Worker: key(2), Delta: &eventv1.Tally{Contradicted: 1}},
		)
	// If the full run fails, the job gets no verdict, but the refuted result still counts as
	// contradicted.
	after().When(&eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "killed"}).
		Then(
			&eventv1.RefereeDecided{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED, Detail: "killed"},
			&eventv1.JobDeadLettered{
				Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM, Detail: "the referee's run failed", Contradicted: []uint32{1},
				AtUs: story.Start,
			},
		).
		Effects(actors.Forget{Job: id}, actors.CountWork{Worker: key(2), Delta: &eventv1.Tally{Contradicted: 1}}).
		When(&eventv1.RequeueJob{}).ThenTypes("JobRequeued").
		When(replicaCommand(2, "x")).ThenTypes("ReplicaReturned").
		// Nothing from the previous round counts.
		When(replicaCommand(3, "x")).ThenTypes("ReplicaReturned", "TaskVerified")
	// All results are wrong.
	story.Of(t, &job.EntityType, id).Given(fourResults()...).
		When(refutes(0, 1, 2, 3)).ThenTypes("RefereeDecided", "RefereeRequested").
		When(referee("right")).ThenTypes("RefereeDecided", "TaskVerified")
}

// The remaining results may agree that the module's output violates the job's spec.
func TestRemainingResultsAgreeOnFailure(t *testing.T) {
	f := submitted()
	f.Slots, f.Policy.MaxReplicas, f.Spec.Output = 3, 3, &eventv1.OutputSpec{Dtype: eventv1.ElementType_ELEMENT_TYPE_F32}
	s := story.Of(t, &job.EntityType, id).
		Given(f, violatingFact(0, "abc"), violatingFact(1, "abc"), replicaFact(2, "good"), &eventv1.RefereeRequested{Why: "cap"}).
		When(refutes(2)).ThenTypes("RefereeDecided", "JobDeadLettered").State().(job.State)
	if d := s.DeadLetter; d.Reason != eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED || !slices.Equal(d.Contradicted, []uint32{2}) {
		t.Errorf("got %s", story.Sketch(d))
	}
}

// The referee's evidence is recorded in the RefereeDecided fact.
func TestEvidenceIsRecorded(t *testing.T) {
	answer := refutes(1, 3)
	answer.Evidence = []string{dishonestJob}
	s := story.Of(t, &job.EntityType, id).Given(fourResults()...)
	for _, evidence := range [][]string{{"a lie"}, slices.Repeat([]string{dishonestJob}, job.MaxEvidence+1)} {
		s.When(&eventv1.RecordReferee{Outcome: refuted, RefutedSlots: []uint32{1, 3}, Evidence: evidence}).Refuses(job.ErrInvalid)
	}
	history := s.When(answer).ThenTypes("RefereeDecided", "TaskVerified").History()
	if f, ok := history[len(history)-2].(*eventv1.RefereeDecided); !ok || !slices.Equal(f.Evidence, answer.Evidence) {
		t.Errorf("got %s", story.Sketch(history[len(history)-2]))
	}
}

func TestInvalidRefutations(t *testing.T) {
	for name, slots := range map[string][]uint32{
		"nobody":         nil,
		"too few":        {1},
		"unknown slot":   {1, 3, 4},
		"a slot twice":   {1, 1, 3},
		"unsorted slots": {3, 1},
	} {
		t.Run(name, func(t *testing.T) {
			story.Of(t, &job.EntityType, id).Given(fourResults()...).When(refutes(slots...)).Refuses(job.ErrInvalid)
		})
	}
	t.Run("one result alone", func(t *testing.T) {
		story.Of(t, &job.EntityType, id).Given(submitted(), replicaFact(0, "x"), &eventv1.ReplicaFailed{Slot: 1, Reason: noEligibleWorker}, &eventv1.RefereeRequested{}).
			Reloaded(actors.Referee{Job: id, Spec: spec()}).
			When(refutes(0)).Refuses(job.ErrInvalid)
	})
	t.Run("a job with an allowance", func(t *testing.T) {
		facts := disputed()
		facts[0].(*eventv1.JobSubmitted).Policy.MaxWrongPerMillion = 1000
		story.Of(t, &job.EntityType, id).Given(facts...).
			Reloaded(actors.Referee{Job: id, Spec: spec()}).
			When(refutes(0)).Refuses(job.ErrInvalid)
	})
	jobWithAllowance(t).When(closingReplica(1, "x", 5)).ThenTypes("ReplicaReturned", "RefereeRequested").When(refutes(0)).Refuses(job.ErrInvalid)
}
