package inference

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// mustCompileKernel compiles g to a kernel for the given number of samples.
func mustCompileKernel(t *testing.T, g onnxtest.Graph, pixels *plan.Pixels, samples int) gpuKernel {
	t.Helper()
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	l, err := plan.List(m, nil, pixels)
	if err != nil {
		t.Fatal(err)
	}
	k, err := compileKernel(l, samples)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// compute runs the kernel on the CPU, as a worker without a GPU does.
func (k gpuKernel) compute(t *testing.T, box *sandbox.Sandbox, samples []byte) []byte {
	t.Helper()
	return runInSandbox(t, box, k.Text, slices.Concat(k.Weights, samples))
}

// A quantised network gives the same results whether it is compiled to a kernel or to a WebAssembly
// program.
func TestKernelMatchesProgram(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 1))
		g := onnxtest.Quantized(rng, 9)
		samples, dims := 1+rng.IntN(3), g.Inputs[0].Dims
		x := make([]float32, samples*dims[1].(int)*dims[2].(int)*dims[3].(int))
		for i := range x {
			x[i] = float32(3 * rng.NormFloat64())
		}
		in, program, pixels := infertest.EncodeFloats(x), compileProgram(t, g), (*plan.Pixels)(nil)
		if seed%4 == 3 { // image input
			pixels = &plan.Pixels{Axis: 1, By: make([]float32, dims[1].(int)), Shift: make([]float32, dims[1].(int))}
			for i := range pixels.By {
				pixels.By[i], pixels.Shift[i] = rng.Float32()/30, rng.Float32()-1
			}
			in, program = in[:len(x)], compileWithPixels(t, g, pixels)
		}
		want := runInSandbox(t, box, program, in)
		k := mustCompileKernel(t, g, pixels, samples)
		if got := k.compute(t, box, append(in, make([]byte, k.parsed.Input()-len(k.Weights)-len(in))...)); !bytes.Equal(got, want) {
			t.Errorf("seed %d: got %v, want %v", seed, infertest.DecodeFloats(got), infertest.DecodeFloats(want))
		}
	}
}

// Operators that cannot overflow are computed on quantised values by a kernel too.
func TestKernelClampsAndWidensBytes(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	for _, test := range []struct {
		node onnxtest.Node
		want []float32
	}{
		{onnxtest.Node{Op: "Relu", In: "q"}, []float32{0, 0, 4, 127}},
		{onnxtest.Node{Op: "Max", In: "q three"}, []float32{3, 3, 4, 127}},
		{onnxtest.Node{Op: "Min", In: "three q"}, []float32{-128, -2, 3, 3}},
		{onnxtest.Node{Op: "Cast", In: "q", Attributes: infertest.Attributes{"to": int(onnx.Int16)}}, []float32{-128, -2, 4, 127}},
	} {
		t.Run(test.node.Op, func(t *testing.T) {
			test.node.Out = "r"
			g := onnxtest.Graph{
				Inputs: infertest.Ports{onnxtest.In("x", 4)}, Outputs: infertest.Ports{onnxtest.In("y")},
				Nodes: infertest.Nodes{
					{Op: "QuantizeLinear", In: "x one zero", Out: "q"},
					test.node,
					{Op: "Cast", In: "r", Out: "y", Attributes: infertest.Attributes{"to": int(onnx.Float32)}},
				},
				Weights: infertest.Weights{
					"one": onnxtest.Floats(nil, 1), "zero": infertest.Quantized(int64(onnx.Int8), nil, 0), "three": infertest.Quantized(int64(onnx.Int8), nil, 3),
				},
			}
			in, want := infertest.EncodeFloats([]float32{-300, -2, 4, 300}), infertest.EncodeFloats(test.want)
			if got := mustCompileKernel(t, g, nil, 1).compute(t, box, in); !bytes.Equal(got, want) {
				t.Errorf("the kernel gives %v, want %v", infertest.DecodeFloats(got), test.want)
			}
			if got := runInSandbox(t, box, compileProgram(t, g), in); !bytes.Equal(got, want) {
				t.Errorf("the program gives %v, want %v", infertest.DecodeFloats(got), test.want)
			}
		})
	}
}

// compileWithPixels compiles g to a program that takes images, or numbers if pixels is nil.
func compileWithPixels(t *testing.T, g onnxtest.Graph, pixels *plan.Pixels) []byte {
	t.Helper()
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	p, err := plan.MakeForPixels(m, nil, pixels)
	if err != nil {
		t.Fatal(err)
	}
	program, _, err := interpreter.Program(p.Bytes, p.MemoryBytes)
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// Kernels emulate floating point with integers. The results must match float32 bit for bit.
func TestKernelFloatArithmetic(t *testing.T) {
	t.Parallel()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	const n = 1 << 13
	rng := rand.New(rand.NewPCG(5, 6))
	x, y := make([]float32, n), make([]float32, n)
	special := []uint32{0, 1 << 31, 1, 0x7fffff, 0x800000, 0x3f800000, 0x7f7fffff, 0x7f800000, 0xff800000, 0x7fc00000}
	for i := range n {
		a, b := rng.Uint32(), rng.Uint32()
		switch i % 4 {
		case 0: // nearly equal magnitudes
			b = a ^ 1<<31&rng.Uint32() ^ rng.Uint32N(1<<rng.IntN(28))
		case 1:
			a = special[rng.IntN(len(special))]
		case 2:
			b = special[rng.IntN(len(special))]
		}
		x[i], y[i] = math.Float32frombits(a), math.Float32frombits(b)
	}
	for op, of := range map[string]func(x, y float32) float32{
		"Add": func(x, y float32) float32 { return x + y },
		"Sub": func(x, y float32) float32 { return x - y },
		"Mul": func(x, y float32) float32 { return x * y },
		"Div": func(x, y float32) float32 { return x / y },
	} {
		k := mustCompileKernel(t, onnxtest.Graph{
			Inputs: infertest.Ports{onnxtest.In("x", n), onnxtest.In("y", n)}, Outputs: infertest.Ports{onnxtest.In("z")}, Nodes: infertest.Nodes{{Op: op, In: "x y", Out: "z"}},
		}, nil, 1)
		got := infertest.DecodeFloats(k.compute(t, box, infertest.EncodeFloats(slices.Concat(x, y))))
		for i := range got {
			if want := of(x[i], y[i]); math.Float32bits(got[i]) != math.Float32bits(want) && (got[i] == got[i] || want == want) {
				t.Fatalf("%s(%x, %x) = %x, want %x", op, math.Float32bits(x[i]), math.Float32bits(y[i]), math.Float32bits(got[i]), math.Float32bits(want))
			}
		}
	}
}

// The product of any integer sum and any scale is rounded as it would be in float32.
func TestKernelScaleRounding(t *testing.T) {
	t.Parallel()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	const n = 1 << 13
	rng := rand.New(rand.NewPCG(7, 8))
	sums, scales := make([]int64, n), make([]float32, n)
	for i := range n {
		sums[i] = int64(int32(rng.Uint32()) >> rng.IntN(32))
		scales[i] = float32(rng.Float64() * 300 / max(1, math.Abs(float64(sums[i]))))
		switch i % 8 {
		case 0: // powers of two produce rounding ties
			scales[i] = float32(math.Ldexp(1, -rng.IntN(31)))
		case 1:
			scales[i] = math.Float32frombits(rng.Uint32N(0x7f800000))
		}
	}
	k := mustCompileKernel(t, onnxtest.Graph{
		Inputs: infertest.Ports{{Name: "x", Type: infertest.Uint8s, Dims: []any{1, n, 1, 1}}}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{{Op: "QLinearConv", In: "x one zero w by zero one rise bias", Out: "y", Attributes: infertest.Attributes{"group": n}}},
		Weights: infertest.Weights{
			"one": onnxtest.Floats(nil, 1), "by": onnxtest.Floats([]int{n}, scales...), "zero": infertest.Quantized(infertest.Uint8s, nil, 0), "rise": infertest.Quantized(infertest.Uint8s, nil, 100),
			"w": infertest.Quantized(infertest.Uint8s, []int{n, 1, 1, 1}, make([]int64, n)...), "bias": infertest.Quantized(infertest.Int32s, []int{n}, sums...),
		},
	}, nil, 1)
	for i, got := range infertest.DecodeFloats(k.compute(t, box, make([]byte, 4*n))) {
		want := min(max(math.RoundToEven(float64(float32(sums[i])*scales[i]))+100, 0), 255)
		if got != float32(want) {
			t.Fatalf("%d times %x = %v, want %v", sums[i], math.Float32bits(scales[i]), got, want)
		}
	}
}

// A kernel's chunks have a fixed size, so the last chunk is padded, and the results for the padding
// are dropped.
func TestLastGPUChunkIsPadded(t *testing.T) {
	t.Parallel()
	n, err := NewNetwork(newWorkspace(), "halved.onnx", infertest.HalvingNetwork.Bytes(), NetworkOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s := &dataset.Samples{Count: 5, MaxPerChunk: 2, Read: func(_, count int) ([]byte, error) { return make([]byte, 8*count), nil }}
	b, padded, err := n.gpuBatch(s, defaultCapacity, 0, &submit.Request{})
	if err != nil || padded != 6 || b.Count() != 3 {
		t.Fatalf("%d chunks for %d samples, %v", b.Count(), padded, err)
	}
	for i := range 3 {
		if data, err := b.Load(i); err != nil || len(data) != b.Size(i) || len(data) != b.Size(0) {
			t.Errorf("chunk %d has %d bytes, but Size reports %d: %v", i, len(data), b.Size(i), err)
		}
	}
	var out bytes.Buffer
	r := &dataset.ResultWriter{Out: &out, Format: "csv", PaddedCount: padded}
	r.Begin(s, n.plan.Outputs)
	if _, err = r.Write(make([]byte, 6*8)); err == nil {
		err = r.Finish()
	}
	if err != nil || strings.Count(out.String(), "\n") != 6 {
		t.Errorf("%v\n%s", err, &out)
	}
}
