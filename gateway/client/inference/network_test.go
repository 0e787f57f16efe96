package inference

import (
	"bytes"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// runInV8 runs the programs in dir with Node.js.
func runInV8(t *testing.T, dir string) {
	t.Helper()
	node, err := exec.LookPath("node")
	soaktest.Need(t, err)
	if out, err := exec.CommandContext(t.Context(), node, "testdata/infer.mjs", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// runInSandbox runs a program on input as a worker does.
func runInSandbox(t *testing.T, box *sandbox.Sandbox, program, input []byte, shared ...[]byte) []byte {
	t.Helper()
	form, err := link.Prepare(program, false)
	if err != nil {
		t.Fatal(err)
	}
	name := wasm.Name(form.Metered)
	if err := box.Load(t.Context(), name, form.Metered); err != nil {
		t.Fatal(err)
	}
	res, err := box.Run(t.Context(), sandbox.Task{Module: name, Shared: submit.SharedData(&submit.Chunks{InMemory: shared}), Input: input, FuelLimit: 1 << 32})
	if err != nil || res.Status != sandbox.OK {
		t.Fatal(err, res)
	}
	return res.Output
}

func compileProgram(t *testing.T, g onnxtest.Graph) []byte {
	t.Helper()
	return compileWithPixels(t, g, nil)
}

// networks are small enough that their expected outputs can be checked with pencil and paper.
var networks = map[string]struct {
	onnxtest.Graph
	in, want []float32
}{
	// Sum each element with its neighbours, multiply by 2, subtract 20, and clamp at zero.
	"convolution": {onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", 1, 1, 3, 3)}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{
			{Op: "Conv", In: "x w", Out: "a", Attributes: infertest.Attributes{"pads": []int{1, 1, 1, 1}}},
			{Op: "Mul", In: "a two", Out: "b"},
			{Op: "Sub", In: "b twenty", Out: "c"},
			{Op: "Relu", In: "c", Out: "y"},
		},
		Weights: infertest.Weights{
			"w": onnxtest.Floats([]int{1, 1, 3, 3}, 1, 1, 1, 1, 1, 1, 1, 1, 1), "two": onnxtest.Floats(nil, 2), "twenty": onnxtest.Floats(nil, 20),
		},
	}, infertest.Sequence(9), []float32{4, 22, 12, 34, 70, 46, 28, 58, 36}},
	// Expand each pixel to a 1 x 2 block, double the first channel, and clamp at 9.
	"growing": {onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", 1, 1, 2, 2)}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{
			{Op: "ConvTranspose", In: "x w bias", Out: "a", Attributes: infertest.Attributes{"strides": []int{1, 2}}},
			{Op: "Mul", In: "a scale", Out: "b"},
			{Op: "Clip", In: "b - top", Out: "y"},
		},
		Weights: infertest.Weights{
			"w": onnxtest.Floats([]int{1, 2, 1, 2}, 1, 10, 100, 2), "bias": onnxtest.Floats([]int{2}, 0, -100),
			"scale": onnxtest.Floats([]int{1, 2, 1, 1}, 2, 1), "top": onnxtest.Floats(nil, 9),
		},
	}, []float32{0, 1, 2, 3}, []float32{0, 0, 2, 9, 4, 9, 6, 9, -100, -100, 0, -98, 9, -96, 9, -94}},
	// Swap the two channels, append them to the original ones, and transpose.
	"moving": {onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", 1, 2, 1, 2)}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{
			{Op: "Gather", In: "x turned", Out: "a", Attributes: infertest.Attributes{"axis": 1}},
			{Op: "Concat", In: "x a", Out: "b", Attributes: infertest.Attributes{"axis": 1}},
			{Op: "Transpose", In: "b", Out: "y", Attributes: infertest.Attributes{"perm": []int{0, 3, 2, 1}}},
		},
		Weights: infertest.Weights{"turned": onnxtest.Ints(1, 0)},
	}, infertest.Sequence(4), []float32{1, 3, 3, 1, 2, 4, 4, 2}},
	// Attention over two tokens. Equal scores give the mean of the values.
	"attention": {onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", 1, 2, 2)}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{
			{Op: "Sub", In: "x x", Out: "zero"},
			{Op: "Transpose", In: "x", Out: "t", Attributes: infertest.Attributes{"perm": []int{0, 2, 1}}},
			{Op: "MatMul", In: "zero t", Out: "a"},
			{Op: "Softmax", In: "a", Out: "b"},
			{Op: "MatMul", In: "b x", Out: "y"},
		},
	}, infertest.Sequence(4), []float32{2, 3, 2, 3}},
	// Double the input if its sum exceeds 5, otherwise negate it. Both branches use the same name
	// for their output.
	"choosing": {onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", 1, 2)}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{
			{Op: "ReduceSum", In: "x", Out: "sum", Attributes: infertest.Attributes{"keepdims": 0}},
			{Op: "Greater", In: "sum five", Out: "much"},
			{Op: "If", In: "much", Out: "y", Attributes: infertest.Attributes{
				"then_branch": onnxtest.Graph{Outputs: infertest.Ports{onnxtest.In("z")}, Nodes: infertest.Nodes{{Op: "Add", In: "x x", Out: "z"}}},
				"else_branch": onnxtest.Graph{Outputs: infertest.Ports{onnxtest.In("z")}, Nodes: infertest.Nodes{{Op: "Neg", In: "x", Out: "z"}}},
			}},
		},
		Weights: infertest.Weights{"five": onnxtest.Floats(nil, 5)},
	}, []float32{1, 2, 3, 4}, []float32{-1, -2, 6, 8}},
	// Each of three iterations subtracts x from the loop-carried value and also outputs the
	// intermediate result.
	"turning": {onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", 2)}, Outputs: infertest.Ports{onnxtest.In("y"), onnxtest.In("all")},
		Nodes: infertest.Nodes{{Op: "Loop", In: "three go begin", Out: "y all", Attributes: infertest.Attributes{"body": onnxtest.Graph{
			Inputs: infertest.Ports{{Name: "i", Type: 7}, {Name: "on", Type: 9}, onnxtest.In("was", 2)}, Outputs: infertest.Ports{onnxtest.In("on"), onnxtest.In("now"), onnxtest.In("seen")},
			Nodes: infertest.Nodes{{Op: "Neg", In: "x", Out: "less"}, {Op: "Add", In: "was less", Out: "now"}, {Op: "Identity", In: "now", Out: "seen"}},
		}}}},
		Weights: infertest.Weights{"three": onnxtest.Ints(3), "go": onnxtest.Ints(1), "begin": onnxtest.Floats([]int{2}, 10, 20)},
	}, []float32{1, 2}, []float32{7, 14, 9, 18, 8, 16, 7, 14}},
	// A GRU with half-open gates. Each new state is the mean of tanh(0.5) and the previous state.
	"memory": {onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", 2, 1, 1)}, Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{{Op: "GRU", In: "x w r", Out: "y", Attributes: infertest.Attributes{"hidden_size": 1}}},
		Weights: infertest.Weights{
			"w": onnxtest.Floats([]int{1, 3, 1}, 0, 0, 0.5), "r": onnxtest.Floats([]int{1, 3, 1}, 0, 0, 0),
		},
	}, []float32{1, 1}, []float32{0.231058579, 0.346587868}},
}

// The networks give the expected outputs, and these are bit for bit the same in V8 and, with fuel
// metering, in wazero.
func TestEnginesAgreeOnNetworks(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	dir := t.TempDir()
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	outputs := map[string][]byte{}
	for name, n := range networks {
		program := compileProgram(t, n.Graph)
		outputs[name] = runInSandbox(t, box, program, infertest.EncodeFloats(n.in))
		got := infertest.DecodeFloats(outputs[name])
		if !slices.EqualFunc(got, n.want, func(a, b float32) bool { return math.Abs(float64(a-b)) <= 1e-7 }) {
			t.Errorf("%s: got %v, want %v", name, got, n.want)
		}
		infertest.WriteFile(t, dir, name+".wasm", program)
		infertest.WriteFile(t, dir, name+".in", infertest.EncodeFloats(n.in))
	}
	runInV8(t, dir)
	for name, want := range outputs {
		if got, err := os.ReadFile(filepath.Join(dir, name+".out")); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: V8 gives %v, wazero %v, %v", name, infertest.DecodeFloats(got), infertest.DecodeFloats(want), err)
		}
	}
}

// A plan that is too large to embed in the program is passed as a shared file.
func TestLargeNetwork(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	const n = 2100 // 17 MiB of weights: twice the identity matrix
	weight := make([]float32, n*n)
	for i := range n {
		weight[i*n+i] = 2
	}
	g := onnxtest.Graph{
		Inputs: infertest.Ports{onnxtest.In("x", 1, n)}, Outputs: infertest.Ports{onnxtest.In("y")}, Nodes: infertest.Nodes{{Op: "MatMul", In: "x w", Out: "y"}},
		Weights: infertest.Weights{"w": onnxtest.Floats([]int{n, n}, weight...)},
	}
	file := filepath.Join(t.TempDir(), "large.onnx")
	infertest.WriteFile(t, filepath.Dir(file), "large.onnx", g.Bytes())
	network, err := OpenNetwork(newWorkspace(), file, NetworkOptions{})
	if err != nil || network.planErr != nil {
		t.Fatal(err, network.planErr)
	}
	defer network.Close()
	works, err := network.stageWork(network.sampleCosts()(0), defaultCapacity, &submit.Request{})
	if err != nil || len(works) != 1 || len(works[0].Module) > 1<<20 || works[0].Shared.Count() != 2 {
		t.Fatal(works, err)
	}
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	parts := make([][]byte, 2)
	for i := range parts {
		parts[i], err = works[0].Shared.Chunk(i)
		if err != nil {
			t.Fatal(err)
		}
	}
	sample := infertest.EncodeFloats(infertest.Sequence(n))
	got := infertest.DecodeFloats(runInSandbox(t, box, works[0].Module, sample, parts...))
	for i, x := range got {
		if x != float32(2*(i+1)) {
			t.Fatalf("got wrong value %g at index %d", x, i)
		}
	}
}

// The table of operators in the manual matches the supported operators.
func TestManualListsOperators(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile("../../../docs/reference/network-operators.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(manual), "## Operators")
	table, _, _ = strings.Cut(table, "\n#")
	var named []string
	for line := range strings.SplitSeq(table, "\n") {
		if cells := strings.Split(line, "|"); len(cells) > 3 && cells[2] != " --- " && cells[2] != " operators " {
			named = append(named, strings.Split(strings.TrimSpace(cells[2]), ", ")...)
		}
	}
	if slices.Sort(named); !slices.Equal(named, plan.Operators()) {
		t.Errorf("the manual has\n%v\nthe program has\n%v", named, plan.Operators())
	}
}

// newWorkspace returns a workspace with the user's cache, because the interpreter takes seconds to compile.
func newWorkspace() *submit.Workspace {
	return &submit.Workspace{CacheDir: func(name string) string {
		base, err := os.UserCacheDir()
		dir := filepath.Join(base, "shardy", name)
		if err != nil || os.MkdirAll(dir, 0o700) != nil {
			return ""
		}
		return dir
	}}
}
