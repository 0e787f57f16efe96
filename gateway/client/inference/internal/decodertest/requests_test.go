package decodertest

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var smallShape = gguftest.Shape{Type: gguf.Q40, Width: 64, Hidden: 96, Vocabulary: 300}

// mixedRequests returns requests of every kind, many of which have common prefixes.
func mixedRequests(random *rand.Rand, count int) (all []request) {
	for i := range count {
		r := request{
			Tokens: randomTokens(random, 1+random.IntN(40), smallShape.Vocabulary), MaxTokens: random.IntN(30),
			Temperature: float32(random.IntN(3)), TopK: random.IntN(2) * 9, TopP: []float32{1, 0.8}[random.IntN(2)], Seed: random.Uint64(),
			LogProbs: true, Alternatives: random.IntN(3), Stop: []string{"a", " b"}[:random.IntN(3)],
		}
		if i > 0 && random.IntN(3) > 0 {
			earlier := all[random.IntN(i)].Tokens
			r.Tokens = slices.Concat(earlier[:1+random.IntN(len(earlier))], r.Tokens[:random.IntN(len(r.Tokens))])
		}
		r.Scored = random.IntN(2) * random.IntN(len(r.Tokens))
		all = append(all, r)
	}
	return all
}

// checkIndependence compares the results of requests that are computed alone with those in shuffled chunks.
func checkIndependence(t *testing.T, m *model, requests []request) (alone []result) {
	random := rand.New(rand.NewPCG(3, 4))
	for _, r := range requests {
		alone = append(alone, m.run(1, r)...)
	}
	for _, size := range []struct{ chunk, texts int }{{len(requests), plan.MaxTexts}, {len(requests), 1}, {23, 3}} {
		for numbers := range slices.Chunk(random.Perm(len(requests)), size.chunk) {
			var chunk []request
			for _, i := range numbers {
				chunk = append(chunk, requests[i])
			}
			for at, got := range m.run(size.texts, chunk...) {
				if diff := cmp.Diff(alone[numbers[at]], got); diff != "" {
					t.Fatalf("request %d differs in chunks of %+v:\n%s", numbers[at], size, diff)
				}
			}
		}
	}
	return alone
}

func countFinishes(results []result) map[interpreter.Finish]int {
	counts := map[interpreter.Finish]int{}
	for _, r := range results {
		counts[r.Finish]++
	}
	return counts
}

func TestResultDependsOnlyOnItsRequest(t *testing.T) {
	m := open(t, gguftest.Model(smallShape).Bytes())
	counts := countFinishes(checkIndependence(t, m, mixedRequests(rand.New(rand.NewPCG(1, 2)), 200)))
	if len(counts) != 3 || counts[interpreter.FinishOverflow] > 0 {
		t.Errorf("the requests have ended as %v, want all three ordinary reasons", counts)
	}
}

func TestOverflowFailsOnlyItsRequest(t *testing.T) {
	for _, value := range []float32{1e30, float32(math.NaN())} {
		shape := smallShape
		shape.Type = gguf.F32
		f := gguftest.Model(shape)
		for token := 10; token < 13; token++ {
			binary.LittleEndian.PutUint32(f.Tensor("token_embd.weight").Data[4*shape.Width*token:], math.Float32bits(value))
		}
		counts := countFinishes(checkIndependence(t, open(t, f.Bytes()), mixedRequests(rand.New(rand.NewPCG(1, 2)), 40)))
		if n := counts[interpreter.FinishOverflow]; n < 3 || n > 30 {
			t.Errorf("with a weight of %g, %d of 40 requests overflow", value, n)
		}
	}
}

func TestScoringRepeatsGeneration(t *testing.T) {
	m := open(t, gguftest.Model(smallShape).Bytes())
	r := request{Tokens: []int32{1, 50}, MaxTokens: 90, Temperature: 1, TopP: 1, LogProbs: true, Alternatives: 2}
	generated := m.run(1, r)[0].Generated
	for _, token := range generated {
		r.Tokens = append(r.Tokens, token.ID)
	}
	r.Scored = len(generated)
	r.MaxTokens = 0
	if diff := cmp.Diff(generated, m.run(1, r)[0].Scored); diff != "" || len(generated) < 20 {
		t.Errorf("the scores of %d tokens differ:\n%s", len(generated), diff)
	}
}

func TestStopStringMaySpanTokens(t *testing.T) {
	m := open(t, gguftest.Model(smallShape).Bytes())
	r := request{Tokens: []int32{1, 50}, MaxTokens: 40, Temperature: 2, TopP: 1}
	var text string
	var ends []int
	for _, token := range m.run(1, r)[0].Generated {
		text += m.vocabulary.Pieces()[token.ID]
		ends = append(ends, len(text))
	}
	for at := range 15 {
		r.Stop = []string{"absent", text[at : at+4]}
		last, _ := slices.BinarySearch(ends, strings.Index(text, r.Stop[1])+4)
		if got := m.run(1, r)[0]; got.Finish != interpreter.FinishStopString || len(got.Generated) != last+1 {
			t.Errorf("%q ends with %v after %d tokens, want %d", r.Stop, got.Finish, len(got.Generated), last+1)
		}
	}
}

func TestSamplesFollowTheDistribution(t *testing.T) {
	const samples = 4000
	m := open(t, gguftest.Model(smallShape).Bytes())
	prompt := []int32{1, 50, 60}
	var all []request
	for token := range int32(m.Vocabulary) {
		all = append(all, request{Tokens: append(slices.Clone(prompt), token), Scored: 1})
	}
	scores := m.run(1, all...)
	slices.SortStableFunc(scores, func(a, b result) int { return int(math.Copysign(1, float64(b.Scored[0].LogProb-a.Scored[0].LogProb))) })

	for _, r := range []request{
		{Temperature: 1, TopP: 1},
		{Temperature: 2, TopK: 5, TopP: 1},
		{Temperature: 1.5, TopP: 0.7},
		{Temperature: 3, TopK: 20, TopP: 0.5},
		{Temperature: 3, TopP: 0},
		{Temperature: 1e-30, TopP: 1},
	} {
		want := expectedShares(scores, r)
		r.Tokens = prompt
		r.MaxTokens = 1
		all = all[:0]
		for r.Seed = range uint64(samples) {
			all = append(all, r)
		}
		counts := map[int32]float64{}
		for _, answer := range m.run(plan.MaxTexts, all...) {
			counts[answer.Generated[0].ID]++
		}
		for token := range int32(m.Vocabulary) {
			mean := samples * want[token]
			if math.Abs(counts[token]-mean) > 5*math.Sqrt(mean)+min(3, 1e9*mean) {
				t.Errorf("%+v: token %d was drawn %g times, want about %.1f", r, token, counts[token], mean)
			}
		}
	}
}

// expectedShares applies a request's settings to the scores of all tokens, the most likely first.
func expectedShares(scores []result, r request) map[int32]float64 {
	if r.TopK > 0 {
		scores = scores[:r.TopK]
	}
	weight := func(s result) float64 {
		return math.Exp(float64(s.Scored[0].LogProb-scores[0].Scored[0].LogProb) / float64(r.Temperature))
	}
	total, kept := 0.0, 0.0
	for _, s := range scores {
		total += weight(s)
	}
	shares := map[int32]float64{}
	for _, s := range scores {
		shares[s.Scored[0].ID] = weight(s)
		kept += weight(s)
		if kept >= float64(r.TopP)*total {
			break
		}
	}
	for token := range shares {
		shares[token] /= kept
	}
	return shares
}

// Each text has a cache for a long answer, which a stop string soon ends. The last ones thus lie beyond 2 GiB, and are hardly used.
func TestTextsAtHighAddressesHaveTheSameResults(t *testing.T) {
	soaktest.SkipShort(t)
	m := open(t, gguftest.Model(smallShape).Bytes())
	const memory = 3 << 30
	positions := int(memory / plan.MaxTexts / (m.CacheBytes(1024) / 1024))
	var requests []request
	for i := range int32(plan.MaxTexts) {
		requests = append(requests, request{
			Tokens: []int32{1, 10 + i, 7}, MaxTokens: 200, Temperature: 5, TopP: 1, Seed: uint64(i), LogProbs: true, Stop: []string{"a", "b", " "},
		})
	}
	want := m.run(plan.MaxTexts, requests...)
	for i := range requests {
		if want[i].Finish == interpreter.FinishLength {
			t.Fatalf("text %d does not end early", i)
		}
		requests[i].MaxTokens = positions
	}
	if difference := cmp.Diff(want, m.run(plan.MaxTexts, requests...)); difference != "" {
		t.Error(difference)
	}
}
