package referee

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestRefereeSpots checks spot checks of correct and wrong results.
func TestRefereeSpots(t *testing.T) {
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	blobs := memoryStore{}
	r := New(Config{Sandbox: box, Blobs: blobs, CPUPerMinute: constant(time.Minute)})
	k, err := wgsl.Parse(fmt.Appendf(nil, doubled, 2))
	if err != nil {
		t.Fatal(err)
	}
	_, module, _ := k.Twin()
	var input, right, wrong []byte
	for n := range uint32(65536) {
		input = binary.LittleEndian.AppendUint32(input, n)
		right = binary.LittleEndian.AppendUint32(right, 2*n)
		wrong = binary.LittleEndian.AppendUint32(wrong, 2*n+1)
	}
	spec := &eventv1.JobSpec{Module: blobs.mustPut(module).Sha256, Input: blobs.mustPut(input), FuelLimit: k.Cost()}
	for range 2 { // the second call is served from the cache
		if !r.HasSpots(t.Context(), spec) {
			t.Error("HasSpots = false for a divisible kernel")
		}
	}
	other := &eventv1.JobSpec{Module: blobs.mustPut([]byte("\x00asm\x01\x00\x00\x00")).Sha256, Input: spec.Input}
	if r.HasSpots(t.Context(), other) || r.HasSpots(t.Context(), &eventv1.JobSpec{}) {
		t.Error("HasSpots = true for a module that is not a kernel")
	}

	spot := func(output []byte, spec *eventv1.JobSpec) *eventv1.RecordReferee {
		said := actors.Candidate{
			Slots: []uint32{0, 1}, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: k.Cost(), Output: blobs.mustPut(output),
		}
		return r.Spot(t.Context(), spec, said, make([]byte, 32))
	}
	if got := spot(right, spec); got.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT || got.Detail != "16 workgroups of 1024" {
		t.Errorf("correct result: %v", got)
	}
	refuted := eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED
	if got := spot(wrong, spec); got.Outcome != refuted || !slices.Equal(got.RefutedSlots, []uint32{0, 1}) {
		t.Errorf("wrong result: %v", got)
	}
	short := &eventv1.JobSpec{Module: spec.Module, Input: spec.Input, FuelLimit: k.Cost() - 1}
	if got := spot(right, short); got.Outcome != refuted {
		t.Errorf("result of a job with too little fuel: %v", got)
	}
	r.budget.spend(50 * time.Second) // the remainder is reserved for disputes
	if got := spot(right, spec); got.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET {
		t.Errorf("with an exhausted budget: %v", got)
	}
	delete(blobs, [32]byte(spec.Module))
	if got := spot(right, spec); got.Outcome != eventv1.RefereeOutcome_REFEREE_OUTCOME_FAILED {
		t.Errorf("without the module: %v", got)
	}
}
