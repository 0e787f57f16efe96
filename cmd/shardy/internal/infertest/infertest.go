package infertest

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/actors/network/onnxtest"
)

// halved is a quantised network: it gives half of each number and a bit of the other.
var HalvingNetwork = onnxtest.Graph{
	Inputs: Ports{onnxtest.In("x", 1, 2)}, Outputs: Ports{onnxtest.In("y")},
	Nodes: Nodes{
		{Op: "QuantizeLinear", In: "x step zero", Out: "a"},
		{Op: "QLinearMatMul", In: "a step zero w step none step zero", Out: "b"},
		{Op: "DequantizeLinear", In: "b step zero", Out: "y"},
	},
	Weights: Weights{
		"step": onnxtest.Floats(nil, 0.125), "zero": Quantized(Uint8s, nil, 100), "none": Quantized(Int8s, nil, 0), "w": Quantized(Int8s, []int{2, 2}, 4, 1, -1, 4),
	},
}

func EncodeFloats(v []float32) (b []byte) {
	for _, x := range v {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}

func DecodeFloats(b []byte) []float32 {
	v := make([]float32, len(b)/4)
	for i := range v {
		v[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[4*i:]))
	}
	return v
}

// counted is 1, 2, 3, ...
func Sequence(n int) []float32 {
	v := make([]float32, n)
	for i := range v {
		v[i] = float32(i + 1)
	}
	return v
}

type (
	Ports      = []onnxtest.Port
	Nodes      = []onnxtest.Node
	Weights    = map[string]onnxtest.Tensor
	Attributes = map[string]any
)

func WriteFile(t *testing.T, dir, name string, data []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// deepNetwork has three layers, a way around the second one, and an output in its middle.
func DeepNetwork() onnxtest.Graph {
	rng := rand.New(rand.NewPCG(5, 6))
	matrix := func() onnxtest.Tensor {
		v := make([]float32, 40*40)
		for i := range v {
			v[i] = rng.Float32() - 0.5
		}
		return onnxtest.Floats([]int{40, 40}, v...)
	}
	return onnxtest.Graph{
		Inputs: Ports{onnxtest.In("x", 1, 40)}, Outputs: Ports{onnxtest.In("early"), onnxtest.In("y")},
		Nodes: Nodes{
			{Op: "MatMul", In: "x a", Out: "p"},
			{Op: "Tanh", In: "p", Out: "early"},
			{Op: "MatMul", In: "early b", Out: "q"},
			{Op: "Softmax", In: "q", Out: "r"},
			{Op: "Concat", In: "r early", Out: "s", Attributes: Attributes{"axis": 0}},
			{Op: "MatMul", In: "s c", Out: "t"},
			{Op: "Sigmoid", In: "t", Out: "y"},
		},
		Weights: Weights{"a": matrix(), "b": matrix(), "c": matrix()},
	}
}

const (
	Uint8s = 2 // types of ONNX
	Int8s  = 3
	Int32s = 6
)

func Quantized(kind int64, dims []int, v ...int64) onnxtest.Tensor {
	return onnxtest.Tensor{Dims: dims, Ints: v, Type: kind}
}
