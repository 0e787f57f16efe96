package examples

import (
	"bytes"
	"encoding/binary"
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
)

// layer is one of the three layers in cnn8-model.bin. Its weights have eight bits, and its sums are
// multiplied by scale / 2^24.
type layer struct {
	scale   int32
	biases  []int64
	weights []int8
}

func readLayers(t *testing.T, shapes [3][2]int) (all [3]layer) {
	t.Helper()
	r := bytes.NewReader(cnnModel[4:])
	for i, n := range shapes {
		biases := make([]int32, n[0])
		all[i].weights = make([]int8, n[0]*n[1])
		for _, part := range []any{&all[i].scale, biases, all[i].weights} {
			if err := binary.Read(r, binary.LittleEndian, part); err != nil {
				t.Fatal(err)
			}
		}
		for _, b := range biases {
			all[i].biases = append(all[i].biases, int64(b))
		}
	}
	if r.Len() > 0 {
		t.Fatalf("the model has %d trailing bytes", r.Len())
	}
	return all
}

// fashionNetwork returns the trained weights of cnn8 as an ONNX network. The weights are stored
// unsigned, with a zero point of 128, because some runtimes accumulate signed weights in 16 bits,
// which overflows.
func fashionNetwork(t *testing.T) []byte {
	t.Helper()
	const zero = 128
	one := func(kind, n int64) onnxtest.Tensor { return onnxtest.Tensor{Type: kind, Ints: []int64{n}} }
	const uint8s, int32s = 2, 6
	layers := readLayers(t, [3][2]int{{8, 9}, {16, 9 * 8}, {classes, 7 * 7 * 16}})
	g := onnxtest.Graph{
		Producer: "shardy",
		Inputs:   []onnxtest.Port{{Name: "picture", Type: uint8s, Dims: []any{"batch", 1, 28, 28}}},
		Outputs:  []onnxtest.Port{{Name: "scores", Type: int32s, Dims: []any{"batch", classes}}},
		Weights: map[string]onnxtest.Tensor{
			"one": onnxtest.Floats(nil, 1), "none": one(uint8s, 0), "middle": one(uint8s, zero),
		},
	}
	at := "picture"
	for i, name := range []string{"first", "second"} {
		l, in := layers[i], []int{1, 8}[i]
		out := len(l.biases)
		w := onnxtest.Tensor{Type: uint8s, Dims: []int{out, in, 3, 3}}
		for o := range out {
			for c := range in {
				for k := range 9 {
					w.Ints = append(w.Ints, int64(l.weights[(k*in+c)*out+o])+zero)
				}
			}
		}
		g.Weights[name+"_weights"], g.Weights[name+"_biases"] = w, onnxtest.Tensor{Type: int32s, Dims: []int{out}, Ints: l.biases}
		g.Weights[name+"_scale"] = onnxtest.Floats(nil, float32(l.scale)/(1<<24))
		g.Nodes = append(g.Nodes,
			onnxtest.Node{
				Op: "QLinearConv", In: at + " one none " + name + "_weights " + name + "_scale middle one none " + name + "_biases", Out: name,
				Attributes: map[string]any{"pads": []int{1, 1, 1, 1}},
			},
			onnxtest.Node{Op: "MaxPool", In: name, Out: name + "_pool", Attributes: map[string]any{"kernel_shape": []int{2, 2}, "strides": []int{2, 2}}})
		at = name + "_pool"
	}
	last := onnxtest.Tensor{Type: uint8s, Dims: []int{7 * 7 * 16, classes}}
	for c := range 16 { // The layout is channels-first in ONNX and channels-last in cnn8.
		for pixel := range 7 * 7 {
			for o := range classes {
				last.Ints = append(last.Ints, int64(layers[2].weights[(o*7*7+pixel)*16+c])+zero)
			}
		}
	}
	g.Weights["last_weights"], g.Weights["last_biases"] = last, onnxtest.Tensor{Type: int32s, Dims: []int{classes}, Ints: layers[2].biases}
	g.Nodes = append(g.Nodes,
		onnxtest.Node{Op: "Flatten", In: at, Out: "features"},
		onnxtest.Node{Op: "MatMulInteger", In: "features last_weights none middle", Out: "products"},
		onnxtest.Node{Op: "Add", In: "products last_biases", Out: "scores"})
	return g.Bytes()
}

// TestFashionNetworkMatchesItsWeights checks that the committed ONNX file matches the trained
// weights. With -rewrite, it regenerates the file.
func TestFashionNetworkMatchesItsWeights(t *testing.T) {
	t.Parallel()
	made := fashionNetwork(t)
	if *rewrite {
		if err := os.WriteFile("data/fashion.onnx", made, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if !bytes.Equal(Fashion, made) {
		t.Error("data/fashion.onnx is out of date; regenerate it with -run TestFashionNetworkMatchesItsWeights -rewrite")
	}
}
