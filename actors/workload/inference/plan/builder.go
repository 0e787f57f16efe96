package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
)

// port is an input or output of the network together with its value.
type port struct {
	name string
	*value
	pixels  bool
	strings *stringTable
}

// maxVariableEstimate limits Port.MaxBytes. The estimated size of a variable value is that of the
// largest value that it is derived from, whereas most such outputs are a short list of detections.
const maxVariableEstimate = 256 << 10

func (p port) describe() Port {
	d := Port{Name: p.name, Type: p.kind, Dims: p.dims, Pixels: p.pixels, Encoding: p.encoding, Keys: p.keys}
	if p.kind == onnx.String {
		d.Strings = p.strings.all
	}
	if p.isVariable() {
		d.Variable, d.MaxBytes = true, 4*(1+maxRank)+min(4*p.in.heap, maxVariableEstimate)
	}
	return d
}

// builder translates the nodes of a network into steps and collects their weights.
type builder struct {
	mlOpset      int64 // version of the domain ai.onnx.ml
	opset        int64
	steps        []*step
	weights      weights
	placed       map[blockID]int // the offsets of the blocks that are among the weights
	stored       map[*onnx.Tensor]*storedArray
	decodedCount int // elements of stored constants that were decoded
	values       map[string]*value
	uses         map[string]int
	lowered      int // number of nodes translated into steps so far
	inputs       []port
	outputs      []port
	operations   int64
	work         int64
	integerSums  bool                        // see Options
	evaluate     func(*Plan) ([]byte, error) // see Options
	cache        *weightCache                // see Options
	strings      *stringTable
	node         *onnx.Node // node that is being translated into steps
}

// Make plans a network for samples whose inputs have the given sizes. An input that is not in sizes
// has the shape that the file declares, with a batch size of 1 if that is not fixed. Errors are of
// type *Error or *onnx.Error.
//
// All numbers in the plan's ports are encoded as float32. Use [Options] for a network with int32,
// int64 or float64 inputs or outputs whose values float32 cannot hold.
func Make(m *onnx.Model, sizes map[string][]int) (p *Plan, err error) {
	return MakeForPixels(m, sizes, nil)
}

// MakeForPixels is like Make, but if pixels is not nil, the network's input is an image that is
// sent as bytes instead of float32 values.
func MakeForPixels(m *onnx.Model, sizes map[string][]int, pixels *Pixels) (*Plan, error) {
	return catchError(func() *Plan {
		b := build(m, Options{Sizes: sizes, Pixels: pixels, float32Ports: true})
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

func build(m *onnx.Model, o Options) *builder {
	b := &builder{
		opset: m.Opset, mlOpset: m.Opsets["ai.onnx.ml"], integerSums: o.integerSums, evaluate: o.Evaluate, cache: o.cache,
		placed: map[blockID]int{}, values: map[string]*value{}, strings: &stringTable{numbers: map[string]int64{}},
	}
	b.stored = map[*onnx.Tensor]*storedArray{}
	if o.cache != nil {
		b.stored = o.cache.stored
	}
	b.cachedConstants(m.Graph)
	for name := range o.Sizes {
		if !slices.ContainsFunc(m.Graph.Inputs, func(v onnx.Value) bool { return v.Name == name }) {
			fail("the network has no input %q; its inputs are %s", name, names(Inputs(m)))
		}
	}
	for _, in := range Inputs(m) {
		b.inputs = append(b.inputs, b.input(in, o.Sizes[in.Name], o.float32Ports))
	}
	if o.Pixels != nil {
		b.normalizePixels(o.Pixels)
	}
	graph := *m.Graph
	graph.Nodes = simplified(&graph)
	b.uses = countUses(&graph)
	for _, n := range graph.Nodes {
		b.lower(n)
	}
	for _, out := range graph.Outputs {
		b.outputs = append(b.outputs, b.output(out, o.float32Ports))
	}
	// Release the original weights, which would otherwise stay in memory beside the rearranged
	// copies that pack makes.
	b.values = nil
	b.pack()
	if o.cache == nil { // Variants share their working memory, so they can keep nothing in it.
		b.applyTilings()
	}
	b.narrowWeights(o.MaxWidenedBytes)
	return b
}

func (b *builder) output(declared onnx.Value, asFloat32 bool) port {
	name := declared.Name
	v := b.decode(b.values[name])
	switch {
	case v == nil:
		fail("no node produces the output %q", name)
	case v.isSequence():
		fail("the output %q is a sequence of tensors, which is not supported: join them in the network", name)
	case v.isRounded():
		fail("the output %q may contain integers above 2^24: cast it to float32 in the network", name)
	case v.unknownStrings:
		fail("the output %q may repeat a string of the sample, which is not supported", name)
	case size(v.dims) == 0:
		fail("the output %q has the empty shape %v", name, v.dims)
	}
	keys, kind := v.keys, v.kind
	if declared.Type == onnx.Float16 && kind == onnx.Float32 {
		v, kind = b.converted(v, onnx.Float16), onnx.Float16
	}
	if v.constant() {
		stored := b.newEncoded(v.kind, EncodingOf(v.kind), v.dims, inOrder(v.rank()))
		b.copyTo(stored, v)
		v = stored
	}
	if asFloat32 && v.encoding != Float32 && kind != onnx.String {
		v = b.converted(v, onnx.Float32)
	}
	if !v.isVariable() {
		v = b.arranged(v, inOrder(v.rank()))
	}
	v = v.as(kind)
	v.keys = keys
	return port{name: name, value: v, strings: b.strings}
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
	for _, name := range slices.Sorted(maps.Keys(g.Weights)) { // The order determines the numbers of strings.
		b.values[name] = b.weight(fmt.Sprintf("weight %q", name), g.Weights[name])
	}
}

// decodeWeight converts a tensor to a constant value. The where argument names it in errors.
func (b *builder) decodeWeight(where string, t *onnx.Tensor) *value {
	dims := make([]int, len(t.Dims))
	for i, d := range t.Dims {
		dims[i] = int(d)
	}
	v := &value{kind: t.Type, dims: dims, strides: rowMajor(dims)}
	var err error
	switch {
	case t.Type == onnx.String:
		var texts []string
		texts, err = t.Strings()
		v = b.strings.constant(texts, dims...)
	case t.Type == onnx.Float64:
		v.doubles, err = t.Float64s()
	case t.Type.Whole():
		v.ints, err = t.Ints()
	default:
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
func (b *builder) input(in onnx.Value, dims []int, asFloat32 bool) port {
	where := fmt.Sprintf("input %q", in.Name)
	refuse := func(format string, args ...any) { panic(&Error{where, fmt.Sprintf(format, args...)}) }
	if problem := inputProblem(in); problem != "" {
		refuse("%s", problem)
	}
	if dims == nil {
		// The CLI recognises the next two errors by the text "--size".
		if in.Any {
			refuse("the file does not specify its shape: set one, as in --size %s=1x3x224x224", in.Name)
		}
		for i, d := range in.Dims {
			n := int(d.Size)
			if n == 0 && i == 0 {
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
	encoding := EncodingOf(in.Type)
	if asFloat32 {
		encoding = Float32
	}
	v := b.newEncoded(computedType(in.Type), encoding, dims, inOrder(len(dims)))
	v.in.shared, v.unknownStrings = true, in.Type == onnx.String
	b.values[in.Name] = v
	return port{name: in.Name, value: v.as(in.Type), strings: b.strings}
}

// normalizePixels adds the steps that scale and shift pixel bytes to the values that the network
// expects.
func (b *builder) normalizePixels(p *Pixels) {
	if len(b.inputs) != 1 || p.Axis >= b.inputs[0].rank() {
		fail("image samples require a network whose only input is an image")
	}
	in := &b.inputs[0]
	in.pixels = true
	// The bytes are expanded to float32, whatever the type of the input.
	in.encoding, in.in.size = Float32, size(in.dims)
	x := in.as(onnx.Float32)
	for _, step := range []struct {
		op   string
		with []float32
	}{{"Mul", p.By}, {"Add", p.Shift}} {
		dims := slices.Repeat([]int{1}, x.rank())
		dims[p.Axis] = len(step.with)
		x = b.binary(step.op, x, floatConstant(step.with, dims...))
	}
	if in.kind.Whole() && slices.ContainsFunc(slices.Concat(p.By, p.Shift), func(f float32) bool { return f != float32(int32(f)) }) {
		fail("the input %q has the type %s, so its pixels cannot be scaled to fractions", in.name, in.kind)
	}
	if unchanged := slices.Min(p.By) == 1 && slices.Max(p.By) == 1 && slices.Min(p.Shift) == 0 && slices.Max(p.Shift) == 0; in.kind != onnx.Uint8 || !unchanged {
		x = b.converted(x, in.kind)
	}
	b.values[in.name] = b.markShared(x.as(computedType(in.kind)))
}

// Shape formats the shape of an input or output, for example as 1x3xheightx640.
func Shape(v onnx.Value) string {
	if v.Map {
		return "a map from classes to values"
	}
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
		case i == 0:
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
