package job

import (
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/actors/policy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestSharedDataHasBounds(t *testing.T) {
	blob := func(size uint64) *eventv1.BlobRef { return &eventv1.BlobRef{Sha256: make([]byte, 32), Size: size} }
	many := func(n int) (list []*eventv1.BlobRef) {
		for range n {
			list = append(list, blob(1))
		}
		return list
	}
	for _, c := range []struct {
		name   string
		shared []*eventv1.BlobRef
		proof  eventv1.ProofSystem
		good   bool
	}{
		{"none", nil, 0, true},
		{"at the size limit", []*eventv1.BlobRef{blob(MaxSharedBytes - 1), blob(1)}, 0, true},
		{"one byte above the size limit", []*eventv1.BlobRef{blob(MaxSharedBytes), blob(1)}, 0, false},
		{"total size overflows", []*eventv1.BlobRef{blob(1), blob(1<<64 - 1)}, 0, false},
		{"many", many(MaxShared), 0, true},
		{"one blob too many", many(MaxShared + 1), 0, false},
		{"empty content", []*eventv1.BlobRef{blob(0)}, 0, false},
		{"no hash", []*eventv1.BlobRef{{Size: 1}}, 0, false},
		{"nothing", []*eventv1.BlobRef{nil}, 0, false},
		{"combined with a proof", many(1), eventv1.ProofSystem_PROOF_SYSTEM_FREIVALDS_I8, false},
	} {
		spec := &eventv1.JobSpec{Module: make([]byte, 32), Input: blob(1), FuelLimit: 1, Shared: c.shared}
		if c.proof != 0 {
			spec.Proof = &eventv1.ProofSpec{System: c.proof}
		}
		if err := Check(spec, policy.Default().Standard); (err == nil) != c.good || err != nil && !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
