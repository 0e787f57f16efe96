package inference

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

// Sums of quantised values are exact even where float32 would lose precision. The reference is
// computed in int64.
func TestIntegerSumsAreExact(t *testing.T) {
	t.Parallel()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	const in, zero, shift = 3000, 7, -3
	rng := rand.New(rand.NewPCG(1, 2))
	x, w, want := make([]float32, in), make([]int64, in*3), make([]float32, 3)
	for i := range x {
		x[i] = float32(200 + rng.IntN(56))
	}
	for o := range 3 {
		sum := int64(0)
		for i := range in {
			w[i*3+o] = 100 + rng.Int64N(28)
			sum += (int64(x[i]) - zero) * (w[i*3+o] - shift)
		}
		if want[o] = float32(sum); sum < 1<<25 {
			t.Fatal("the sums are too small to exceed the precision of float32")
		}
	}
	g := onnxtest.Graph{
		Inputs: infertest.Ports{{Name: "x", Type: infertest.Uint8s, Dims: []any{1, in}}}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{{Op: "MatMulInteger", In: "x w zero shift", Out: "a"}, {Op: "Cast", In: "a", Out: "y", Attributes: infertest.Attributes{"to": 1}}},
		Weights: infertest.Weights{
			"w": infertest.Quantized(infertest.Int8s, []int{in, 3}, w...), "zero": infertest.Quantized(infertest.Uint8s, nil, zero), "shift": infertest.Quantized(infertest.Int8s, nil, shift),
		},
	}
	if got := infertest.DecodeFloats(runInSandbox(t, box, compileProgram(t, g), infertest.EncodeFloats(x))); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A quantised convolution matches its definition for grouped convolutions, odd channel counts, and
// padding, which represents zero.
func TestQuantizedConvolutions(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	rng := rand.New(rand.NewPCG(3, 4))
	for _, c := range []struct{ groups, in, out int }{{1, 5, 9}, {2, 6, 4}, {1, 1, 1}, {8, 8, 8}} {
		const side, zero, shift, rise = 5, 130, 3, 20
		each := c.in / c.groups
		x, w, bias, by := make([]float32, c.in*side*side), make([]int64, c.out*each*9), make([]int64, c.out), make([]float32, c.out)
		for i := range x {
			x[i] = float32(rng.IntN(256))
		}
		for i := range w {
			w[i] = rng.Int64N(256) - 128
		}
		for i := range bias {
			bias[i], by[i] = rng.Int64N(20_000)-10_000, float32(1+i)/16384
		}
		var want []float32
		for o := range c.out {
			for at := range side * side {
				sum := bias[o]
				for i := range each {
					for tap := range 9 {
						u, v := at%side+tap%3-1, at/side+tap/3-1
						if u >= 0 && v >= 0 && u < side && v < side {
							sum += (int64(x[((o/(c.out/c.groups))*each+i)*side*side+v*side+u]) - zero) * (w[(o*each+i)*9+tap] - shift)
						}
					}
				}
				n := math.RoundToEven(float64(float32(sum)*(0.5*by[o]/2))) + rise
				want = append(want, float32(min(max(n, 0), 255)))
			}
		}
		g := onnxtest.Graph{
			Inputs: infertest.Ports{{Name: "x", Type: infertest.Uint8s, Dims: []any{1, c.in, side, side}}}, Outputs: infertest.Ports{onnxtest.In("y")},
			Nodes: infertest.Nodes{{Op: "QLinearConv", In: "x half zero w by shift two rise bias", Out: "y", Attributes: infertest.Attributes{"group": c.groups, "pads": []int{1, 1, 1, 1}}}},
			Weights: infertest.Weights{
				"half": onnxtest.Floats(nil, 0.5), "two": onnxtest.Floats(nil, 2), "by": onnxtest.Floats([]int{c.out}, by...),
				"zero": infertest.Quantized(infertest.Uint8s, nil, zero), "shift": infertest.Quantized(infertest.Int8s, nil, shift), "rise": infertest.Quantized(infertest.Uint8s, nil, rise),
				"w": infertest.Quantized(infertest.Int8s, []int{c.out, each, 3, 3}, w...), "bias": infertest.Quantized(infertest.Int32s, []int{c.out}, bias...),
			},
		}
		if got := infertest.DecodeFloats(runInSandbox(t, box, compileProgram(t, g), infertest.EncodeFloats(x))); !slices.Equal(got, want) {
			t.Errorf("%d groups, %d to %d channels:\ngot  %v\nwant %v", c.groups, c.in, c.out, got, want)
		}
	}
}
