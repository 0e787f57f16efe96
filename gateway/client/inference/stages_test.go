package inference

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
)

// The output of a network is bit for bit the same for any number of stages.
func TestStagesPreserveOutput(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	m, err := onnx.Read(infertest.DeepNetwork().Bytes())
	if err != nil {
		t.Fatal(err)
	}
	whole, err := plan.Prepare(m, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	box, err := sandbox.New(sandbox.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close()
	var want []byte
	for count := 1; ; count++ {
		plans, err := whole.Stages(count)
		if err != nil {
			if count < 6 {
				t.Errorf("%d stages: %v", count, err)
			}
			break
		}
		data, largest := infertest.EncodeFloats(infertest.Sequence(80)), 0 // two samples
		for _, p := range plans {
			program, _, err := interpreter.Program(p.Bytes, p.MemoryBytes)
			if err != nil {
				t.Fatal(err)
			}
			data = runInSandbox(t, box, program, data)
			largest = max(largest, len(p.Bytes))
		}
		if count == 1 {
			want = data
		} else if !bytes.Equal(data, want) {
			t.Errorf("the output with %d stages differs from that with one", count)
		}
		if count == 3 && largest > 40*40*4+2000 {
			t.Errorf("the largest of three stages has %d bytes, more than one layer needs", largest)
		}
	}
}

// A network that does not fit in a job's memory is split into as many stages as necessary, or
// rejected if splitting cannot help.
func TestStageCountFollowsMemory(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	g := infertest.DeepNetwork()
	const n = 1000 // 4 MB of weights in each layer
	for name := range g.Weights {
		g.Weights[name] = onnxtest.Floats([]int{n, n}, make([]float32, n*n)...)
	}
	g.Inputs = infertest.Ports{onnxtest.In("x", 1, n)}
	m, err := onnx.Read(g.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	// the program and its output use 9 MiB
	for memory, want := range map[uint64]int{64 << 20: 1, 18 << 20: 2, 14 << 20: 3, 8 << 20: 0} {
		n := &Network{model: m, jobMemory: memory}
		if n.makePlan(nil); len(n.stages) != want || (n.planErr == nil) != (want > 0) {
			t.Errorf("%d MiB: got %d stages, want %d: %v", memory>>20, len(n.stages), want, n.planErr)
		}
	}
}

// With an orchestrator of an earlier release, a network gets memory for two copies of its weights, or is
// refused for that reason.
func TestEarlierOrchestratorNeedsTwoCopies(t *testing.T) {
	t.Parallel()
	const width = 2100 // 17 MiB of weights
	model := onnxtest.Graph{
		Inputs:  infertest.Ports{onnxtest.In("x", 1, width)},
		Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes:   infertest.Nodes{{Op: "MatMul", In: "x w", Out: "y"}},
		Weights: infertest.Weights{"w": onnxtest.Floats([]int{width, width}, make([]float32, width*width)...)},
	}.Bytes()
	n, err := NewNetwork(newWorkspace(), "wide.onnx", model, NetworkOptions{JobMiB: 32})
	if err != nil || n.planError() != nil {
		t.Fatal(err, n.planError())
	}
	if err := n.planTwoCopies(); err == nil || !strings.Contains(err.Error(), "upgrade the orchestrator") {
		t.Errorf("got %v, want a refusal that names the orchestrator", err)
	}
	n.jobMemory = DefaultJobMemory
	if err := n.planTwoCopies(); err != nil {
		t.Fatal(err)
	}
	if got := n.stages[0].settings(cost{}, n.jobMemory).Memory; got < 2*uint64(len(model)) {
		t.Errorf("a job has %d bytes, too few for two copies", got)
	}
	if _, err := link.Prepare([]byte(emptyProgram), false); err != nil {
		t.Errorf("the program that reveals the release is refused: %v", err)
	}
}

// If stages would pass too much data to each other, the refusal names the memory with which the network runs.
func TestRefusalNamesSufficientMemory(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	const rows, width = 2100, 2100 // 17 MiB for each weight, and for each intermediate result
	w := onnxtest.Floats([]int{width, width}, make([]float32, width*width)...)
	model := onnxtest.Graph{
		Inputs:  infertest.Ports{onnxtest.In("x", rows, 1)},
		Outputs: infertest.Ports{onnxtest.In("y")},
		Nodes: infertest.Nodes{
			{Op: "Add", In: "x t", Out: "a"},
			{Op: "MatMul", In: "a u", Out: "b"},
			{Op: "MatMul", In: "b v", Out: "c"},
			{Op: "MatMul", In: "c w", Out: "d"},
			{Op: "ReduceMax", In: "d", Out: "y"},
		},
		Weights: infertest.Weights{"t": w, "u": w, "v": w, "w": w},
	}.Bytes()
	for memory, want := range map[uint64]string{100: "per sample to each other: set --memory 128 ", 128: "<nil>"} {
		n, err := NewNetwork(newWorkspace(), "wide.onnx", model, NetworkOptions{JobMiB: memory})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(n.planError()); !strings.Contains(got, want) {
			t.Errorf("%d MiB: got %s, want %q", memory, got, want)
		}
	}
}
