package decodertest

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A llamaServer is a process of llama.cpp with one model.
type llamaServer struct {
	t      *testing.T
	client http.Client
}

// startLlama has llama.cpp convert the model to float32 first. With quantised weights it would round the activations to 8 bits,
// and that error could hide ours.
func startLlama(t *testing.T, data []byte) *llamaServer {
	soaktest.NeedExtra(t, soaktest.Programs("llama-server", "llama-quantize"))
	dir, err := os.MkdirTemp("", "llama") // The path of a socket must be short.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	file, socket := filepath.Join(dir, "model.gguf"), filepath.Join(dir, "llama.sock")
	if err := os.WriteFile(file+".in", data, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "llama-quantize", "--allow-requantize", file+".in", file, "F32", "1").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var log bytes.Buffer
	process := exec.CommandContext(t.Context(), "llama-server", "--model", file, "--host", socket, "--offline",
		"--threads", "1", "--parallel", "1", "--ctx-size", "2048", "--flash-attn", "off", "--no-warmup")
	process.Env = append(os.Environ(), "OPENBLAS_NUM_THREADS=1", "MKL_NUM_THREADS=1", "OMP_NUM_THREADS=1")
	process.Stderr = &log
	if err := process.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		_ = process.Wait() // The end of the test kills it.
		close(ended)
	}()
	t.Cleanup(func() { <-ended })

	s := &llamaServer{t: t}
	s.client.Transport = &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	for {
		if response, err := s.client.Get("http://llama.invalid/health"); err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return s
			}
		}
		select {
		case <-ended:
			t.Fatalf("llama-server has ended:\n%s", &log)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

type llamaAnswer struct {
	Tokens        []int32
	Probabilities []struct {
		Top []struct {
			ID      int32
			LogProb float64
		} `json:"top_logprobs"`
	} `json:"completion_probabilities"`
}

func (s *llamaServer) complete(prompt []int32, options map[string]any) (answer llamaAnswer) {
	body := map[string]any{"prompt": prompt, "temperature": 0, "return_tokens": true}
	maps.Copy(body, options)
	encoded, _ := json.Marshal(body) // All values are numbers, lists and strings.
	response, err := s.client.Post("http://llama.invalid/completion", "application/json", bytes.NewReader(encoded))
	if err != nil {
		s.t.Fatal(err)
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || response.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %v", response.Status, err)
	}
	return answer
}

// logProbs returns those of all tokens after a prompt. The bias makes the server continue with a whole character, since it
// reports nothing otherwise. It does not affect the reported values.
func (s *llamaServer) logProbs(prompt []int32, vocabulary int) map[int32]float64 {
	answer := s.complete(prompt, map[string]any{"n_predict": 1, "n_probs": vocabulary, "logit_bias": [][]int{{3 + 'a', 1000}}})
	if len(answer.Probabilities) != 1 {
		s.t.Fatalf("got %+v", answer)
	}
	all := map[int32]float64{}
	for _, c := range answer.Probabilities[0].Top {
		all[c.ID] = c.LogProb
	}
	return all
}

// compareWithLlama compares the twenty most likely tokens at several positions, up to 2,000.
func compareWithLlama(t *testing.T, f *gguftest.File) {
	const tolerance = 0.01
	data := f.Bytes()
	server, m := startLlama(t, data), open(t, data)
	tokens := randomTokens(rand.New(rand.NewPCG(1, 2)), 2000, m.Vocabulary)
	var requests []request
	for _, length := range []int{1, 2, 17, 100, 700, 2000} {
		requests = append(requests, request{Tokens: tokens[:length], MaxTokens: 1, LogProbs: true, Alternatives: 20})
	}
	squares := 0.0
	for i, answer := range m.run(1, requests...) {
		want := server.logProbs(requests[i].Tokens, m.Vocabulary)
		for _, c := range answer.Generated[0].Alternatives {
			squares += math.Pow(float64(c.LogProb)-want[c.ID], 2)
		}
	}
	deviation := math.Sqrt(squares / float64(20*len(requests)))
	t.Logf("the root mean square of the differences is %.4f", deviation)
	if !(deviation < tolerance) {
		t.Errorf("want less than %g", tolerance)
	}
}

func TestEveryArchitectureAndTypeAgreesWithLlama(t *testing.T) {
	for _, architecture := range []string{"llama", "qwen2", "qwen3"} {
		for i, kind := range allTypes {
			t.Run(fmt.Sprint(architecture, "/", kind), func(t *testing.T) {
				shape := gguftest.Shape{Architecture: architecture, Type: kind, TiesOutput: i%2 == 0}
				if architecture == "qwen3" {
					shape.HeadSize = 128
				}
				compareWithLlama(t, gguftest.Model(shape))
			})
		}
	}
}

func TestScaledPositionsAgreeWithLlama(t *testing.T) {
	for name, keys := range map[string]map[string]any{
		"linear":  {"llama.rope.scaling.type": "linear", "llama.rope.scaling.factor": float32(4)},
		"old":     {"llama.rope.scale_linear": float32(2)},
		"none":    {"llama.rope.scaling.type": "none"},
		"factors": {"llama.rope.freq_base": float32(500000)},
		"yarn": {
			"qwen2.rope.scaling.type": "yarn", "qwen2.rope.scaling.factor": float32(4), "qwen2.rope.scaling.original_context_length": uint32(512),
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := gguftest.Model(gguftest.Shape{Architecture: slices.Collect(maps.Keys(keys))[0][:5]})
			maps.Copy(f.Metadata, keys)
			if name == "factors" {
				factors := gguftest.Tensor{Name: "rope_freqs.weight", Dims: []int{32}}
				for i := range 32 {
					factors.Data = binary.LittleEndian.AppendUint32(factors.Data, math.Float32bits(float32(min(max(i-10, 1), 8))))
				}
				f.Tensors = append(f.Tensors, factors)
			}
			compareWithLlama(t, f)
		})
	}
}

func TestTrainedModelAgreesWithLlama(t *testing.T) {
	dir := os.Getenv("LANGUAGE_MODELS")
	if dir == "" {
		t.Skip("LANGUAGE_MODELS is not set")
	}
	data, err := os.ReadFile(filepath.Join(dir, "stories260K.gguf"))
	if err != nil {
		t.Fatal(err)
	}
	server, m := startLlama(t, data), open(t, data)
	var requests []request
	for _, subject := range []string{"Lily", "Tom", "The dog", "A little bird", "Mom", "The old man", "Sue", "Ben", "The big cat", "A frog"} {
		for _, verb := range []string{"saw a", "wanted to", "was very", "found", "went to", "liked", "had a", "said,", "could not", "ran"} {
			tokens, err := m.vocabulary.EncodePrompt(subject + " " + verb)
			if err != nil {
				t.Fatal(err)
			}
			requests = append(requests, request{Tokens: tokens, MaxTokens: 64})
		}
	}
	equal := 0
	for i, answer := range m.run(plan.MaxTexts, requests...) {
		var got []int32
		for _, token := range answer.Generated {
			got = append(got, token.ID)
		}
		if slices.Equal(got, server.complete(requests[i].Tokens, map[string]any{"n_predict": 64, "cache_prompt": false}).Tokens) {
			equal++
		}
	}

	text, err := m.vocabulary.EncodePrompt(story)
	if err != nil {
		t.Fatal(err)
	}
	var ours, theirs float64
	for i, token := range m.run(1, request{Tokens: text, Scored: len(text) - 1})[0].Scored {
		ours -= float64(token.LogProb) / float64(len(text)-1)
		theirs -= server.logProbs(text[:i+1], m.Vocabulary)[token.ID] / float64(len(text)-1)
	}
	t.Logf("%d of 100 texts are equal; the perplexity of %d tokens is %.4f against %.4f", equal, len(text), math.Exp(ours), math.Exp(theirs))
	if equal < 95 || !(math.Abs(ours-theirs) < math.Log(1.005)) {
		t.Error("want at least 95, and a difference below 0.5%")
	}
}

const story = `One day, a girl named Mia found a red box under a tree. She tried to open it, but it was too hard. ` +
	`Her brother came to help. They pulled and pulled until the lid came off. Inside was a small green ball.`
