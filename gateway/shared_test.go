package gateway_test

import (
	"context"
	"crypto/sha256"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// concatRunner returns the shared data followed by the input.
type concatRunner struct{ reverseRunner }

func (j *concatRunner) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Shared == nil { // This is a benchmark challenge.
		return j.reverseRunner.Run(ctx, t)
	}
	var all []byte
	for part, err := range t.Shared.Load(ctx) {
		if err != nil {
			return agent.Result{}, err
		}
		all = append(all, part...)
	}
	return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 100, Output: append(all, t.Input...)}, nil
}

// A worker fetches shared data with its ticket, and its attestation covers that data.
func TestSharedDataReachesTheWorker(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	key, _, _ := startAgent(t, r, func(c *agent.Config) { c.Runner = &concatRunner{} })
	if w := r.host.waitReady(t, key); !w.SharedData {
		t.Fatal("the worker does not advertise support for shared data")
	}
	spec := r.spec(t, []byte("chunk"))
	for _, text := range []string{"first, ", "second, "} {
		ref, err := r.blobs.Put(t.Context(), []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		spec.Shared = append(spec.Shared, ref)
	}
	r.host.submit("job", spec)
	r.host.dispatch(t, "job", 0, key)
	slot := actors.SlotAddress("job", 0)
	got := factOf[*eventv1.ResultReturned](t, r.host, slot, nil)
	want := sha256.Sum256([]byte("first, second, chunk"))
	if [32]byte(got.Output.Sha256) != want {
		t.Fatalf("returned %v", got)
	}
	statement := proof.Statement{
		Job: "job", Token: factOf[*eventv1.AssignmentDispatched](t, r.host, slot, nil).Token, Module: sha256.Sum256(r.module),
		Input:  proof.Bound(sha256.Sum256([]byte("chunk")), sha256.Sum256([]byte("first, ")), sha256.Sum256([]byte("second, "))),
		Status: got.Status, Fuel: got.Fuel, Output: want,
	}
	if !statement.Verify(key, got.Attestation) {
		t.Error("the recorded attestation does not cover the shared data")
	}
	if sum := [32]byte(spec.Shared[0].Sha256); r.gw.Honours(sum, "") || r.gw.Honours(sum, "0123456789abcdef0123") {
		t.Error("a ticket that was never issued is accepted")
	}
}
