package textmodel

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// Pooling is a way to combine the vectors of a text's tokens into one.
type Pooling string

// The kinds of pooling. None includes padding.
const (
	Mean Pooling = "mean"
	CLS  Pooling = "cls" // the first token
	Max  Pooling = "max"
	Last Pooling = "last"
)

// Poolings lists the kinds of pooling.
var Poolings = []Pooling{Mean, CLS, Max, Last}

// embeddingName is the name of the output of pooling.
const embeddingName = "embedding"

// TokenVectors returns the output that has the usual name for the vectors of the tokens, or "".
func (m *Model) TokenVectors() string {
	for _, v := range m.Network.Graph.Outputs {
		if (v.Name == "last_hidden_state" || v.Name == "token_embeddings") && len(v.Dims) == 3 {
			return v.Name
		}
	}
	return ""
}

// Pool makes the pooled vectors of the named output, which has the shape 1xLENGTHxWIDTH, the
// network's only output.
func (m *Model) Pool(output string, kind Pooling) {
	e := m.extend()
	e.Inputs = append(e.Inputs, onnx.Value{Name: poolingMaskName, Type: onnx.Bool, Any: true})
	vectors := e.asFloat32(output)
	var pooled string
	if kind == Max {
		pooled = e.reduce("ReduceMax", 1, false, e.node("Where", nil, poolingMaskName, vectors, e.constant(onnx.Float32, math.Inf(-1))))
	} else { // For CLS and Last, the mask marks one token.
		sum := e.reduce("ReduceSum", 1, false, e.node("Where", nil, poolingMaskName, vectors, e.constant(onnx.Float32, 0)))
		pooled = e.node("Div", nil, sum, e.reduce("ReduceSum", 1, false, e.asFloat32(poolingMaskName)))
	}
	e.Outputs = []onnx.Value{e.output(embeddingName, pooled)}
	m.pooling = kind
}

// Normalize scales the network's only output to a length of 1 along its last axis.
func (m *Model) Normalize() error {
	if outputs := m.Network.Graph.Outputs; len(outputs) != 1 {
		return fmt.Errorf("--normalize needs one output, but the network has %d: use --pool, or choose one with --outputs", len(outputs))
	}
	const minLength = 1e-12 // as in PyTorch; a vector of zeros stays one
	e := m.extend()
	name := e.Outputs[0].Name
	vector := e.asFloat32(e.takeOver(name))
	length := e.node("Max", nil, e.reduce("ReduceL2", -1, true, vector), e.constant(onnx.Float32, minLength))
	e.Outputs[0] = e.output(name, e.node("Div", nil, vector, length))
	return nil
}

// CutDimensions keeps at most the first count elements along the last axis of the network's only output.
func (m *Model) CutDimensions(count int) {
	e := m.extend()
	name := e.Outputs[0].Name
	vector := e.asFloat32(e.takeOver(name))
	end := e.constant(onnx.Int64, float64(count))
	lastAxis := e.constant(onnx.Int64, -1)
	e.Outputs[0] = e.output(name, e.node("Slice", nil, vector, e.constant(onnx.Int64, 0), end, lastAxis))
}

// CutToLength removes the padding from the named outputs, whose second axis has the tokens.
func (m *Model) CutToLength(outputs []string) {
	e := m.extend()
	e.Inputs = append(e.Inputs, onnx.Value{Name: tokenCountName, Type: onnx.Int64, Any: true})
	for _, name := range outputs {
		e.output(name, e.node("Slice", nil, e.takeOver(name), e.constant(onnx.Int64, 0), tokenCountName, e.constant(onnx.Int64, 1)))
	}
}

// An extension is a copy of a graph to which nodes are appended.
type extension struct{ *onnx.Graph }

func (m *Model) extend() extension {
	network, g := *m.Network, *m.Network.Graph
	g.Nodes, g.Inputs, g.Outputs, g.Weights = slices.Clone(g.Nodes), slices.Clone(g.Inputs), slices.Clone(g.Outputs), maps.Clone(g.Weights)
	network.Graph, m.Network = &g, &network
	return extension{&g}
}

// node appends a node and returns the name of its result.
func (e extension) node(op string, attributes map[string]*onnx.Attribute, inputs ...string) string {
	name := fmt.Sprintf("appended %s %d", op, len(e.Nodes))
	e.Nodes = append(e.Nodes, &onnx.Node{Op: op, Inputs: inputs, Outputs: []string{name}, Attributes: attributes})
	return name
}

func (e extension) asFloat32(name string) string {
	return e.node("Cast", map[string]*onnx.Attribute{"to": {Kind: onnx.Int, Int: int64(onnx.Float32)}}, name)
}

func (e extension) reduce(op string, axis int64, keepAxis bool, input string) string {
	keep := &onnx.Attribute{Kind: onnx.Int}
	if keepAxis {
		keep.Int = 1
	}
	return e.node(op, map[string]*onnx.Attribute{"axes": {Kind: onnx.Ints, Ints: []int64{axis}}, "keepdims": keep}, input)
}

// constant adds a weight of one element and returns its name.
func (e extension) constant(t onnx.Type, x float64) string {
	tensor, err := onnx.Filled(t, []int64{1}, x)
	if err != nil {
		panic(err) // the callers' values fit their types
	}
	name := fmt.Sprintf("appended %s %g", t, x)
	e.Weights[name] = tensor
	return name
}

// output gives a value the name of an output, in place of any value that had it.
func (e extension) output(name, value string) onnx.Value {
	e.takeOver(name)
	e.Nodes = append(e.Nodes, &onnx.Node{Op: "Identity", Inputs: []string{value}, Outputs: []string{name}})
	return onnx.Value{Name: name, Type: onnx.Float32, Any: true}
}

// takeOver renames a value in all nodes, so that another can have its name. It returns the new name.
func (e extension) takeOver(name string) string {
	renamed := fmt.Sprintf("%s before node %d", name, len(e.Nodes))
	rename := func(names []string) []string {
		names = slices.Clone(names)
		for i := range names {
			if names[i] == name {
				names[i] = renamed
			}
		}
		return names
	}
	for i, n := range e.Nodes {
		if slices.Contains(n.Inputs, name) || slices.Contains(n.Outputs, name) {
			changed := *n
			changed.Inputs, changed.Outputs = rename(n.Inputs), rename(n.Outputs)
			e.Nodes[i] = &changed
		}
	}
	return renamed
}

// TrialLengths returns lengths for which the network can be planned quickly: two, unless it accepts
// only one.
func (m *Model) TrialLengths() []int {
	if m.FixedLength > 0 {
		return []int{m.FixedLength}
	}
	return []int{3, 4}
}
