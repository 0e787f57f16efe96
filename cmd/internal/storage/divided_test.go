package storage

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestReclaimCompletesADividedDecision(t *testing.T) {
	ctx, log := t.Context(), newLog(t)
	at := actors.JobAddress(events.DeriveEntityID([]byte("job")))
	entity := job.EntityType.Open(at.ID)
	sum := make([]byte, 32)
	result := func(slot byte) *eventv1.Command {
		return &eventv1.Command{Kind: &eventv1.Command_RecordReplica{RecordReplica: &eventv1.RecordReplica{
			Slot: uint32(slot), Attempt: 1, Worker: bytes.Repeat([]byte{slot}, 32), Group: fmt.Sprint(slot),
			Status: eventv1.ResultStatus_RESULT_STATUS_OK, Output: &eventv1.BlobRef{Sha256: sum},
		}}}
	}
	var want []events.Draft
	var lastDecision int
	for i, cmd := range []*eventv1.Command{
		{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{
			Spec:   &eventv1.JobSpec{Module: sum, Input: &eventv1.BlobRef{Sha256: sum}, FuelLimit: 1000},
			Policy: policy.Default().Standard,
		}}},
		result(0),
		result(1),
	} {
		d, err := entity.Decide(actors.Rules, cmd)
		must(t, err)
		for _, fact := range d.Facts {
			must(t, entity.Evolve(fact))
		}
		origin := events.Origin{ID: events.NewCommandID([]byte{byte(i)}), Command: cmd, Node: "a", Rules: actors.Rules}
		drafts, err := events.Encode(origin, d.Facts)
		must(t, err)
		lastDecision = len(want)
		want = append(want, drafts...)
	}
	_, err := log.Append(ctx, at.Stream(), events.Any, want[:lastDecision]...)
	must(t, err)
	m, err := Move{}.Then(ctx, log, Move{ID: "a", State: Arriving})
	must(t, err)
	_, err = log.Append(ctx, at.Stream(), events.Any, want[lastDecision:len(want)-1]...)
	must(t, err)

	for range 2 { // The command may be interrupted and repeated.
		must(t, m.CheckReclaim(ctx, log))
		must(t, m.CompleteDecision(ctx, log))
	}
	var got []events.Draft
	for r, err := range log.Read(ctx, at.Stream(), events.Span{}) {
		must(t, err)
		got = append(got, r.Draft)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the %d events differ from the %d of the lost log", len(got), len(want))
	}
}
