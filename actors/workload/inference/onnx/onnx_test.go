package onnx_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
)

// small is a network that uses most features of the format.
var small = onnxtest.Graph{
	Inputs:  []onnxtest.Port{onnxtest.In("x", "batch", 2)},
	Outputs: []onnxtest.Port{onnxtest.In("y", "batch", 2)},
	Nodes: []onnxtest.Node{
		{Op: "MatMul", In: "x w", Out: "a"},
		{Op: "Clip", In: "a - top", Out: "y", Attributes: map[string]any{"to": 3, "names": []string{"a", "b"}, "alpha": float32(0.5), "pads": []int{1, -1}}},
	},
	Weights:  map[string]onnxtest.Tensor{"w": onnxtest.Floats([]int{2, 2}, 1, 2, 3, 4.5), "top": onnxtest.Ints(6)},
	Metadata: map[string]string{"Image.NominalPixelRange": "Normalized_0_1"},
}

func TestRead(t *testing.T) {
	m, err := onnx.Read(small.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	g := m.Graph
	if m.Opset != 17 || m.Producer != "onnxtest" || len(g.Nodes) != 2 || g.Parameters() != 4 || m.Metadata["Image.NominalPixelRange"] != "Normalized_0_1" {
		t.Errorf("%+v", m)
	}
	if in := g.Inputs[0]; in.Name != "x" || in.Type != onnx.Float32 || in.Dims[0].String() != "batch" || in.Dims[1].Size != 2 {
		t.Errorf("%+v", in)
	}
	w, err := g.Weights["w"].Floats()
	if err != nil || !slices.Equal(w, []float32{1, 2, 3, 4.5}) {
		t.Errorf("%v %v", w, err)
	}
	clip := g.Nodes[1]
	if !slices.Equal(clip.Inputs, []string{"a", "", "top"}) || clip.Describe() != `node "the y" (Clip)` {
		t.Errorf("%+v", clip)
	}
	a := clip.Attributes
	if a["to"].Int != 3 || a["alpha"].Float != 0.5 || !slices.Equal(a["pads"].Ints, []int64{1, -1}) || !slices.Equal(a["names"].Texts, []string{"a", "b"}) {
		t.Errorf("%+v", a)
	}
}

// The error for a file in another format names that format.
func TestRefusals(t *testing.T) {
	whole := small.Bytes()
	short := small
	short.Weights = map[string]onnxtest.Tensor{"w": onnxtest.Floats([]int{2, 2}, 1, 2, 3)}
	huge := small
	huge.Weights = map[string]onnxtest.Tensor{"w": onnxtest.Floats([]int{1 << 30, 1 << 30, 1 << 30}, 1)}
	for _, c := range []struct {
		name string
		file []byte
		want string
	}{
		{"nothing", nil, "an empty file"},
		{"half", whole[:len(whole)*2/3], "damaged or truncated"},
		{"text", []byte("<html>"), "this is text"},
		{"archive", []byte("PK\x03\x04rest"), "ZIP archive"},
		{"pointer", []byte("version https://git-lfs.github.com/spec/v1\n"), "git lfs pull"},
		{"noise", []byte("\x93NUMPY\x01\x00v\x00"), "not an ONNX file"},
		{"no network", []byte{8, 8}, "contains no network"},
		{"too few values", short.Bytes(), `the number of values in weight "w" does not match its shape [2 2]`},
		{"invalid shape", huge.Bytes(), `weight "w" has an invalid shape`},
	} {
		_, err := onnx.Read(c.file)
		if _, typed := errors.AsType[*onnx.Error](err); !typed || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

func TestExternalWeights(t *testing.T) {
	g := small
	g.Weights = map[string]onnxtest.Tensor{"w": {Dims: []int{1}, File: "weights.bin"}}
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	w := m.Graph.Weights["w"]
	if _, err := w.Floats(); err == nil || !strings.Contains(err.Error(), "weights.bin is missing") {
		t.Errorf("%v", err)
	}
	if err := w.Attach("w", []byte{0, 0}); err == nil || !strings.Contains(err.Error(), "beyond the end of weights.bin") {
		t.Errorf("%v", err)
	}
	if err := w.Attach("w", []byte{0, 0, 128, 63}); err != nil {
		t.Fatal(err)
	}
	if f, err := w.Floats(); err != nil || f[0] != 1 {
		t.Errorf("%v %v", f, err)
	}
}

// FuzzRead checks that Read returns a model or an *Error for any input, and that decoding the
// model's weights does not panic.
func FuzzRead(f *testing.F) {
	for _, g := range []onnxtest.Graph{small, unsorted, withFunctions, classifier} {
		f.Add(g.Bytes())
	}
	f.Add([]byte("\x3a\x0c\x2a\x0a\x08\x01\x10\x0b\x22\x04\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := onnx.Read(b)
		if err != nil {
			if _, typed := errors.AsType[*onnx.Error](err); !typed {
				t.Fatalf("untyped error: %v", err)
			}
			return
		}
		if kept := m.Graph.WithOutputs(m.Graph.Outputs); len(kept.Nodes) > len(m.Graph.Nodes) {
			t.Fatal("selecting outputs added nodes")
		}
		for _, w := range m.Graph.Tensors() {
			if w.Count() < 1<<20 {
				_, _ = w.Floats()
				_, _ = w.Ints()
				_, _ = w.Float64s()
				_, _ = w.Strings()
			}
		}
	})
}
