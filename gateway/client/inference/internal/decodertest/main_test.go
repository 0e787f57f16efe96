package decodertest

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/inference"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/textmodel"
)

// runner is shared, so that the interpreter is compiled once. No test is parallel.
var runner inference.Runner

func TestMain(m *testing.M) {
	sandbox.ServeChild()
	code := m.Run()
	runner.Close()
	os.Exit(code)
}

type (
	request = interpreter.Request
	result  = interpreter.Result
)

var allTypes = []gguf.Type{gguf.F32, gguf.F16, gguf.Q80, gguf.Q40, gguf.Q50, gguf.Q4K, gguf.Q6K}

type model struct {
	*plan.Decoder
	t          testing.TB
	file       *gguf.File
	vocabulary *textmodel.Vocabulary
}

func open(t testing.TB, data []byte) *model {
	t.Helper()
	f, err := gguf.Parse(data)
	if err != nil {
		t.Fatal(err)
	}
	v, err := textmodel.ReadVocabulary(f)
	if err != nil {
		t.Fatal(err)
	}
	d, err := plan.NewDecoder(f, v.Pieces(), v.EndTokens())
	if err != nil {
		t.Fatal(err)
	}
	return &model{Decoder: d, t: t, file: f, vocabulary: v}
}

// run answers one chunk, with a cache for the given number of texts.
func (m *model) run(texts int, requests ...request) []result {
	m.t.Helper()
	longest := 0
	for _, r := range requests {
		longest = max(longest, r.Positions())
	}
	p, err := m.Plan(int64(texts) * m.CacheBytes(longest))
	if err != nil {
		m.t.Fatal(err)
	}
	output, err := runner.Run(m.t.Context(), p, interpreter.EncodeChunk(requests))
	if err != nil {
		m.t.Fatal(err)
	}
	rest := bytes.NewReader(output)
	results, err := interpreter.ReadResults(rest, requests, m.Vocabulary)
	if err != nil || rest.Len() > 0 {
		m.t.Fatalf("%v, with %d bytes left", err, rest.Len())
	}
	return results
}

func randomTokens(random *rand.Rand, n, vocabulary int) []int32 {
	tokens := make([]int32, n)
	for i := range tokens {
		tokens[i] = int32(random.IntN(vocabulary))
	}
	return tokens
}
