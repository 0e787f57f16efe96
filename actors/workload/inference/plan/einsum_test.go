package plan_test

import (
	"errors"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	. "github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// Every equation is either refused, or gives a result with at most the axes of both operands.
func FuzzEinsumEquation(f *testing.F) {
	for _, equation := range []string{"bij,jk->bik", "...j,jk", "aii,i...->...", "abc,de", "i...j...,k->", "ijk,kk->é", ",->"} {
		f.Add(equation)
	}
	f.Fuzz(func(t *testing.T, equation string) {
		g := one("Einsum", "x w", map[string]any{"equation": equation}, map[string]Tensor{"w": Floats([]int{3, 1}, 1, 2, 3)}, 2, 3, 3)
		m, err := onnx.Read(g.Bytes())
		if err != nil {
			return // The equation is not valid text.
		}
		p, err := plan.Make(m, nil)
		if _, refused := errors.AsType[*plan.Error](err); !refused && (err != nil || len(p.Outputs[0].Dims) > 5 || 54%p.Outputs[0].Count() != 0) {
			t.Errorf("%q: got the plan %+v, error %v", equation, p, err)
		}
	})
}
