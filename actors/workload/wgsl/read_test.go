package wgsl

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestOf checks that Of recovers a kernel from its twin and rejects a modified twin.
func TestOf(t *testing.T) {
	t.Parallel()
	d := rand.New(rand.NewPCG(1, 2))
	for seed := range soaktest.Size[uint64](1, 4, 20) {
		for _, sample := range []func(uint64) (*Kernel, []byte){Sample, SampleShared} {
			k, _ := sample(seed)
			_, module, _ := k.Twin()
			if found := Of(module); found == nil || found.Cost() != k.Cost() || found.Plan().Shader != k.Plan().Shader {
				t.Errorf("seed %d: found %v", seed, found)
			}
			// mutate only the code: changing a comment in the embedded source gives another valid
			// twin
			code := bytes.Index(module, []byte(Section))
			for range 20 {
				changed := bytes.Clone(module)
				changed[d.IntN(code)] ^= byte(1 + d.IntN(255))
				if Of(changed) != nil {
					t.Errorf("seed %d: Of accepted a modified module", seed)
				}
			}
		}
	}
	k, _ := Sample(1)
	if plain, _, _ := k.Twin(); Of(plain) != nil || Of(nil) != nil || PlanIn([]byte("\x00asm\x01\x00\x00\x00\x00")) != nil {
		t.Error("Of or PlanIn accepted a module that is not a twin")
	}
}
