package proof

import (
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Bound must differ for each list of shared data, including its order, and must return the input's
// hash if the list is empty.
func TestBoundCoversAllSharedData(t *testing.T) {
	a, b, input := [32]byte{1}, [32]byte{2}, [32]byte{3}
	if Bound(input) != input {
		t.Error("Bound without shared data differs from the input's hash")
	}
	seen := map[[32]byte]bool{input: true}
	for _, shared := range [][][32]byte{{a}, {b}, {a, b}, {b, a}, {a, a}, {a, b, input}} {
		sum := Bound(input, shared...)
		if seen[sum] {
			t.Errorf("Bound with shared data %x collides with another case", shared)
		}
		seen[sum] = true
	}
}

func TestInputOf(t *testing.T) {
	a, input := [32]byte{1}, [32]byte{3}
	spec := &eventv1.JobSpec{Input: &eventv1.BlobRef{Sha256: input[:]}}
	if got, ok := InputOf(spec); !ok || got != input {
		t.Errorf("%x, %v", got, ok)
	}
	spec.Shared = make([]*eventv1.BlobRef, 1, 4)
	spec.Shared[0] = &eventv1.BlobRef{Sha256: a[:]}
	if got, ok := InputOf(spec); !ok || got != Bound(input, a) || spec.Shared[:2][1] != nil {
		t.Errorf("%x, %v, or the job was changed", got, ok)
	}
	spec.Shared[0].Sha256 = a[:31]
	for _, bad := range []*eventv1.JobSpec{nil, {}, spec} {
		if _, ok := InputOf(bad); ok {
			t.Errorf("InputOf accepted %v", bad)
		}
	}
}
