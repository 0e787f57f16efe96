package inference

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

func int64Port(name string, dims ...any) onnxtest.Port {
	return onnxtest.Port{Name: name, Type: int64(onnx.Int64), Dims: dims}
}

// littleEndian concatenates the encodings of numbers and slices of numbers.
func littleEndian(values ...any) (data []byte) {
	for _, v := range values {
		data, _ = binary.Append(data, binary.LittleEndian, v)
	}
	return data
}

func planStages(t *testing.T, r *Runner, g onnxtest.Graph, stages int) ([]*plan.Plan, error) {
	t.Helper()
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	n, err := plan.Options{Evaluate: r.Evaluate}.Prepare(m)
	if err != nil {
		return nil, err
	}
	return n.Stages(stages)
}

func castTo(kind onnx.Type) infertest.Attributes { return infertest.Attributes{"to": int(kind)} }

// lookUpIfPositive returns element i of a table if i is positive, and otherwise the whole table.
var lookUpIfPositive = onnxtest.Graph{
	Inputs: infertest.Ports{int64Port("i", 1)}, Outputs: infertest.Ports{onnxtest.In("y")},
	Nodes: infertest.Nodes{
		{Op: "Greater", In: "i zero", Out: "positive"},
		{Op: "If", In: "positive", Out: "y", Attributes: infertest.Attributes{
			"then_branch": onnxtest.Graph{Outputs: infertest.Ports{onnxtest.In("a")}, Nodes: infertest.Nodes{{Op: "Gather", In: "table i", Out: "a"}}},
			"else_branch": onnxtest.Graph{Outputs: infertest.Ports{onnxtest.In("b")}, Nodes: infertest.Nodes{{Op: "Identity", In: "table", Out: "b"}}},
		}},
	},
	Weights: infertest.Weights{"zero": onnxtest.Ints(0), "table": onnxtest.Floats([]int{3}, 10, 20, 30)},
}

func TestResults(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	for name, c := range map[string]struct {
		onnxtest.Graph
		stages   int
		in, want []byte
	}{
		"the branch that is not taken cannot fail": {
			lookUpIfPositive, 1, littleEndian([]int64{2, -99}),
			littleEndian([]uint32{1, 1}, float32(30), []uint32{1, 3}, []float32{10, 20, 30}),
		},
		"int64 passes between stages exactly": {onnxtest.Graph{
			Inputs: infertest.Ports{int64Port("x", 1, 2)}, Outputs: infertest.Ports{int64Port("y")},
			Nodes:   infertest.Nodes{{Op: "Add", In: "x one", Out: "a"}, {Op: "Concat", In: "a x", Out: "b", Attributes: infertest.Attributes{"axis": 0}}, {Op: "Transpose", In: "b", Out: "y"}},
			Weights: infertest.Weights{"one": onnxtest.Ints(1)},
		}, 3, littleEndian([]int64{1 << 60, -5}), littleEndian([]int64{1<<60 + 1, 1 << 60, -4, -5})},
		"any operator may compute a shape": {onnxtest.Graph{
			Inputs: infertest.Ports{onnxtest.In("x", 1, 4)}, Outputs: infertest.Ports{onnxtest.In("y")},
			Nodes: infertest.Nodes{
				{Op: "Shape", In: "x", Out: "shape"},
				{Op: "Cast", In: "shape", Out: "sizes", Attributes: castTo(onnx.Float32)},
				{Op: "ReduceMax", In: "sizes", Out: "largest"},
				{Op: "Pow", In: "largest half", Out: "root"},
				{Op: "Cast", In: "root", Out: "side", Attributes: castTo(onnx.Int64)},
				{Op: "Concat", In: "side side", Out: "square", Attributes: infertest.Attributes{"axis": 0}},
				{Op: "Reshape", In: "x square", Out: "matrix"},
				{Op: "Transpose", In: "matrix", Out: "y"},
			},
			Weights: infertest.Weights{"half": onnxtest.Floats(nil, 0.5)},
		}, 1, littleEndian([]float32{1, 2, 3, 4}), littleEndian([]float32{1, 3, 2, 4})},
		"an index from ArgMax is an exact integer": {onnxtest.Graph{
			Inputs: infertest.Ports{onnxtest.In("x", 3)}, Outputs: infertest.Ports{int64Port("y")},
			Nodes:   infertest.Nodes{{Op: "ArgMax", In: "x", Out: "i"}, {Op: "Add", In: "i day", Out: "y"}},
			Weights: infertest.Weights{"day": onnxtest.Ints(20250100)},
		}, 1, littleEndian([]float32{1, 5, 2}), littleEndian(int64(20250101))},
	} {
		plans, err := planStages(t, &r, c.Graph, c.stages)
		data := c.in
		for _, p := range plans {
			if err == nil {
				data, err = r.Run(t.Context(), p, data)
			}
		}
		if err != nil || !bytes.Equal(data, c.want) {
			t.Errorf("%s: got %x, error %v; want %x", name, data, err, c.want)
		}
	}
}

func TestFailureNamesSampleAndNode(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	plans, err := planStages(t, &r, lookUpIfPositive, 1)
	if err != nil {
		t.Fatal(err)
	}
	_, err = r.Run(t.Context(), plans[0], littleEndian([]int64{1, 2, 30522, 1}))
	f, ok := errors.AsType[*SampleError](err)
	if !ok || f.Sample != 2 || f.Message != "index 30522 is out of range for an axis of size 3" || !strings.Contains(plans[0].Nodes[f.Node], "Gather") {
		t.Errorf("got %+v, error %v", f, err)
	}
}

// A stage cannot begin inside a branch, because the step that skips it would be in another stage.
func TestBranchStaysInOneStage(t *testing.T) {
	t.Parallel()
	_, err := planStages(t, new(Runner), lookUpIfPositive, 5)
	if err == nil || !strings.Contains(err.Error(), "must stay in one stage") {
		t.Errorf("got error %v", err)
	}
}

// Programs that call plan.Make send and receive every number as float32.
func TestMakeKeepsFloat32Ports(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m, err := onnx.Read(onnxtest.Graph{
		Inputs: infertest.Ports{int64Port("x", 2)}, Outputs: infertest.Ports{int64Port("y")},
		Nodes: infertest.Nodes{{Op: "Div", In: "x two", Out: "y"}}, Weights: infertest.Weights{"two": onnxtest.Ints(2)},
	}.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	p, err := plan.Make(m, nil)
	if err != nil {
		t.Fatal(err)
	}
	var r Runner
	defer r.Close()
	if got, err := r.Run(t.Context(), p, littleEndian([]float32{7, -9})); err != nil || !bytes.Equal(got, littleEndian([]float32{3, -4})) {
		t.Errorf("got %v, error %v", infertest.DecodeFloats(got), err)
	}
}
