package tab

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
)

// A tab runs a network's module unchanged, while the other worker replaces its steps with native kernels. They agree
// only if both the output and the fuel are equal.
func TestTabAgreesWithNativeKernels(t *testing.T) {
	soaktest.Only(t)
	const width, samples = 70, 60
	browser := browsertest.Start(t)
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1, "--memory", "256")
	tab := join(s, browser)
	awaitState(tab, "Ready", "Working")
	s.AwaitIdle(2)

	random := rand.New(rand.NewPCG(1, 2))
	numbers := func(n int) (values []float32) {
		for range n {
			values = append(values, float32(random.NormFloat64()/3))
		}
		return values
	}
	network := onnxtest.Graph{
		Inputs:  []onnxtest.Port{onnxtest.In("x", 1, width)},
		Outputs: []onnxtest.Port{onnxtest.In("y", 1, width)},
		Weights: map[string]onnxtest.Tensor{"w": onnxtest.Floats([]int{width, width}, numbers(width*width)...)},
		Nodes: []onnxtest.Node{
			{Op: "MatMul", In: "x w", Out: "sums"},
			{Op: "Erf", In: "sums", Out: "hidden"},
			{Op: "MatMul", In: "hidden w", Out: "scores"},
			{Op: "Softmax", In: "scores", Out: "y"},
		},
	}
	var table []byte
	toRow := strings.NewReplacer("[", "", " ", ",", "]", "\n")
	for range samples {
		table = append(table, toRow.Replace(fmt.Sprint(numbers(width)))...)
	}
	s.MustRun("infer", s.WriteFile("net.onnx", network.Bytes()), "--input", s.WriteFile("x.csv", table), "--chunk-samples", "10")

	tab.Await(`Number(document.getElementById("agreed").textContent) >= 6`)
	s.Stop()
	if contradicted := s.ReadHistory().Contradicted(); len(contradicted) > 0 {
		t.Errorf("verdicts contradicted these workers: %v", contradicted)
	}
}

// Every chunk needs the votes of both workers, and the rows must equal those of this machine in another order.
func TestTabGeneratesTheSameTexts(t *testing.T) {
	soaktest.Only(t)
	browser := browsertest.Start(t)
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1, "--memory", "256")
	tab := join(s, browser)
	awaitState(tab, "Ready", "Working")
	s.AwaitIdle(2)

	model := s.WriteFile("m.gguf", gguftest.Model(gguftest.Shape{Architecture: "qwen3", Type: gguf.Q4K}).Bytes())
	var prompts []string
	for i := range 200 {
		prompts = append(prompts, fmt.Sprintln("text", i*i))
	}
	generate := func(flags ...string) []string {
		input := s.WriteFile("prompts.txt", []byte(strings.Join(prompts, "")))
		args := []string{"generate", model, "--input", input, "--max-tokens", "8", "--top-p", "0.9", "--logprobs"}
		return slices.Sorted(strings.Lines(s.MustRun(append(args, flags...)...).Out))
	}
	got := generate("--chunk-rows", "23")
	slices.Reverse(prompts)
	if want := generate("--local"); len(got) != len(prompts) || !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}

	tab.Await(`Number(document.getElementById("agreed").textContent) >= 9`)
	s.Stop()
	if contradicted := s.ReadHistory().Contradicted(); len(contradicted) > 0 {
		t.Errorf("verdicts contradicted these workers: %v", contradicted)
	}
}
