package operator_test

import (
	"context"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestVerdictIsSuspectUntilTheRefereeConfirmsIt(t *testing.T) {
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) {
		d.Caught = func(context.Context, events.Position, bool) ([][]byte, events.Position, error) {
			return [][]byte{operatortest.Key(0), operatortest.Key(2)}, 0, nil
		}
	})
	at := actors.JobAddress(events.DeriveEntityID([]byte("suspect")))
	explainAfter := func(command byte, facts ...events.Fact) string {
		drafts, err := events.Encode(events.Origin{ID: events.CommandID{1, command}}, facts)
		if err == nil {
			_, err = w.Log.Append(t.Context(), at.Stream(), events.Any, drafts...)
		}
		if err != nil {
			t.Fatal(err)
		}
		res, err := dial(w, "alice").ExplainJob(t.Context(), &operatorv1.ExplainJobRequest{Id: at.ID})
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(res.Lines, "\n")
	}
	facts := []events.Fact{&eventv1.JobSubmitted{Spec: &eventv1.JobSpec{Tenant: "alice"}, Policy: &eventv1.JobPolicy{}, Slots: 3}}
	for slot := range 3 {
		facts = append(facts, &eventv1.ReplicaReturned{Slot: uint32(slot), Worker: operatortest.Key(slot)})
	}
	facts = append(facts, &eventv1.TaskVerified{
		Basis: eventv1.VerdictBasis_VERDICT_BASIS_QUORUM, Checksum: make([]byte, 32), Agreeing: []uint32{0, 1}, Contradicted: []uint32{2},
	})
	wantText(t, explainAfter(1, facts...), "unchecked result of 1 worker", "submit the job again")
	confirmed := &eventv1.RefereeDecided{Again: true, Confirms: true, Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED}
	if text := explainAfter(2, &eventv1.RefereeRequested{Again: true}, confirmed); strings.Contains(text, "unchecked") {
		t.Errorf("a confirmed verdict has a warning: %s", text)
	}
}
