package inference

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

var (
	infinity     = float32(math.Inf(1))
	notANumber   = float32(math.NaN())
	negativeZero = float32(math.Copysign(0, -1))
)

func sameFloat(x, y float32) bool {
	return math.Float32bits(x) == math.Float32bits(y) || x != x && y != y
}

// A chain of operations with constants gives the same bits as the operations one by one, whichever
// of them the planner fuses with each other or with a preceding matrix product.
func TestFusionKeepsResults(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	x := []float32{0, negativeZero, 1, -3, 41, 82, 0.1, 1700000128, 48.137, 3e38, -3e38, 1e-40, infinity, -infinity, notANumber, 7, 1000}
	constants := []float32{0, negativeZero, 1, -1, 41, 1.7e9, 1000, 0.25, 0.1, 48.1, 1e-39, 0x1p127, 0x1p-130, infinity}
	operations := []struct {
		op    string
		apply func(x, k float32) float32
	}{
		{"Add", func(x, k float32) float32 { return x + k }},
		{"Sub", func(x, k float32) float32 { return x - k }},
		{"Mul", func(x, k float32) float32 { return x * k }},
		{"Div", func(x, k float32) float32 { return x / k }},
		{"Mean", func(x, k float32) float32 { return float32(float32(x+k)+k) / 3 }},
	}
	random := rand.New(rand.NewPCG(1, 2))
	g := onnxtest.Graph{Inputs: infertest.Ports{onnxtest.In("x", len(x), 1)}, Weights: infertest.Weights{"one": onnxtest.Floats([]int{1, 1}, 1)}}
	var want []float32
	var chains []string
	for chain := range 400 {
		from, text := "x", "x"
		want = append(want, x...)
		y := want[chain*len(x):]
		if chain%2 == 1 {
			from, text = fmt.Sprint("product", chain), "MatMul"
			g.Nodes = append(g.Nodes, onnxtest.Node{Op: "MatMul", In: "x one", Out: from})
			y[1] = 0 // A sum starts from +0.
		}
		for link := range 1 + random.IntN(3) {
			o, k, name := operations[random.IntN(len(operations))], constants[random.IntN(len(constants))], fmt.Sprint(chain, ".", link)
			in := from + " k" + name
			if o.op == "Mean" {
				in += " k" + name
			}
			g.Weights["k"+name], g.Nodes = onnxtest.Floats(nil, k), append(g.Nodes, onnxtest.Node{Op: o.op, In: in, Out: name})
			for i := range y {
				y[i] = o.apply(y[i], k)
			}
			from, text = name, fmt.Sprint(text, ", ", o.op, " ", k)
		}
		g.Outputs, chains = append(g.Outputs, onnxtest.In(from)), append(chains, text)
	}
	got, _ := computeFloats(t, &r, g, x)
	for i := range want {
		if !sameFloat(got[i], want[i]) {
			t.Errorf("%s: %g gives %g, want %g", chains[i/len(x)], x[i%len(x)], got[i], want[i])
		}
	}
}

// A factor is not folded into a convolution whose bias cancels a large input.
func TestStandardizationAfterConvolution(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	got, _ := computeFloats(t, &r, onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", 1, 1, 1, 1)}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{{Op: "Conv", In: "x w bias", Out: "a"}, {Op: "Mul", In: "a scale", Out: "y"}},
		Weights: infertest.Weights{
			"w": onnxtest.Floats([]int{1, 1, 1, 1}, 1), "bias": onnxtest.Floats([]int{1}, -1.7e9), "scale": onnxtest.Floats(nil, 0.001),
		},
	}, []float32{1700000128})
	if got[0] != 0.128 {
		t.Errorf("got %g, want 0.128", got[0])
	}
}

// The error is relative, so it must also be small near the zeros of the sine and cosine.
func TestFunctionsAreAccurateForAllMagnitudes(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	random := rand.New(rand.NewPCG(1, 2))
	x := []float32{0, negativeZero, 1e6, 1.7e9, math.MaxFloat32, infinity, -infinity, notANumber, -90, -103, 88.7}
	for k := range 6000 {
		x = append(x, float32(float64(k)*math.Pi/2), math.Float32frombits(random.Uint32()), float32(30*random.NormFloat64()))
	}
	for op, f := range map[string]func(float64) float64{"Sin": math.Sin, "Cos": math.Cos, "Exp": math.Exp, "Tanh": math.Tanh} {
		got, _ := computeFloats(t, &r, onnxtest.Graph{
			Inputs: infertest.Ports{onnxtest.In("x", len(x))}, Outputs: infertest.Ports{onnxtest.In("y")}, Nodes: infertest.Nodes{{Op: op, In: "x", Out: "y"}},
		}, x)
		for i := range x {
			want := float32(f(float64(x[i])))
			near := math.Abs(float64(got[i]-want)) <= 1e-6*min(math.Abs(float64(want)), math.MaxFloat32)+2*math.SmallestNonzeroFloat32
			if !sameFloat(got[i], want) && (!near || x[i] == 0) {
				t.Errorf("%s(%g) is %g, want %g", op, x[i], got[i], want)
				break
			}
		}
	}
}
