package inference

import (
	"bytes"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

func TestVariantsShareWeightsAndEqualSeparatePlans(t *testing.T) {
	const width = 96
	numbers := infertest.Sequence(3 * width * width)
	g := onnxtest.Graph{
		Inputs: []onnxtest.Port{onnxtest.In("x", 1, "rows", width)}, Outputs: []onnxtest.Port{onnxtest.In("y")},
		Nodes: []onnxtest.Node{
			{Op: "MatMul", In: "x u", Out: "a"},
			{Op: "Softmax", In: "a", Out: "b"},
			{Op: "MatMul", In: "b v", Out: "c"},
			{Op: "MatMul", In: "c w", Out: "d"},
			// One matrix is used with two biases, and a quantised one with two zero points.
			{Op: "MatMul", In: "d w", Out: "e"},
			{Op: "Add", In: "e bias", Out: "f"},
			{Op: "DynamicQuantizeLinear", In: "f", Out: "g scale zero"},
			{Op: "MatMulInteger", In: "g q zero", Out: "h"},
			{Op: "MatMulInteger", In: "g q zero three", Out: "i"},
			{Op: "Add", In: "h i", Out: "y"},
		},
		Weights: map[string]onnxtest.Tensor{
			"bias":  onnxtest.Floats([]int{width}, infertest.Sequence(width)...),
			"q":     infertest.Quantized(int64(onnx.Int8), []int{width, 1}, slices.Repeat([]int64{1, -2, 5}, width/3)...),
			"three": infertest.Quantized(int64(onnx.Int8), nil, 3),
		},
	}
	for i, name := range []string{"u", "v", "w"} {
		numbers[i*width*width] = float32(i) // makes the matrices differ
		g.Weights[name] = onnxtest.Floats([]int{width, width}, numbers[i*width*width:][:width*width]...)
	}
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	var runner Runner
	defer runner.Close()
	run := func(n *plan.Network, stages int, data []byte) (results []byte, planBytes int) {
		t.Helper()
		plans, err := n.Stages(stages)
		for _, p := range plans {
			if data, err = runner.Run(t.Context(), p, data); err != nil {
				break
			}
			planBytes += len(p.Bytes)
		}
		if err != nil {
			t.Fatal(err)
		}
		return data, planBytes
	}

	sizes := []map[string][]int{{"x": {1, 2, width}}, {"x": {1, 5, width}}, {"x": {1, 24, width}}}
	var samples, want []byte
	for _, variant := range []int{1, 2, 0, 1} {
		n, err := plan.Options{Sizes: sizes[variant]}.Prepare(m)
		if err != nil {
			t.Fatal(err)
		}
		sample := infertest.EncodeFloats(infertest.Sequence(sizes[variant]["x"][1] * width))
		result, _ := run(n, 1, sample)
		samples, want = slices.Concat(samples, infertest.EncodeFloats([]float32{float32(variant)}), sample), append(want, result...)
	}
	n, err := plan.Options{}.PrepareVariants(m, sizes)
	if err != nil {
		t.Fatal(err)
	}
	for stages := 1; stages <= 3; stages++ {
		got, planBytes := run(n, stages, samples)
		if !bytes.Equal(got, want) {
			t.Errorf("%d stages: the results differ from those of separate plans", stages)
		}
		if weights := int(n.WeightBytes()); planBytes > weights+weights/8 {
			t.Errorf("%d stages: the plans have %d bytes for %d bytes of weights", stages, planBytes, weights)
		}
	}
}
