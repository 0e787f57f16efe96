package inference

import (
	"bytes"
	"runtime"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

// Each network derives a square from constants of one side's length, and returns its last row's element x.
func TestHugeConstantsAreLeftToWorkers(t *testing.T) {
	soaktest.SkipShort(t)
	const side, column = 2100, 7
	var r Runner
	defer r.Close()
	type nodes = infertest.Nodes
	repeated := node("Expand", "row shape", "rows")
	for name, c := range map[string]struct {
		nodes nodes
		want  float32
	}{
		"comparison": {nodes{node("Less", "row column", "square")}, 1},
		"sum":        {nodes{node("Add", "row column", "square")}, side - 1 + column},
		"cast":       {nodes{node("Expand", "row shape", "square")}, column},
		"negation":   {nodes{repeated, node("Neg", "rows", "square")}, -column},
		"triangle":   {nodes{repeated, node("Trilu", "rows", "square", "upper", 0)}, column},
		"join":       {nodes{repeated, node("Concat", "row rows", "square", "axis", 0)}, column},
		"sample":     {nodes{repeated, node("Add", "rows x", "square")}, 2 * column},
		"tile":       {nodes{node("Tile", "pair repeats", "square")}, 5},
		"choice":     {nodes{node("Less", "zero column", "late"), node("Where", "late row one", "square")}, column},
		"fill":       {nodes{node("ConstantOfShape", "shape", "zeros"), node("Sqrt", "zeros", "square")}, 0},
		"lookup": {nodes{
			node("Concat", "row row", "table", "axis", 0), node("Min", "range one", "at"), node("Gather", "table at", "square"),
		}, column},
	} {
		g := onnxtest.Graph{
			Inputs: infertest.Ports{int64Port("x", 1)}, Outputs: infertest.Ports{onnxtest.In("y")},
			Nodes: nodes{
				node("Range", "zero side one", "range"), node("Reshape", "range wide", "row"), node("Transpose", "row", "column"),
			},
			Weights: infertest.Weights{
				"zero": intScalar(0), "one": intScalar(1), "side": intScalar(side), "last": intScalar(-1),
				"wide": onnxtest.Ints(1, side), "shape": onnxtest.Ints(side, side), "repeats": onnxtest.Ints(side/2, side/2),
				"pair": {Dims: []int{2, 2}, Ints: []int64{2, 3, 4, 5}},
			},
		}
		g.Nodes = append(g.Nodes, c.nodes...)
		g.Nodes = append(g.Nodes, node("Cast", "square", "floats", "to", int(onnx.Float32)),
			node("Gather", "floats last", "line"), node("Gather", "line x", "y"))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		plans := split(t, g, plan.Options{Evaluate: r.Evaluate}, 1)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > side*side {
			t.Errorf("%s: planning allocated %d MiB", name, allocated>>20)
		}
		if got := runStages(t, &r, plans, encodeIndices(column)); !bytes.Equal(got, littleEndian(c.want)) {
			t.Errorf("%s: got %x, want %v", name, got, c.want)
		}
	}
}
