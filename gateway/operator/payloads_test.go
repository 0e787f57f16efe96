package operator_test

import (
	"crypto/sha256"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func TestPayloadsThatNoWorkHoldsCountAndAreDeleted(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice, ctx := w.Module(t), dial(w, "alice"), t.Context()
	named := func(id, payload string) *operatorv1.SubmittedJob {
		j := newJob(module, payload)
		j.Spec.RequestId = id
		return submitOne(t, alice, j)
	}
	open := pipelineOfTexts(module, "open", "first")
	open.Spec.MoreChunks = true
	p, err := alice.SubmitPipeline(ctx, open)
	if err != nil {
		t.Fatal(err)
	}
	gone := map[string]bool{}
	for payload, send := range map[string]func(payload string) (asExpected bool){
		"a conflicting job": func(payload string) bool {
			return named("taken", "first").Code == 0 && named("taken", payload).Code != 0
		},
		"the repetition of a deleted job": func(payload string) bool {
			target := &operatorv1.DeleteContentRequest_Job{Job: named("deleted", payload).Id}
			deleteNow(t, w, "alice", &deleteRequest{Target: target, Cancel: true})
			return named("deleted", payload).Code != 0
		},
		"a conflicting pipeline": func(payload string) bool {
			_, err := alice.SubmitPipeline(ctx, pipelineOfTexts(module, "open", payload))
			return err != nil
		},
		"chunks after a gap": func(payload string) bool {
			input := op.NewPipelineInputServiceClient(operatortest.Client("alice"), w.URL)
			_, err := input.AddChunks(ctx, &operatorv1.AddChunksRequest{Id: p.Id, First: 7, Inputs: inputs(payload)})
			return err != nil
		},
	} {
		if !send(payload) {
			t.Fatalf("%s has an unexpected outcome", payload)
		}
		held, err := w.Deleter.Holdings().Holds(ctx, "alice", [][32]byte{sha256.Sum256([]byte(payload))})
		if err != nil || !held[0] {
			t.Errorf("the payload of %s does not count towards the quota: %v", payload, err)
		}
		gone[payload] = false
	}
	deleteNow(t, w, "alice", &deleteRequest{Target: &operatorv1.DeleteContentRequest_Tenant{Tenant: "alice"}, Cancel: true})
	wantStored(t, w, gone)
}

func TestInvalidRequestsStoreNoPayload(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	module, alice := w.Module(t), dial(w, "alice")
	for _, payload := range []string{"job", "shared"} {
		j := newJob(module, payload)
		j.Spec.Shared = []*eventv1.BlobRef{refOf("shared")}
		if got := submitOne(t, alice, j); (got.Code == 0) != (payload == "shared") {
			t.Errorf("the payload %q gives %v", payload, got)
		}
	}
	req := pipelineOfTexts(module, "", "chunk")
	req.Spec.Stages[0].Template = nil
	if _, err := alice.SubmitPipeline(t.Context(), req); err == nil {
		t.Error("the pipeline was accepted")
	}
	for payload, want := range map[string]bool{"job": false, "shared": true, "chunk": false} {
		if stored, err := w.Blobs.Has(t.Context(), sha256.Sum256([]byte(payload))); stored != want || err != nil {
			t.Errorf("%q: stored %t, want %t: %v", payload, stored, want, err)
		}
	}
}
