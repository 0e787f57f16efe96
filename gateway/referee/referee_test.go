package referee

import (
	"fmt"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestRefereeDiagnosesFailure(t *testing.T) {
	k, err := wgsl.Parse(fmt.Appendf(nil, doubled, 2))
	if err != nil {
		t.Fatal(err)
	}
	_, module, _ := k.Twin()
	blobs := memoryStore{}
	r := New(Config{Sandbox: newSandbox(t), Blobs: blobs, CPUPerMinute: constant(time.Minute), Policy: policy.Default})
	spec := &eventv1.JobSpec{Module: blobs.mustPut(module).Sha256, Input: blobs.mustPut(make([]byte, 4*65536)), FuelLimit: 7}
	if got := r.Run(t.Context(), spec, false); got.GetDiagnosis().GetCause() != "fuel limit 7 used up" {
		t.Errorf("got %v", got)
	}
}

func TestDetailDoesNotNameTheProgramsPath(t *testing.T) {
	const cause = "exit status 9, after writing to /secret failed: only /tmp is writable"
	got := newRuling(result{Result: sandbox.Result{Status: sandbox.Trap, Detail: cause}, output: stored.Bytes(nil)}, nil)
	if got.Detail != "exit status 9, after a write failed" || got.Diagnosis.GetCause() != cause {
		t.Errorf("got %v", got)
	}
}
