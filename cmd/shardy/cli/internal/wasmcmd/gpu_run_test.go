package wasmcmd

import (
	"bytes"
	"os"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestSpotCheck checks two simulated GPU results: the correct one, and one with a single flipped
// bit per workgroup.
func TestSpotCheck(t *testing.T) {
	soaktest.SkipShort(t)
	text, err := os.ReadFile("../../../../../actors/workload/wgsl/testdata/tiles.wgsl")
	if err != nil {
		t.Fatal(err)
	}
	k, err := wgsl.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	input := bytes.Repeat([]byte{3, 1, 4, 1, 5, 9, 2, 6}, k.Input()/8)
	right, err := runOnCPU(t.Context(), k, input)
	if err != nil {
		t.Fatal(err)
	}
	if groups, agrees, err := spotCheck(t.Context(), k, input, right, 5); err != nil || !agrees || groups < 1 || groups > 5 {
		t.Errorf("correct result: agrees = %v after %d workgroups, err = %v", agrees, groups, err)
	}
	wrong := slices.Clone(right)
	for row := 0; row < 256; row += 16 {
		for column := 0; column < 256; column += 16 {
			wrong[(row*256+column)*4] ^= 1
		}
	}
	if _, agrees, err := spotCheck(t.Context(), k, input, wrong, 1); err != nil || agrees {
		t.Errorf("wrong result: agrees = %v, err = %v", agrees, err)
	}
}
