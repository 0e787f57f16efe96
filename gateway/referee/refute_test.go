package referee

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestMain lets the test binary act as the sandbox's child process.
func TestMain(m *testing.M) {
	sandbox.ServeChild()
	os.Exit(m.Run())
}

// memoryStore is an in-memory blob store.
type memoryStore map[[32]byte][]byte

func (s memoryStore) Get(_ context.Context, sum [32]byte) ([]byte, error) {
	if data, ok := s[sum]; ok {
		return data, nil
	}
	return nil, events.ErrNotFound
}

func (s memoryStore) Put(_ context.Context, data []byte) (*eventv1.BlobRef, error) {
	sum := sha256.Sum256(data)
	s[sum] = data
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}, nil
}

func (s memoryStore) mustPut(data []byte) *eventv1.BlobRef {
	ref, _ := s.Put(context.Background(), data)
	return ref
}

// doubled is a kernel that doubles its input after %d loop iterations that only consume fuel.
const doubled = `//! dispatch main 1024 1 1
@group(0) @binding(0) var<storage, read> a: array<u32, 65536>;
@group(0) @binding(1) var<storage, read_write> b: array<u32, 65536>;
@compute @workgroup_size(64)
fn main(@builtin(global_invocation_id) id: vec3<u32>) {
  var x = 0u;
  for (var i = 0; i < %d; i++) { x ^= a[id.x]; }
  b[id.x] = 2 * a[id.x] + x;
}`

// TestRefereeRefutes checks that only one of 1,024 workgroups is computed when a full run would be
// expensive.
func TestRefereeRefutes(t *testing.T) {
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	blobs := memoryStore{}
	r := New(Config{Sandbox: box, Blobs: blobs, CPUPerMinute: constant(time.Minute)})
	job := func(turns int) (*eventv1.JobSpec, []actors.Candidate) {
		k, err := wgsl.Parse(fmt.Appendf(nil, doubled, turns))
		if err != nil {
			t.Fatal(err)
		}
		_, module, _ := k.Twin()
		var input, right []byte
		for n := range uint32(65536) {
			input = binary.LittleEndian.AppendUint32(input, n*n)
			right = binary.LittleEndian.AppendUint32(right, 2*n*n)
		}
		lie := slices.Clone(right)
		lie[4*777]++
		candidate := func(output []byte, slots ...uint32) actors.Candidate {
			return actors.Candidate{Slots: slots, Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: k.Cost(), Output: blobs.mustPut(output)}
		}
		return &eventv1.JobSpec{Module: blobs.mustPut(module).Sha256, Input: blobs.mustPut(input), FuelLimit: k.Cost()},
			[]actors.Candidate{candidate(lie, 0, 2), candidate(right, 1, 3)}
	}
	spec, candidates := job(20_000)
	for range 2 { // the second run finds the partial module already loaded
		got := r.Refute(t.Context(), spec, candidates)
		if got.GetOutcome() != eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED || !slices.Equal(got.GetRefutedSlots(), []uint32{0, 2}) ||
			got.GetDetail() != "1 workgroup of 1024" {
			t.Errorf("got %v", got)
		}
	}
	if r.budget.used == 0 {
		t.Error("no CPU time was charged to the budget")
	}

	cheap, same := job(2)
	if got := r.Refute(t.Context(), cheap, same); got != nil {
		t.Errorf("for a cheap kernel, got %v, want nil", got)
	}
	for name, missing := range map[string][]byte{"module": spec.Module, "input": spec.Input.Sha256, "result": candidates[0].Output.Sha256} {
		data := blobs[[32]byte(missing)]
		delete(blobs, [32]byte(missing))
		if got := r.Refute(t.Context(), spec, candidates); got != nil {
			t.Errorf("without the %s: %v", name, got)
		}
		blobs[[32]byte(missing)] = data
	}
	r.budget = newCPUBudget(constant(0))
	if r.budget.spend(1); r.Refute(t.Context(), spec, candidates).GetOutcome() != eventv1.RefereeOutcome_REFEREE_OUTCOME_NO_BUDGET {
		t.Error("Refute ran although the budget is exhausted")
	}
}
