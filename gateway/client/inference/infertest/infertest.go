package infertest

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
)

// HalvingNetwork is a quantised network with two inputs. Each output is half of the corresponding
// input, plus or minus an eighth of the other.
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

// EncodeFloats encodes v as little-endian float32 values.
func EncodeFloats(v []float32) (b []byte) {
	for _, x := range v {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}

// FloatArray returns an .npy file that has v as a matrix with the given number of columns.
func FloatArray(v []float32, columns int) []byte {
	header := fmt.Sprintf("{'descr': '<f4', 'fortran_order': False, 'shape': (%d, %d), }\n", len(v)/columns, columns)
	file := binary.LittleEndian.AppendUint16([]byte("\x93NUMPY\x01\x00"), uint16(len(header)))
	return append(append(file, header...), EncodeFloats(v)...)
}

// DecodeFloats decodes little-endian float32 values.
func DecodeFloats(b []byte) []float32 {
	v := make([]float32, len(b)/4)
	for i := range v {
		v[i] = math.Float32frombits(binary.LittleEndian.Uint32(b[4*i:]))
	}
	return v
}

// Sequence returns the numbers 1 to n.
func Sequence(n int) []float32 {
	v := make([]float32, n)
	for i := range v {
		v[i] = float32(i + 1)
	}
	return v
}

// These aliases shorten the literals that describe a test network.
type (
	Ports      = []onnxtest.Port
	Nodes      = []onnxtest.Node
	Weights    = map[string]onnxtest.Tensor
	Attributes = map[string]any
)

// WriteFile writes a file in dir and fails the test on error.
func WriteFile(t *testing.T, dir, name string, data []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// DeepNetwork returns a network with three layers, a skip connection around the second, and an
// additional output after the first.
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
	Uint8s = 2 // ONNX's codes for the element types uint8, int8 and int32
	Int8s  = 3
	Int32s = 6
)

// Quantized returns an integer tensor of the given ONNX element type.
func Quantized(kind int64, dims []int, v ...int64) onnxtest.Tensor {
	return onnxtest.Tensor{Dims: dims, Ints: v, Type: kind}
}
