package inference

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

// operatorTest is a network from a float32 input x to an output y, and one sample for it.
type operatorTest struct {
	opset   int64
	dims    []any
	nodes   infertest.Nodes
	weights infertest.Weights
	x       []float32
}

func (c operatorTest) run(t *testing.T, r *Runner) ([]byte, error) {
	t.Helper()
	plans, err := planStages(t, r, onnxtest.Graph{
		Opset: cmp.Or(c.opset, 23), Inputs: infertest.Ports{onnxtest.In("x", c.dims...)}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: c.nodes, Weights: c.weights,
	}, 1)
	if err != nil {
		return nil, err
	}
	return r.Run(t.Context(), plans[0], littleEndian(c.x))
}

func node(op, in, out string, attributes ...any) onnxtest.Node {
	n := onnxtest.Node{Op: op, In: in, Out: out, Attributes: infertest.Attributes{}}
	for i := 0; i < len(attributes); i += 2 {
		n.Attributes[attributes[i].(string)] = attributes[i+1]
	}
	return n
}

func intScalar(n int64) onnxtest.Tensor { return onnxtest.Tensor{Ints: []int64{n}} }

// These cases are not among the conformance tests that Debian provides, and need no Python.
func TestOperatorResults(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	type (
		nodes   = infertest.Nodes
		weights = infertest.Weights
	)
	floats, ints, count := onnxtest.Floats, onnxtest.Ints, infertest.Sequence
	nan, inf := float32(math.NaN()), float32(math.Inf(1))
	appendRow := onnxtest.Graph{
		Inputs: infertest.Ports{int64Port("i"), onnxtest.In("go"), onnxtest.In("list")}, Outputs: infertest.Ports{onnxtest.In("go"), onnxtest.In("longer")},
		Nodes: nodes{node("Gather", "x i", "row"), node("SequenceInsert", "list row zero", "longer")},
	}
	for name, c := range map[string]struct {
		operatorTest
		want []byte
	}{
		"TopK puts NaN first, and equal values in their order": {
			operatorTest{0, []any{6}, nodes{node("TopK", "x k", "v y")}, weights{"k": ints(5)}, []float32{-inf, float32(math.Copysign(0, -1)), 2, nan, 0, 2}},
			littleEndian([]int64{3, 2, 5, 1, 4}),
		},
		"TopK takes k from the sample": {
			operatorTest{0, []any{4}, nodes{node("ArgMax", "x", "k"), node("TopK", "x k", "y i", "largest", 0)}, nil, []float32{3, 1, 9, 2}},
			littleEndian([]uint32{1, 2}, []float32{1, 2}),
		},
		"NonMaxSuppression keeps a box whose overlap equals the threshold": {
			operatorTest{0, []any{1, 1, 3}, nodes{node("NonMaxSuppression", "boxes x most half", "y")}, weights{
				"boxes": floats([]int{1, 3, 4}, 0, 0, 2, 2, 0, 0, 2, 1, 2, 2, 0, 0.5), "most": ints(math.MaxInt64), "half": floats(nil, 0.5),
			}, []float32{0.9, 0.7, 0.8}},
			littleEndian([]uint32{2, 2, 3}, []int64{0, 0, 0, 0, 0, 1}),
		},
		"GatherElements accepts broadcast indices": {
			operatorTest{0, []any{2, 3}, nodes{node("Expand", "at shape", "all"), node("GatherElements", "x all", "y", "axis", 1)}, weights{"at": ints(-1, 0), "shape": ints(2, 2)}, count(6)},
			littleEndian([]float32{3, 1, 6, 4}),
		},
		"Einsum takes a trace": {
			operatorTest{0, []any{3, 3}, nodes{node("Einsum", "x", "y", "equation", "ii")}, nil, count(9)},
			littleEndian(float32(15)),
		},
		"Einsum sorts an implicit result, capitals first": {
			operatorTest{0, []any{2, 2}, nodes{node("Einsum", "w x", "y", "equation", "a k, k Z")}, weights{"w": floats([]int{2, 2}, 1, 10, 100, 0)}, count(4)},
			littleEndian([]float32{31, 100, 42, 200}),
		},
		"causal attention with equal scores averages the earlier values": {
			operatorTest{0, []any{1, 2, 1}, nodes{node("Attention", "q k x", "y", "is_causal", 1, "q_num_heads", 2, "kv_num_heads", 1)}, weights{
				"q": floats([]int{1, 2, 2}, 1, 2, 3, 4), "k": floats([]int{1, 2, 1}, 5, 5),
			}, []float32{2, 6}},
			littleEndian([]float32{2, 2, 4, 4}),
		},
		"RotaryEmbedding turns the second position by a right angle": {
			operatorTest{0, []any{1, 1, 2, 2}, nodes{node("RotaryEmbedding", "x cos sin", "y")}, weights{"cos": floats([]int{1, 2, 1}, 1, 0), "sin": floats([]int{1, 2, 1}, 0, 1)}, count(4)},
			littleEndian([]float32{1, 2, -4, 3}),
		},
		"RMSNormalization": {
			operatorTest{0, []any{4}, nodes{node("RMSNormalization", "x w", "y", "epsilon", float32(0))}, weights{"w": floats([]int{4}, 1, 2, 3, 4)}, []float32{0, 0, -8, 0}},
			littleEndian([]float32{0, 0, -6, 0}),
		},
		"GroupNormalization of opset 18 has parameters per group": {
			operatorTest{18, []any{1, 4}, nodes{node("GroupNormalization", "x w b", "y", "num_groups", 2, "epsilon", float32(0))}, weights{
				"w": floats([]int{2}, 1, 3), "b": floats([]int{2}, 0, 10),
			}, []float32{1, 5, 8, 4}},
			littleEndian([]float32{-1, 1, 13, 7}),
		},
		"AveragePool counts the padding, but not what ceil_mode adds": {
			operatorTest{0, []any{1, 1, 4}, nodes{
				node("AveragePool", "x", "y", "kernel_shape", []int{4}, "strides", []int{4}, "pads", []int{1, 1}, "ceil_mode", 1, "count_include_pad", 1),
			}, nil, count(4)},
			littleEndian([]float32{1.5, 2}),
		},
		"Resize of opset 10 rounds up when it shrinks": {
			operatorTest{10, []any{1, 5}, nodes{node("Resize", "x scales", "y")}, weights{"scales": floats([]int{2}, 1, 0.75)}, count(5)},
			littleEndian([]float32{1, 3, 4}),
		},
		"Resize aligns the corners of the result": {
			operatorTest{0, []any{4}, nodes{node("Resize", "x - scales", "y", "mode", "linear", "coordinate_transformation_mode", "align_corners")}, weights{"scales": floats([]int{1}, 0.6)}, count(4)},
			littleEndian([]float32{1, 4}),
		},
		"an operation on one part of a sequence leaves the others unchanged": {
			operatorTest{0, []any{2, 2}, nodes{
				node("Abs", "x", "a"), node("SplitToSequence", "a", "columns", "axis", 1, "keepdims", 0),
				node("SequenceAt", "columns last", "b"), node("Neg", "b", "c"), node("SequenceErase", "columns", "first"),
				node("SequenceInsert", "first c", "both"), node("ConcatFromSequence", "both", "y", "axis", 0, "new_axis", 1),
			}, weights{"last": intScalar(-1)}, count(4)},
			littleEndian([]float32{1, 3, -2, -4}),
		},
		"a loop fills a sequence": {
			operatorTest{0, []any{3, 2}, nodes{
				node("SplitToSequence", "x one", "rows"), node("SequenceLength", "rows", "n"), node("SequenceEmpty", "", "empty"),
				node("Loop", "n - empty", "reversed", "body", appendRow), node("ConcatFromSequence", "reversed", "y", "axis", 0),
			}, weights{"zero": intScalar(0), "one": intScalar(1)}, count(6)},
			littleEndian([]float32{5, 6, 3, 4, 1, 2}),
		},
		"FusedMatMul": {
			operatorTest{0, []any{2, 1}, nodes{node("com.microsoft:FusedMatMul", "x w", "y", "transA", 1, "transB", 1, "alpha", float32(0.5))}, weights{"w": floats([]int{2, 2}, 1, 2, 3, 4)}, count(2)},
			littleEndian([]float32{2.5, 5.5}),
		},
		"SkipLayerNormalization returns its sum unchanged": {
			operatorTest{0, []any{1, 1, 2}, nodes{node("com.microsoft:SkipLayerNormalization", "x x w", "n - - sum"), node("Mul", "n sum", "y")}, weights{"w": floats([]int{2}, 3, 5)}, count(2)},
			littleEndian([]float32{-6, 20}),
		},
		"DynamicQuantizeMatMul rounds its input": {
			operatorTest{0, []any{1, 2}, nodes{node("com.microsoft:DynamicQuantizeMatMul", "x w scale", "y")}, weights{
				"w": infertest.Quantized(infertest.Int8s, []int{2, 1}, 4, -1), "scale": floats(nil, 0.5),
			}, []float32{10.25, 255}},
			littleEndian(float32(-107.5)),
		},
	} {
		if got, err := c.run(t, &r); err != nil || !bytes.Equal(got, c.want) {
			t.Errorf("%s: got %x (as float32, %v), error %v; want %x", name, got, infertest.DecodeFloats(got), err, c.want)
		}
	}
}

// A fault in the network is refused at planning time, and one in a sample when that is computed.
func TestOperatorErrors(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	var r Runner
	defer r.Close()
	type nodes = infertest.Nodes
	toIndices, split := node("Cast", "x", "i", "to", int(onnx.Int64)), node("SplitToSequence", "x", "s")
	for _, c := range []struct {
		nodes    nodes
		inSample bool
		want     string
	}{
		{nodes{toIndices, node("GatherND", "x i", "y")}, true, "index 2 is out of range for an axis of size 2"},
		{nodes{toIndices, node("GatherElements", "x i", "y")}, true, "index 2 is out of range for an axis of size 2"},
		{nodes{toIndices, node("ScatterElements", "x i x", "y")}, true, "index 2 is out of range for an axis of size 2"},
		{nodes{toIndices, node("ReduceMax", "i", "k"), node("TopK", "x k", "y at")}, true, "k is 4, but the axis has 2 elements"},
		{nodes{node("TopK", "x three", "y at")}, false, "k is 3, but the axis has 2 elements"},
		{nodes{node("GatherND", "x x", "y")}, false, "the indices have the type float32"},
		{nodes{node("Einsum", "x", "y", "equation", "ijk->i")}, false, `the term "ijk" does not match an input with 2 axes`},
		{nodes{node("Einsum", "x", "y", "equation", "ij->ii")}, false, "has a label twice"},
		{nodes{split, node("SequenceAt", "s three", "y")}, false, "position 3 is out of range for a sequence of 2 tensors"},
		{nodes{split, node("Relu", "s", "y")}, false, "input 1 is a sequence"},
		{nodes{split, node("Identity", "s", "y")}, false, `the output "y" is a sequence`},
	} {
		_, err := operatorTest{0, []any{2, 2}, c.nodes, infertest.Weights{"three": onnxtest.Ints(3)}, infertest.Sequence(4)}.run(t, &r)
		if err == nil || !strings.Contains(err.Error(), c.want) || errors.As(err, new(*SampleError)) != c.inSample || errors.As(err, new(*plan.Error)) == c.inSample {
			t.Errorf("got the error %v of type %T, want %q", err, err, c.want)
		}
	}
}
