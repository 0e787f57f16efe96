package plan_test

import (
	"bytes"
	"errors"
	"runtime"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	. "github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

func read(t testing.TB, g Graph) *onnx.Model {
	t.Helper()
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// one returns a network with a single node from x to y.
func one(op, in string, attributes map[string]any, weights map[string]Tensor, dims ...any) Graph {
	return Graph{Inputs: []Port{In("x", dims...)}, Outputs: []Port{In("y")}, Weights: weights, Nodes: []Node{{Op: op, In: in, Out: "y", Attributes: attributes}}}
}

// An unsupported or invalid construct is rejected with an error that names it and its node.
func TestRefusals(t *testing.T) {
	kernel := map[string]Tensor{"w": Floats([]int{1, 2, 1, 1}, 1, 2)}
	for _, c := range []struct {
		name  string
		graph Graph
		sizes map[string][]int
		want  string
	}{
		{"operator", one("Det", "x", nil, nil, 1, 2), nil, `node "the y" (Det): this operator is not supported`},
		{"attribute", one("Relu", "x", map[string]any{"slope": 1}, nil, 1, 2), nil, `node "the y" (Relu): attribute slope is not supported`},
		{"attribute type", one("Conv", "x w", map[string]any{"group": "two"}, kernel, 1, 2, 3, 3), nil, "attribute group has the wrong type"},
		{"channels", one("Conv", "x w", nil, kernel, 1, 3, 3, 3), nil, "do not match an input of 3 channels"},
		{"shapes", one("Add", "x w", nil, map[string]Tensor{"w": Floats([]int{3}, 1, 2, 3)}, 1, 2), nil, "shapes [1 2] and [3] are incompatible"},
		{"missing value", one("Add", "x z", nil, nil, 1, 2), nil, `no node produces the input "z"`},
		{"training", one("BatchNormalization", "x p p p p", map[string]any{"training_mode": 1}, map[string]Tensor{"p": Floats([]int{1}, 1)}, 1, 1), nil, "in training mode: export the network for inference"},
		{"symbolic size", one("Relu", "x", nil, nil, "batch", 3, "height", "width"), nil, `input "x": its shape batchx3xheightxwidth is not fixed: set one, as in --size x=1x3x224x224`},
		{"wrong size", one("Relu", "x", nil, nil, 1, 3), map[string][]int{"x": {1, 4}}, "the size [1 4] does not match its shape 1x3"},
		{"no such input", one("Relu", "x", nil, nil, 1, 3), map[string][]int{"z": {1, 4}}, `the network has no input "z"; its inputs are x`},
		{"external weights", one("Add", "x w", nil, map[string]Tensor{"w": {Dims: []int{1}, File: "w.bin"}}, 1, 2), nil, "w.bin is missing"},
		{"too large", one("Expand", "x w", nil, map[string]Tensor{"w": Ints(1<<20, 1<<20, 1)}, 1, 1), nil, "too large"},
	} {
		_, err := plan.Make(read(t, c.graph), c.sizes)
		if _, typed := errors.AsType[*plan.Error](err); !typed || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// Scaling, shifting and clipping are fused into the preceding convolution, and views need no steps.
func TestStepsAreFused(t *testing.T) {
	g := one("Conv", "x w", map[string]any{"pads": []int{1, 1, 1, 1}}, map[string]Tensor{
		"w": Floats([]int{2, 1, 3, 3}, make([]float32, 18)...), "p": Floats([]int{2}, 1, 2), "shape": Ints(1, -1),
	}, 1, 1, 4, 4)
	g.Nodes[0].Out = "a"
	g.Nodes = append(g.Nodes, Node{Op: "BatchNormalization", In: "a p p p p", Out: "b"}, Node{Op: "Relu", In: "b", Out: "c"},
		Node{Op: "GlobalAveragePool", In: "c", Out: "d"}, Node{Op: "Reshape", In: "d shape", Out: "y"})
	p, err := plan.Make(read(t, g), nil)
	if err != nil {
		t.Fatal(err)
	}
	if p.Steps != 2 || p.Operations != 2*2*16*9 {
		t.Errorf("got %d steps and %d operations, want 2 and 576", p.Steps, p.Operations)
	}
	again, err := plan.Make(read(t, g), map[string][]int{"x": {1, 1, 4, 4}})
	if err != nil || !bytes.Equal(p.Bytes, again.Bytes) {
		t.Errorf("planning the same network twice gave different plans (error: %v)", err)
	}
}

// Weights are most of a network. They are written into the plan, and must not be copied beyond that.
func TestWeightsAreNotCopied(t *testing.T) {
	const n = 1024
	m := read(t, one("MatMul", "x w", nil, map[string]Tensor{"w": Floats([]int{n, n}, make([]float32, n*n)...)}, 1, n))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	network, err := plan.Prepare(m, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := network.Stages(1); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	if times := float64(after.TotalAlloc-before.TotalAlloc) / (4 * n * n); times > 1.2 {
		t.Errorf("planning allocated %.1f times the size of the weights, want at most 1.2", times)
	}
}

// A weight that would take gigabytes to decode is refused before that.
func TestDecodingIsLimited(t *testing.T) {
	const n = 1<<29 + 1
	weights := map[string]Tensor{"w": {Dims: []int{n}, Type: int64(onnx.Int8), File: "w.bin"}}
	m := read(t, one("Abs", "w", nil, weights, 1))
	if err := m.Graph.Weights["w"].Attach("w", make([]byte, n)); err != nil {
		t.Fatal(err)
	}
	if _, err := plan.Make(m, nil); err == nil || !strings.Contains(err.Error(), "fold the network's constants") {
		t.Errorf("got %v, want a refusal with advice", err)
	}
}
