package inference

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

// computeFloats runs a network with float32 ports on the samples.
func computeFloats(t *testing.T, r *Runner, g onnxtest.Graph, samples []float32) ([]float32, *plan.Plan) {
	t.Helper()
	plans, err := planStages(t, r, g, 1)
	if err != nil {
		t.Fatal(err)
	}
	out, err := r.Run(t.Context(), plans[0], infertest.EncodeFloats(samples))
	if err != nil {
		t.Fatal(err)
	}
	return infertest.DecodeFloats(out), plans[0]
}

// A convolution has a square kernel, and the same stride, dilation and padding along both axes.
type convolution struct {
	images, in, height, width, out, kernel, stride, dilation, pad, groups int
}

func (c convolution) weightShape() []int { return []int{c.out, c.in / c.groups, c.kernel, c.kernel} }

func (c convolution) node(op, in, out string) onnxtest.Node {
	return onnxtest.Node{Op: op, In: in, Out: out, Attributes: infertest.Attributes{
		"strides": []int{c.stride, c.stride}, "dilations": []int{c.dilation, c.dilation}, "pads": slices.Repeat([]int{c.pad}, 4), "group": c.groups,
	}}
}

func (c convolution) network(nodes infertest.Nodes, weights infertest.Weights) onnxtest.Graph {
	return onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", c.images, c.in, c.height, c.width)}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: nodes, Weights: weights,
	}
}

// byDefinition convolves all images in x in float64, and adds the bias.
func (c convolution) byDefinition(x, w, bias []float32) (y []float64) {
	extent := func(n int) int { return (n+2*c.pad-(c.kernel-1)*c.dilation-1)/c.stride + 1 }
	each, taps, across := c.in/c.groups, c.kernel*c.kernel, extent(c.width)
	for image := range slices.Chunk(x, c.in*c.height*c.width) {
		for o := range c.out {
			group := image[o/(c.out/c.groups)*each*c.height*c.width:]
			for pixel := range extent(c.height) * across {
				sum := float64(bias[o])
				for tap := range taps {
					row, column := pixel/across*c.stride+tap/c.kernel*c.dilation-c.pad, pixel%across*c.stride+tap%c.kernel*c.dilation-c.pad
					for i := 0; i < each && row >= 0 && row < c.height && column >= 0 && column < c.width; i++ {
						sum += float64(group[(i*c.height+row)*c.width+column]) * float64(w[(o*each+i)*taps+tap])
					}
				}
				y = append(y, sum)
			}
		}
	}
	return y
}

// convolutions reach the edges of the blocks and tiles in which products are computed.
var convolutions = map[string]struct {
	convolution
	winograd bool
}{
	"pointwise, in blocks of terms and columns": {convolution{1, 203, 1, 7, 805, 1, 1, 1, 0, 1}, false},
	"pointwise, in blocks of rows":              {convolution{1, 300, 1, 261, 280, 1, 1, 1, 0, 1}, false},
	"pointwise with padding":                    {convolution{2, 5, 3, 3, 3, 1, 2, 1, 1, 1}, false},
	"three channels":                            {convolution{2, 3, 21, 26, 10, 7, 2, 1, 3, 1}, false},
	"a block ends within a tap":                 {convolution{1, 50, 9, 13, 13, 3, 2, 1, 1, 1}, false},
	"dilated groups":                            {convolution{2, 15, 7, 6, 33, 3, 1, 2, 2, 3}, false},
	"depthwise":                                 {convolution{2, 22, 37, 13, 22, 3, 1, 1, 1, 22}, false},
	"depthwise with a stride":                   {convolution{1, 9, 38, 11, 9, 5, 2, 1, 2, 9}, false},
	"small tiles":                               {convolution{1, 36, 7, 7, 44, 3, 1, 1, 1, 1}, true},
	"large tiles in several batches":            {convolution{2, 68, 19, 17, 72, 3, 1, 1, 1, 1}, true},
	"large tiles without padding":               {convolution{1, 200, 14, 17, 32, 3, 1, 1, 0, 1}, true},
}

func randomFloats(n int, draw func() float64) []float32 {
	v := make([]float32, n)
	for i := range v {
		v[i] = float32(draw())
	}
	return v
}

// Each of three samples is convolved as defined. The second has an infinite and a huge input, which
// must affect only the outputs that depend on them.
func TestConvolutions(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	for name, c := range convolutions {
		random := rand.New(rand.NewPCG(1, 2))
		size, terms := c.images*c.in*c.height*c.width, c.in/c.groups*c.kernel*c.kernel
		x, w, bias := randomFloats(3*size, random.NormFloat64), randomFloats(c.out*terms, random.NormFloat64), randomFloats(c.out, random.NormFloat64)
		x[size+1], x[2*size-2] = float32(math.Inf(1)), 1e30
		got, p := computeFloats(t, &r, c.network(
			infertest.Nodes{c.node("Conv", "x w bias", "a"), {Op: "Relu", In: "a", Out: "y"}},
			infertest.Weights{"w": onnxtest.Floats(c.weightShape(), w...), "bias": onnxtest.Floats([]int{c.out}, bias...)},
		), x)
		want := c.byDefinition(x, w, bias)
		if len(got) != len(want) || (p.SavedOperations > 0) != c.winograd {
			t.Fatalf("%s: got %d results, want %d; %d operations are saved", name, len(got), len(want), p.SavedOperations)
		}
		for i, y := range want {
			y = max(y, 0)
			if x := float64(got[i]); x != y && !(math.Abs(x-y) <= 2e-5*(math.Sqrt(float64(terms))+min(y, 1e35))) {
				t.Errorf("%s: result %d is %g, want %g", name, i, x, y)
				break
			}
		}
	}
}

func TestQuantizedConvolutionsAreExact(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	const zero = 100
	for name, c := range convolutions {
		random := rand.New(rand.NewPCG(3, 4))
		draw := func() float64 { return float64(random.IntN(228) - zero) }
		x, w := randomFloats(c.images*c.in*c.height*c.width, draw), randomFloats(c.out*c.in/c.groups*c.kernel*c.kernel, draw)
		quantized := infertest.Quantized(infertest.Int8s, c.weightShape())
		for _, v := range w {
			quantized.Ints = append(quantized.Ints, int64(v))
		}
		got, _ := computeFloats(t, &r, c.network(infertest.Nodes{
			{Op: "QuantizeLinear", In: "x one zero", Out: "a"},
			c.node("ConvInteger", "a w zero", "b"),
			{Op: "Cast", In: "b", Out: "y", Attributes: castTo(onnx.Float32)},
		}, infertest.Weights{"w": quantized, "one": onnxtest.Floats(nil, 1), "zero": infertest.Quantized(infertest.Uint8s, nil, zero)}), x)
		if !slices.EqualFunc(got, c.byDefinition(x, w, make([]float32, c.out)), func(x float32, y float64) bool { return x == float32(y) }) {
			t.Errorf("%s: the sums are wrong", name)
		}
	}
}
