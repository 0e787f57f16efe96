package decodertest

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/x448/float16"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
)

func dequantize(t gguftest.Tensor) (all []float64) {
	half := func(bits uint16) float64 { return float64(float16.Frombits(bits).Float32()) }
	elements, size := t.Type.BlockSize()
	for data := range slices.Chunk(t.Data, size) {
		var b gguf.Block
		b.Decode(t.Type, data)
		for i, code := range b.Codes[:elements] {
			x := half(b.Scale)
			switch t.Type {
			case gguf.F32:
				x = float64(math.Float32frombits(binary.LittleEndian.Uint32(data)))
			case gguf.Q80:
				x *= float64(int8(code))
			case gguf.Q40:
				x *= float64(code) - 8
			case gguf.Q50:
				x *= float64(code) - 16
			case gguf.Q4K:
				x = x*float64(b.Factors[i/32])*float64(code) - half(b.MinScale)*float64(b.Mins[i/32])
			case gguf.Q6K:
				x *= float64(b.Factors[i/16]) * (float64(code) - 32)
			}
			all = append(all, x)
		}
	}
	return all
}

// A reference computes one text, a token at a time.
type reference struct {
	shape        gguftest.Shape
	tensors      map[string][]float64
	keys, values map[int][][]float64 // by layer and position
	roundsCache  bool                // It keeps them in float16, as a job does.
}

func newReference(shape gguftest.Shape, f *gguftest.File) *reference {
	r := &reference{shape: shape, tensors: map[string][]float64{}, keys: map[int][][]float64{}, values: map[int][][]float64{}}
	for _, t := range f.Tensors {
		r.tensors[t.Name] = dequantize(t)
	}
	return r
}

func dot(a, b []float64) (sum float64) {
	for i, x := range a {
		sum += x * b[i]
	}
	return sum
}

func addTo(y, x []float64, factor float64) {
	for i, v := range x {
		y[i] += factor * v
	}
}

func logSoftmax(x []float64) []float64 {
	sum := 0.0
	for _, v := range x {
		sum += math.Exp(v)
	}
	for i := range x {
		x[i] -= math.Log(sum)
	}
	return x
}

func (r *reference) multiply(name string, x []float64) (y []float64) {
	for row := range slices.Chunk(r.tensors[name+".weight"], len(x)) {
		y = append(y, dot(row, x))
	}
	addTo(y, r.tensors[name+".bias"], 1)
	return y
}

func (r *reference) normalize(name string, x []float64) (y []float64) {
	root := math.Sqrt(dot(x, x)/float64(len(x)) + 1e-5)
	for i, gain := range r.tensors[name+"_norm.weight"] {
		y = append(y, x[i]/root*gain)
	}
	return y
}

func (r *reference) heads(name string, x []float64, position int) []float64 {
	all, size := r.multiply(name, x), r.shape.HeadSize
	for head := range slices.Chunk(all, size) {
		copy(head, r.normalize(name, head)) // Only Qwen3 has these gains.
		for pair := range size / 2 {
			a, b := &head[pair], &head[pair+size/2]
			if r.shape.Architecture == "llama" {
				a, b = &head[2*pair], &head[2*pair+1]
			}
			sin, cos := math.Sincos(float64(position) * math.Pow(10000, -2*float64(pair)/float64(size)))
			*a, *b = *a*cos-*b*sin, *a*sin+*b*cos
		}
	}
	return all
}

func (r *reference) forCache(x []float64) []float64 {
	if r.roundsCache {
		for i := range x {
			x[i] = float64(float16.Fromfloat32(float32(x[i])).Float32())
		}
	}
	return x
}

func (r *reference) attend(layer int, prefix string, x []float64) []float64 {
	position, size := len(r.keys[layer]), r.shape.HeadSize
	queries := r.heads(prefix+"attn_q", x, position)
	r.keys[layer] = append(r.keys[layer], r.forCache(r.heads(prefix+"attn_k", x, position)))
	r.values[layer] = append(r.values[layer], r.forCache(r.multiply(prefix+"attn_v", x)))
	mixed := make([]float64, len(queries))
	for head := range r.shape.Heads {
		group := head / (r.shape.Heads / r.shape.Groups) * size
		var scores []float64
		for _, key := range r.keys[layer] {
			scores = append(scores, dot(queries[head*size:][:size], key[group:])/math.Sqrt(float64(size)))
		}
		for i, score := range logSoftmax(scores) {
			addTo(mixed[head*size:], r.values[layer][i][group:][:size], math.Exp(score))
		}
	}
	return r.multiply(prefix+"attn_output", mixed)
}

// next adds a token, and returns the log-probabilities of the following one.
func (r *reference) next(token int32) []float64 {
	x := slices.Clone(r.tensors["token_embd.weight"][int(token)*r.shape.Width:][:r.shape.Width])
	for layer := range r.shape.Layers {
		prefix := fmt.Sprintf("blk.%d.", layer)
		addTo(x, r.attend(layer, prefix, r.normalize(prefix+"attn", x)), 1)
		normal := r.normalize(prefix+"ffn", x)
		hidden := r.multiply(prefix+"ffn_up", normal)
		for i, gate := range r.multiply(prefix+"ffn_gate", normal) {
			hidden[i] *= gate / (1 + math.Exp(-gate))
		}
		addTo(x, r.multiply(prefix+"ffn_down", hidden), 1)
	}
	if r.shape.TiesOutput {
		return logSoftmax(r.multiply("token_embd", r.normalize("output", x)))
	}
	return logSoftmax(r.multiply("output", r.normalize("output", x)))
}

// A job's cache has 11 significant bits, and all its other numbers have at least 15. It should thus be about as far from the exact
// result as a reference that rounds only its cache. The tolerance is twice that distance, because the two round other numbers.
func TestLogProbabilitiesFollowTheDefinition(t *testing.T) {
	shapes := []gguftest.Shape{{Architecture: "qwen2", Layers: 1, Width: 24, Hidden: 44, Heads: 3, Groups: 3, HeadSize: 12}}
	for i, kind := range allTypes {
		shapes = append(shapes, gguftest.Shape{
			Architecture: []string{"llama", "qwen2", "qwen3"}[i%3], Type: kind, TiesOutput: i%2 == 1,
			Layers: 2, Width: 256, Hidden: 512, Heads: 4, Groups: 2, HeadSize: 64,
		})
	}
	for _, shape := range shapes {
		shape.Vocabulary = 301
		f := gguftest.Model(shape)
		tokens := randomTokens(rand.New(rand.NewPCG(1, 2)), 70, shape.Vocabulary)
		scored := open(t, f.Bytes()).run(1, request{Tokens: tokens, Scored: len(tokens) - 1, Alternatives: 5})[0].Scored
		r, rounding := newReference(shape, f), newReference(shape, f)
		rounding.roundsCache = true
		worst, tolerance := 0.0, 0.0
		for i, token := range scored {
			want := r.next(tokens[i])
			rounded := rounding.next(tokens[i])
			tolerance = max(tolerance, 2*math.Abs(rounded[token.ID]-want[token.ID]))
			worst = max(worst, math.Abs(float64(token.LogProb)-want[token.ID]))
			sorted := slices.Sorted(slices.Values(want))
			for rank, c := range token.Alternatives {
				tolerance = max(tolerance, 2*math.Abs(rounded[c.ID]-want[c.ID]))
				worst = max(worst, math.Abs(float64(c.LogProb)-want[c.ID]), math.Abs(float64(c.LogProb)-sorted[len(sorted)-1-rank]))
			}
			if token.IsBest != (token.ID == token.Alternatives[0].ID) {
				t.Errorf("%+v: position %d has %+v", shape, i, token)
			}
		}
		t.Logf("%v: the log-probabilities differ by up to %.4f, and may by %.4f", shape.Type, worst, tolerance)
		if len(scored) != len(tokens)-1 || !(worst < tolerance) {
			t.Errorf("%+v: %d log-probabilities differ too much", shape, len(scored))
		}
	}
}
