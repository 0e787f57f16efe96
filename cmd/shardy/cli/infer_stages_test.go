package cli

import (
	"fmt"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

// TestInferInStages checks that a network that is split into the stages of one pipeline gives the
// same output as in a single stage.
func TestInferInStages(t *testing.T) {
	soaktest.SkipShort(t)
	s := newScript(t)
	s.step([]string{"workers", "compute"})
	s.write("deep.onnx", infertest.DeepNetwork().Bytes())
	s.write("x.npy", infertest.FloatArray(infertest.Sequence(120), 40))
	s.expect(t, 0, "stages:      3, with", "infer", "deep.onnx", "--stages", "3")
	s.expect(t, 2, "want 1 to 16", "infer", "deep.onnx", "--stages", "17")
	s.expect(t, 2, "want 16 to 2048 MiB", "infer", "deep.onnx", "--memory", "4096")
	var want string
	for _, n := range []int{1, 3} {
		s.expect(t, 0, fmt.Sprintf("stage %d/%d", n, n), "infer", "deep.onnx", "--input", "x.npy", "--stages", fmt.Sprint(n), "--timeout", "15m")
		if n == 1 {
			want = s.out
		} else if s.out != want || want == "" {
			t.Errorf("with %d stages, got\n%s, want\n%s", n, s.out, want)
		}
	}
}
