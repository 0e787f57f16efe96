package decodertest

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// A job keeps one plan in a sandbox, as a worker does, and with the same engine.
type job struct {
	*model
	box  *sandbox.Sandbox
	task sandbox.Task
}

func (m *model) load(cacheBytes int64) *job {
	check := func(err error) {
		if err != nil {
			m.t.Fatal(err)
		}
	}
	p, err := m.Plan(cacheBytes)
	check(err)
	encoded := make([]byte, p.Size())
	_, err = p.ReadAt(encoded, 0)
	check(err)
	program, memory := p.Kind.Shared(p.MemoryBytes)
	program, err = link.Bind(program, link.Settings{
		Memory: memory + 16<<20, Files: []link.File{{Name: interpreter.File, Shared: uint32(p.Size())}},
	})
	check(err)
	form, err := link.Prepare(program, false)
	check(err)
	j := &job{model: m, task: sandbox.Task{Module: wasm.Name(form.Metered), FuelLimit: 1 << 50, MaxOutput: 8 << 20}}
	j.task.Shared = &sandbox.Shared{Name: [32]byte{1}, Size: uint64(len(encoded)), Load: func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield(encoded, nil) }
	}}
	j.box, err = sandbox.New(sandbox.Config{Engine: sandbox.Engines()[0], MaxModuleMemory: 512 << 20})
	check(err)
	m.t.Cleanup(func() { j.box.Close() })
	check(j.box.Load(m.t.Context(), j.task.Module, form.Metered))
	return j
}

func (j *job) fuelOf(requests ...request) uint64 {
	j.task.Input = interpreter.EncodeChunk(requests)
	r, err := j.box.Run(j.t.Context(), j.task)
	if err != nil || r.Status != sandbox.OK {
		j.t.Fatalf("%v: %s", err, r.Detail)
	}
	return r.FuelUsed
}

func TestFuelIsEstimatedFromAbove(t *testing.T) {
	soaktest.SkipShort(t)
	shapes := []gguftest.Shape{
		smallShape,
		{Width: 8, Hidden: 8, Heads: 2, Layers: 1, Vocabulary: 20000},
		{Width: 4, Hidden: 4, Heads: 1, Groups: 1, Layers: 256, Vocabulary: 260},
	}
	for _, kind := range allTypes {
		shapes = append(shapes, gguftest.Shape{Type: kind, Layers: 1})
	}
	for _, shape := range shapes {
		m := open(t, gguftest.Model(shape).Bytes())
		j := m.load(m.CacheBytes(400))
		for _, r := range []request{
			{Tokens: []int32{1}, MaxTokens: 1, LogProbs: true, Alternatives: 20},
			{Tokens: []int32{1}, MaxTokens: 20, Temperature: 100, TopP: 0.999, LogProbs: true, Alternatives: 20},
			{Tokens: []int32{1}, MaxTokens: 16},
			{Tokens: make([]int32, 400), Scored: 1},
		} {
			used, estimate := j.fuelOf(r), m.Fuel(&r)
			if used > estimate || used < estimate/20 {
				t.Errorf("%+v uses %d fuel for %d positions, but the estimate is %d", shape, used, r.Positions(), estimate)
			}
		}
	}
}

func TestCommonPrefixIsComputedOnce(t *testing.T) {
	m := open(t, gguftest.Model(smallShape).Bytes())
	prefix := randomTokens(rand.New(rand.NewPCG(1, 2)), 300, m.Vocabulary)
	var requests []request
	for i := range int32(20) {
		requests = append(requests, request{Tokens: append(prefix[:300:300], i), MaxTokens: 2})
	}
	for _, texts := range []int64{1, plan.MaxTexts} {
		j := m.load(texts * m.CacheBytes(303))
		if one, all := j.fuelOf(requests[0]), j.fuelOf(requests...); all > 2*one {
			t.Errorf("with %d texts at a time, one request uses %d fuel, and twenty use %d", texts, one, all)
		}
	}
}

// BenchmarkTokens has the shape of SmolLM2-135M. Its first run finds the fuel of each step, and is not measured.
func BenchmarkTokens(b *testing.B) {
	for _, kind := range []gguf.Type{gguf.Q80, gguf.Q40} {
		m := open(b, gguftest.Model(gguftest.Shape{
			Type: kind, Layers: 30, Width: 576, Hidden: 1536, Heads: 9, Groups: 3, Vocabulary: 49152, TiesOutput: true,
		}).Bytes())
		j := m.load(plan.MaxTexts * m.CacheBytes(65))
		for _, texts := range []int{1, plan.MaxTexts} {
			b.Run(fmt.Sprint(kind, "/", texts), func(b *testing.B) {
				var requests []request
				for i := range texts {
					requests = append(requests, request{Tokens: []int32{int32(1000 + i)}, MaxTokens: 64})
				}
				j.fuelOf(requests...)
				var fuel uint64
				for b.Loop() {
					fuel = j.fuelOf(requests...)
				}
				b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N*64*texts), "ms/token")
				b.ReportMetric(float64(fuel)/float64(64*texts), "fuel/token")
			})
		}
	}
}
