package engines

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
)

// Each matrix of the model has another type.
func TestLanguageModel(t *testing.T) {
	fleet := newFleet(t)
	shape := gguftest.Shape{Architecture: "qwen3", Layers: 1, Hidden: 256, Vocabulary: 300}
	model := gguftest.Model(shape)
	for name, kind := range map[string]gguf.Type{
		"attn_q": gguf.F16, "attn_k": gguf.Q80, "attn_v": gguf.Q40, "ffn_gate": gguf.Q50, "ffn_up": gguf.Q4K, "ffn_down": gguf.Q6K,
	} {
		shape.Type = kind
		*model.Tensor("blk.0." + name + ".weight") = *gguftest.Model(shape).Tensor("blk.0." + name + ".weight")
	}
	f, err := gguf.Parse(model.Bytes())
	check(t, err)
	d, err := plan.NewDecoder(f, make([]string, shape.Vocabulary), []int32{2})
	check(t, err)
	p, err := d.Plan(plan.MaxTexts * d.CacheBytes(16))
	check(t, err)
	encoded := make([]byte, p.Size())
	_, err = p.ReadAt(encoded, 0)
	check(t, err)
	program, memory, err := p.Kind.Program(encoded, p.MemoryBytes)
	check(t, err)
	program, err = link.Bind(program, link.Settings{Memory: memory + 8<<20})
	check(t, err)

	random := rand.New(rand.NewPCG(1, 2))
	var requests []interpreter.Request
	for i := range 200 {
		requests = append(requests, interpreter.Request{
			Tokens: []int32{1, random.Int32N(300), random.Int32N(300)}, Scored: i % 2, MaxTokens: random.IntN(6),
			Temperature: float32(i % 3), TopK: i % 7, TopP: 1 - float32(i%5)/10, Seed: uint64(i), LogProbs: true, Alternatives: 2,
		})
	}
	r := fleet.compare(t, task{Module: program, Input: interpreter.EncodeChunk(requests), Fuel: 1e11})
	_, err = interpreter.ReadResults(bytes.NewReader(r.Output), requests, shape.Vocabulary)
	check(t, err)
}
