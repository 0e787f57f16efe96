package sandbox

import (
	"bytes"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// decoderTask returns the module and the input with which the interpreter answers requests with a random model.
func decoderTask(t *testing.T, shape gguftest.Shape, requests []interpreter.Request) (module, input []byte) {
	const memory = 32 << 20
	f, err := gguf.Parse(gguftest.Model(shape).Bytes())
	if err != nil {
		t.Fatal(err)
	}
	d, err := plan.NewDecoder(f, make([]string, shape.Vocabulary), nil)
	if err != nil {
		t.Fatal(err)
	}
	p, err := d.Plan(plan.MaxTexts * d.CacheBytes(32))
	if err != nil {
		t.Fatal(err)
	}
	input = make([]byte, p.Size())
	if _, err := p.ReadAt(input, 0); err != nil {
		t.Fatal(err)
	}
	program, needs := p.Kind.Interpreter(memory)
	program, err = link.Bind(program, link.Settings{Memory: needs + memory})
	if err != nil {
		t.Fatal(err)
	}
	form, err := link.Prepare(program, false)
	if err != nil {
		t.Fatal(err)
	}
	return form.Metered, append(input, interpreter.EncodeChunk(requests)...)
}

func TestDecoderIsTheSameWithNativeSteps(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.SkipRace(t)
	var requests []interpreter.Request
	for i := range 9 { // The texts end one after another, so every number of rows occurs.
		requests = append(requests, interpreter.Request{
			Tokens: []int32{1, 7, 8, 9, int32(i)}, Scored: 2, MaxTokens: 2 + 2*i, Temperature: 1, TopP: 1, Seed: uint64(i), LogProbs: true,
		})
	}
	var engines []*engine
	for level := range vectorLevel() + 1 {
		e, err := newEngine(childConfig{engine: testEngine, maxPages: 2048, vectorLevel: level})
		if err != nil {
			t.Fatal(err)
		}
		defer e.close()
		engines = append(engines, e)
	}
	for _, kind := range []gguf.Type{gguf.F32, gguf.F16, gguf.Q80, gguf.Q40, gguf.Q50, gguf.Q4K, gguf.Q6K} {
		// The native loops unpack 1,024 terms at a time.
		module, input := decoderTask(t, gguftest.Shape{Type: kind, Layers: 1, Hidden: 1280, Vocabulary: 300}, requests)
		var want Result
		for level, e := range engines {
			got, replaced := runDecoder(t, e, module, input)
			if level == 0 {
				want = got
			} else if replaced < 300 {
				t.Errorf("%v: only %d steps were replaced at level %d", kind, replaced, level)
			}
			if got.Status != OK || got.FuelUsed != want.FuelUsed || !bytes.Equal(got.Output, want.Output) {
				t.Errorf("%v: level %d has the status %v and uses %d fuel; want %d and the same output", kind, level, got.Status, got.FuelUsed, want.FuelUsed)
			}
		}
	}
}

// runDecoder also returns the number of steps that were computed natively. It fails if any had to be left to the module.
func runDecoder(t *testing.T, e *engine, module, input []byte) (result Result, replaced int) {
	name := wasm.Name(module)
	if err := e.load(name, module); err != nil {
		t.Fatal(err)
	}
	steps := e.modules[name].steps
	if steps != nil {
		steps.Replaced = 0
	}
	err := e.run(runRequest{module: name, input: input, fuel: 1e11, maxOutput: 1 << 20}, func(r Result) error {
		result = r
		result.Output = bytes.Clone(r.Output)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if steps == nil {
		return result, 0
	}
	if steps.Fallbacks != 0 {
		t.Errorf("fallbacks: %b", steps.Fallbacks)
	}
	return result, steps.Replaced
}
