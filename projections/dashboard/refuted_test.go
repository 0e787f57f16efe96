package dashboard

import (
	"testing"

	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// The descriptions distinguish a partial recomputation by the referee from a full one, and name the
// contradicted slots even without a verdict.
func TestPartialRefereeCheckDescriptions(t *testing.T) {
	t.Parallel()
	fact := &eventv1.RefereeDecided{
		Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED, RefutedSlots: []uint32{1, 4}, Detail: "1 workgroup of 1024",
	}
	verified := &readmodel.Job{JobRow: readmodel.JobRow{State: operatorv1.JobState_JOB_STATE_VERIFIED}, Referee: fact, Verdict: &eventv1.TaskVerified{
		Basis: eventv1.VerdictBasis_VERDICT_BASIS_REFEREE, Agreeing: []uint32{0, 2}, Contradicted: []uint32{1, 4},
	}}
	dead := &readmodel.Job{
		JobRow:     readmodel.JobRow{State: operatorv1.JobState_JOB_STATE_DEAD_LETTERED, Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM},
		DeadLetter: &eventv1.JobDeadLettered{Contradicted: []uint32{1}},
	}
	ofVerified, _ := verdictSummary(verified, true)
	ofDead, _ := verdictSummary(dead, true)
	right := &eventv1.RefereeDecided{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT, Detail: "8 workgroups of 1024"}
	for got, want := range map[string]string{
		describeFact(right).String(): "the referee ran part of the chunk (8 workgroups of 1024) and found that part correct",
		describeFact(fact).String():  "the referee ran part of the chunk (1 workgroup of 1024) and found wrong results in slots 1 and 4",
		ofVerified.String():          "Verified by the referee, which computed a part of the chunk itself: 2 agree, 2 contradicted. Contradicted: slots 1 and 4.",
		ofDead.String():              "No verdict: no quorum. Contradicted: slot 1.",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
