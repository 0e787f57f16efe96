package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/network/onnx"
)

// port is an input or output of the network together with its value.
type port struct {
	name string
	*value
	pixels bool
}

func (p port) describe() Port {
	return Port{Name: p.name, Type: p.kind, Dims: p.dims, Pixels: p.pixels}
}

// builder translates the nodes of a network into steps and collects their weights.
type builder struct {
	opset       int64
	steps       []*step
	weights     weights
	placed      map[*float32]weightBlock // constants already among the weights, keyed by their first element
	values      map[string]*value
	uses        map[string]int
	lowered     int // number of nodes translated into steps so far
	inputs      []port
	outputs     []port
	operations  int64
	work        int64
	integerSums bool       // always sum quantised values as integers; see List
	node        *onnx.Node // node that is being translated into steps
}

// Make plans a network for samples whose inputs have the given sizes. An input that is not in sizes
// has the shape that the file declares, with a batch size of 1 if that is not fixed. Errors are of
// type *Error or *onnx.Error.
func Make(m *onnx.Model, sizes map[string][]int) (p *Plan, err error) {
	return MakeForPixels(m, sizes, nil)
}

// MakeForPixels is like Make, but if pixels is not nil, the network's input is an image that is
// sent as bytes instead of float32 values.
func MakeForPixels(m *onnx.Model, sizes map[string][]int, pixels *Pixels) (*Plan, error) {
	return catchError(func() *Plan {
		b := build(m, sizes, pixels, false)
		return b.wholeSection().encode()
	})
}

// catchError calls do and converts a panic with an *Error into a returned error.
func catchError[T any](do func() T) (result T, err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *Error:
			err = r
		default:
			panic(r)
		}
	}()
	return do(), nil
}

func (b *builder) wholeSection() *section {
	return &section{inputs: b.inputs, outputs: b.outputs, steps: b.steps, weights: b.weights, operations: b.operations, work: b.work}
}

func build(m *onnx.Model, sizes map[string][]int, pixels *Pixels, integerSums bool) *builder {
	b := &builder{opset: m.Opset, integerSums: integerSums, placed: map[*float32]weightBlock{}, values: map[string]*value{}}
	b.constants(m.Graph)
	for name := range sizes {
		if !slices.ContainsFunc(m.Graph.Inputs, func(v onnx.Value) bool { return v.Name == name }) {
			fail("the network has no input %q; its inputs are %s", name, names(Inputs(m)))
		}
	}
	for _, in := range Inputs(m) {
		b.inputs = append(b.inputs, b.input(in, sizes[in.Name]))
	}
	if pixels != nil {
		b.normalizePixels(pixels)
	}
	graph := *m.Graph
	graph.Nodes = simplified(&graph)
	b.uses = countUses(&graph)
	for _, n := range graph.Nodes {
		b.lower(n)
	}
	for _, out := range graph.Outputs {
		b.outputs = append(b.outputs, b.output(out.Name))
	}
	// Release the original weights, which would otherwise stay in memory beside the rearranged
	// copies that pack makes.
	b.values = nil
	b.pack()
	return b
}

func (b *builder) output(name string) port {
	v := b.values[name]
	switch {
	case v == nil:
		fail("no node produces the output %q", name)
	case v.wide:
		fail("the output %q may contain integers above 2^24: cast it to float32 in the network", name)
	case size(v.dims) == 0:
		fail("the output %q has the empty shape %v", name, v.dims)
	case v.constant():
		v = b.copied(v.asFloats(), inOrder(v.rank()))
	}
	return port{name: name, value: b.arranged(v, inOrder(v.rank()))}
}

// Inputs returns the inputs that the user must supply, which are those without a weight of the same
// name.
func Inputs(m *onnx.Model) (in []onnx.Value) {
	for _, v := range m.Graph.Inputs {
		if m.Graph.Weights[v.Name] == nil {
			in = append(in, v)
		}
	}
	return in
}

func names(in []onnx.Value) string {
	var all []string
	for _, v := range in {
		all = append(all, v.Name)
	}
	return strings.Join(all, ", ")
}

func (b *builder) constants(g *onnx.Graph) {
	for name, t := range g.Weights {
		b.values[name] = decodeWeight("weight "+fmt.Sprintf("%q", name), t)
	}
}

// decodeWeight converts a tensor to a constant value. The where argument names it in errors.
func decodeWeight(where string, t *onnx.Tensor) *value {
	dims := make([]int, len(t.Dims))
	for i, d := range t.Dims {
		dims[i] = int(d)
	}
	v := &value{kind: t.Type, dims: dims, strides: rowMajor(dims)}
	var err error
	if t.Type.Whole() {
		v.ints, err = t.Ints()
	} else {
		v.floats, err = t.Floats()
		v.kind = onnx.Float32
	}
	if err != nil {
		panic(&Error{where, err.Error()})
	}
	return v
}

const maxRank = 8

// input creates the value for a network input. Its shape is dims if the user gave one, and
// otherwise the declared shape with an unspecified batch size set to 1.
func (b *builder) input(in onnx.Value, dims []int) port {
	where := fmt.Sprintf("input %q", in.Name)
	refuse := func(format string, args ...any) { panic(&Error{where, fmt.Sprintf(format, args...)}) }
	switch in.Type {
	case onnx.Float32, onnx.Float16, onnx.Float64, onnx.Uint8, onnx.Int8, onnx.Int16, onnx.Uint16, onnx.Int32, onnx.Int64, onnx.Bool:
	default:
		refuse("type %s is not supported", in.Type)
	}
	if dims == nil {
		// The CLI recognises the next two errors by the text "--size".
		if in.Any {
			refuse("the file does not specify its shape: set one, as in --size %s=1x3x224x224", in.Name)
		}
		for i, d := range in.Dims {
			n := int(d.Size)
			if n == 0 && i == 0 && len(in.Dims) > 1 {
				n = 1
			}
			if n == 0 {
				refuse("its shape %s is not fixed: set one, as in --size %s=%s", Shape(in), in.Name, example(in))
			}
			dims = append(dims, n)
		}
	} else if !in.Any && len(dims) != len(in.Dims) {
		refuse("it has %d axes (%s), but the given size has %d", len(in.Dims), Shape(in), len(dims))
	}
	for i, d := range dims {
		if d < 1 || d > maxSize || !in.Any && in.Dims[i].Size > 0 && in.Dims[i].Size != int64(d) {
			refuse("the size %v does not match its shape %s", dims, Shape(in))
		}
	}
	if len(dims) > maxRank {
		refuse("it has %d axes, but at most %d are supported", len(dims), maxRank)
	}
	kind := in.Type
	if !kind.Whole() {
		kind = onnx.Float32
	}
	v := b.newValue(kind, dims, inOrder(len(dims)))
	v.in.shared = true
	b.values[in.Name] = v
	return port{name: in.Name, value: v}
}

// normalizePixels adds the steps that scale and shift pixel bytes to the values that the network
// expects.
func (b *builder) normalizePixels(p *Pixels) {
	if len(b.inputs) != 1 || p.Axis >= b.inputs[0].rank() {
		fail("image samples require a network whose only input is an image")
	}
	in := &b.inputs[0]
	in.pixels = true
	x := in.value
	for _, step := range []struct {
		op   string
		with []float32
	}{{"Mul", p.By}, {"Add", p.Shift}} {
		dims := slices.Repeat([]int{1}, x.rank())
		dims[p.Axis] = len(step.with)
		x = b.binary(step.op, x, floatConstant(step.with, dims...))
	}
	b.values[in.name] = b.markShared(x)
}

// Shape formats the shape of an input or output, for example as 1x3xheightx640.
func Shape(v onnx.Value) string {
	if v.Any {
		return "of any shape"
	}
	if len(v.Dims) == 0 {
		return "one number"
	}
	parts := make([]string, len(v.Dims))
	for i, d := range v.Dims {
		parts[i] = d.String()
	}
	return strings.Join(parts, "x")
}

func example(in onnx.Value) string {
	parts := make([]string, len(in.Dims))
	for i, d := range in.Dims {
		switch parts[i] = fmt.Sprint(d.Size); {
		case d.Size > 0:
		case i == 0 && len(in.Dims) > 1:
			parts[i] = "1"
		default:
			parts[i] = "224"
		}
	}
	return strings.Join(parts, "x")
}

// countUses returns how many times each name is read in g and its subgraphs.
func countUses(g *onnx.Graph) map[string]int {
	n := map[string]int{}
	var count func(g *onnx.Graph)
	count = func(g *onnx.Graph) {
		for _, node := range g.Nodes {
			for _, i := range node.Inputs {
				n[i]++
			}
			for _, a := range node.Attributes {
				if a.Graph != nil {
					count(a.Graph)
				}
			}
		}
		for _, o := range g.Outputs {
			// Count a graph output twice, so that no later operation is fused into the step that
			// produces it.
			n[o.Name] += 2
		}
	}
	count(g)
	return n
}
