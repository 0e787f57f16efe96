package onnx_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

type (
	nodes      = []onnxtest.Node
	attributes = map[string]any
)

func ports(names string) (all []onnxtest.Port) {
	for name := range strings.FieldsSeq(names) {
		all = append(all, onnxtest.In(name, 1))
	}
	return all
}

func read(t *testing.T, g onnxtest.Graph) *onnx.Model {
	t.Helper()
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// listing returns the nodes of g as text, with subgraphs in braces.
func listing(g *onnx.Graph) string {
	var lines []string
	for _, n := range g.Nodes {
		var line strings.Builder
		fmt.Fprintf(&line, "%s=%s(%s)", strings.Join(n.Outputs, ","), n.Op, strings.Join(n.Inputs, ","))
		for _, sub := range n.Subgraphs() {
			line.WriteString("{" + listing(sub) + "}")
		}
		lines = append(lines, line.String())
	}
	return strings.Join(lines, " ")
}

var unsorted = onnxtest.Graph{
	Inputs: ports("x"), Outputs: ports("y z"),
	Nodes: nodes{
		{Op: "Mul", In: "x w", Out: "z"},
		{Op: "If", In: "x", Out: "y", Attributes: attributes{"then_branch": onnxtest.Graph{
			Outputs: ports("t"), Nodes: nodes{{Op: "Neg", In: "s", Out: "t"}, {Op: "Abs", In: "b", Out: "s"}},
		}}},
		{Op: "Exp", In: "a", Out: "b"},
		{Op: "Relu", In: "x", Out: "a"},
	},
	Weights: map[string]onnxtest.Tensor{"w": onnxtest.Floats(nil, 2)},
}

func TestNodesAreSorted(t *testing.T) {
	if got, want := listing(read(t, unsorted).Graph), "z=Mul(x,w) a=Relu(x) b=Exp(a) y=If(x){s=Abs(b) t=Neg(s)}"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestWithOutputs(t *testing.T) {
	g := read(t, unsorted).Graph
	if y := g.WithOutputs(g.Outputs[:1]); listing(y) != "a=Relu(x) b=Exp(a) y=If(x){s=Abs(b) t=Neg(s)}" || len(y.Weights) != 0 {
		t.Errorf("y: %s, with %d weights", listing(y), len(y.Weights))
	}
	if z := g.WithOutputs(g.Outputs[1:]); listing(z) != "z=Mul(x,w)" || len(z.Weights) != 1 {
		t.Errorf("z: %s, with %d weights", listing(z), len(z.Weights))
	}
}

var withFunctions = onnxtest.Graph{
	Inputs: ports("x"), Outputs: ports("y"),
	Nodes: nodes{
		{Op: "local:Outer", In: "x", Out: "t", Attributes: attributes{"slope": float32(3)}},
		{Op: "local:Inner", In: "t", Out: "y same"},
	},
	Functions: []onnxtest.Function{
		{Op: "local:Outer", In: "a", Out: "b", Nodes: nodes{
			{Op: "local:Inner", In: "a a", Out: "b", Attributes: attributes{"k": onnxtest.Reference("slope")}},
		}},
		{Op: "local:Inner", In: "p top", Out: "q p", Defaults: attributes{"k": float32(7)}, Nodes: nodes{
			{Op: "Selu", In: "p", Out: "t", Attributes: attributes{"alpha": onnxtest.Reference("k"), "gamma": onnxtest.Reference("absent")}},
			{Op: "If", In: "p", Out: "q", Attributes: attributes{"then_branch": onnxtest.Graph{
				Outputs: ports("r"), Nodes: nodes{{Op: "Clip", In: "t top", Out: "r"}},
			}}},
		}},
	},
}

func TestFunctionsAreInlined(t *testing.T) {
	g := read(t, withFunctions).Graph
	want := "the t/the b/t#1=Selu(x) t=If(x){the t/the b/r#2=Clip(the t/the b/t#1,x)} " +
		"the y/t#3=Selu(t) y=If(t){the y/r#4=Clip(the y/t#3,)} same=Identity(t)"
	if got := listing(g); got != want {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
	for i, alpha := range map[int]float32{0: 3, 2: 7} {
		if a := g.Nodes[i].Attributes; len(a) != 1 || a["alpha"].Float != alpha {
			t.Errorf("node %d has the attributes %v, want only alpha = %v", i, a, alpha)
		}
	}
}

func TestInvalidGraphs(t *testing.T) {
	call := nodes{{Op: "local:F0", In: "x", Out: "y"}}
	var doubling []onnxtest.Function
	for i := range 40 {
		next := fmt.Sprint("local:F", i+1)
		doubling = append(doubling, onnxtest.Function{Op: fmt.Sprint("local:F", i), In: "x", Out: "y", Nodes: nodes{{Op: next, In: "x", Out: "t"}, {Op: next, In: "t", Out: "y"}}})
	}
	for want, g := range map[string]onnxtest.Graph{
		`cycle: node "the a" (Neg) reads "y"`: {Nodes: nodes{{Op: "Abs", In: "a", Out: "y"}, {Op: "Neg", In: "y", Out: "a"}}},
		`"F0" calls itself`:                   {Nodes: call, Functions: []onnxtest.Function{{Op: "local:F0", In: "x", Out: "y", Nodes: call}}},
		"its function has 0 and 1":            {Nodes: call, Functions: []onnxtest.Function{{Op: "local:F0", Out: "y"}}},
		"more than 100000 nodes":              {Nodes: call, Functions: doubling},
		"is not in a function":                {Nodes: nodes{{Op: "Elu", In: "x", Out: "y", Attributes: attributes{"alpha": onnxtest.Reference("k")}}}},
	} {
		g.Inputs, g.Outputs = ports("x"), ports("y")
		if _, err := onnx.Read(g.Bytes()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

var classifier = onnxtest.Graph{
	Opsets: map[string]int64{"ai.onnx.ml": 2},
	Inputs: []onnxtest.Port{onnxtest.Typed("x", onnx.String, "n", 1)}, Outputs: []onnxtest.Port{onnxtest.Maps("p", onnx.String)},
	Nodes: nodes{
		{Op: "Constant", Out: "one", Attributes: attributes{"value_string": "é"}},
		{Op: "Constant", Out: "two", Attributes: attributes{"value_strings": []string{"a", ""}}},
		{Op: "ai.onnx.ml:ZipMap", In: "x", Out: "p"},
	},
	Weights: map[string]onnxtest.Tensor{"names": onnxtest.Strings([]int{2}, "cat", "dog"), "exact": onnxtest.Float64s([]int{1}, 1700000000.5)},
}

func TestClassicalModel(t *testing.T) {
	m := read(t, classifier)
	g := m.Graph
	if m.Opset != 0 || !maps.Equal(m.Opsets, classifier.Opsets) || g.Nodes[2].Domain != "ai.onnx.ml" || !g.Outputs[0].Map || g.Inputs[0].Type != onnx.String {
		t.Errorf("%+v with %+v", m, g)
	}
	if got, err := g.Weights["exact"].Float64s(); err != nil || got[0] != 1700000000.5 {
		t.Errorf("float64: %v, %v", got, err)
	}
	var got []string
	for name, w := range g.Tensors() {
		if values, err := w.Strings(); err == nil {
			got = append(got, fmt.Sprintf("%s %v %q", name, w.Dims, values))
		}
	}
	if want := []string{`names [2] ["cat" "dog"]`, `one [] ["é"]`, `two [2] ["a" ""]`}; !slices.Equal(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A forest lists millions of tree nodes in its attributes.
func TestLongAttributeLists(t *testing.T) {
	soaktest.SkipShort(t)
	const n = 1<<20 + 1
	g := read(t, onnxtest.Graph{Outputs: ports("y"), Nodes: nodes{{Op: "ai.onnx.ml:TreeEnsembleRegressor", Out: "y", Attributes: attributes{
		"nodes_nodeids": make([]int, n), "nodes_modes": slices.Repeat([]string{"LEAF"}, n),
	}}}}).Graph
	if a := g.Nodes[0].Attributes; len(a["nodes_nodeids"].Ints) != n || len(a["nodes_modes"].Texts) != n {
		t.Error("the lists are incomplete")
	}
}
