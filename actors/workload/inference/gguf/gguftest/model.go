package gguftest

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"math/rand/v2"

	"github.com/x448/float16"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
)

// A Shape describes a model. Fields that are zero get small values that suit every type.
type Shape struct {
	Architecture string
	Type         gguf.Type // of the matrices

	Layers, Width, Hidden, Heads, Groups, HeadSize int
	Vocabulary                                     int // at least 260
	Context                                        int
	TiesOutput                                     bool // The embeddings also give the logits.
}

// Model returns a model with random weights, which depend only on the shape. Its SentencePiece vocabulary has the tokens
// <unk>, <s> and </s>, the 256 bytes, a space, and then short words.
func Model(s Shape) *File {
	s = s.withDefaults()
	f := &File{Metadata: vocabulary(s.Vocabulary)}
	f.Metadata["general.architecture"] = s.Architecture
	f.Metadata[s.Architecture+".attention.layer_norm_rms_epsilon"] = float32(1e-5)
	for key, n := range map[string]int{
		"context_length": s.Context, "block_count": s.Layers, "embedding_length": s.Width, "feed_forward_length": s.Hidden,
		"attention.head_count": s.Heads, "attention.head_count_kv": s.Groups,
		"attention.key_length": s.HeadSize, "attention.value_length": s.HeadSize,
	} {
		f.Metadata[s.Architecture+"."+key] = uint32(n)
	}

	source := rand.NewChaCha8([32]byte{})
	w := weightWriter{File: f, kind: s.Type, source: source, random: rand.New(source)}
	w.matrix("token_embd", s.Width, s.Vocabulary, 3)
	w.vector("output_norm.weight", s.Width, 1)
	if !s.TiesOutput {
		w.matrix("output", s.Width, s.Vocabulary, 3)
	}
	for layer := range s.Layers {
		w.layer(fmt.Sprintf("blk.%d.", layer), s)
	}
	return f
}

func (s Shape) withDefaults() Shape {
	s.Architecture = cmp.Or(s.Architecture, "llama")
	s.Layers = cmp.Or(s.Layers, 2)
	s.Width = cmp.Or(s.Width, 256)
	s.Hidden = cmp.Or(s.Hidden, 512)
	s.Heads = cmp.Or(s.Heads, 4)
	s.Groups = cmp.Or(s.Groups, 2)
	s.HeadSize = cmp.Or(s.HeadSize, s.Width/s.Heads)
	s.Vocabulary = cmp.Or(s.Vocabulary, 500)
	s.Context = cmp.Or(s.Context, 2048)
	return s
}

func vocabulary(size int) map[string]any {
	const normal, unknown, control, oneByte = 1, 2, 3, 6
	tokens := []string{"<unk>", "<s>", "</s>"}
	types := []int32{unknown, control, control}
	for b := range 256 {
		tokens = append(tokens, fmt.Sprintf("<0x%02X>", b))
		types = append(types, oneByte)
	}
	tokens = append(tokens, "▁")
	for n := 1; len(tokens) < size; n++ {
		word := ""
		for rest := n; rest > 0; rest = (rest - 1) / 26 {
			word = string(rune('a'+(rest-1)%26)) + word
		}
		tokens = append(tokens, word, "▁"+word)
	}
	scores := make([]float32, size)
	for i := len(types); i < size; i++ {
		types = append(types, normal)
		scores[i] = -float32(i)
	}
	return map[string]any{
		"tokenizer.ggml.model": "llama", "tokenizer.ggml.tokens": tokens[:size], "tokenizer.ggml.scores": scores,
		"tokenizer.ggml.token_type": types, "tokenizer.ggml.unknown_token_id": uint32(0),
		"tokenizer.ggml.bos_token_id": uint32(1), "tokenizer.ggml.eos_token_id": uint32(2),
	}
}

type weightWriter struct {
	*File
	kind   gguf.Type
	source io.Reader
	random interface{ Float32() float32 } // draws from source
}

func (w weightWriter) layer(prefix string, s Shape) {
	w.vector(prefix+"attn_norm.weight", s.Width, 1)
	w.vector(prefix+"ffn_norm.weight", s.Width, 1)
	for i, name := range []string{"attn_q", "attn_k", "attn_v"} {
		columns := []int{s.Heads, s.Groups, s.Groups}[i] * s.HeadSize
		w.matrix(prefix+name, s.Width, columns, 1.5)
		if s.Architecture == "qwen2" {
			w.vector(prefix+name+".bias", columns, 0)
		}
	}
	if s.Architecture == "qwen3" {
		w.vector(prefix+"attn_q_norm.weight", s.HeadSize, 1.5)
		w.vector(prefix+"attn_k_norm.weight", s.HeadSize, 1.5)
	}
	w.matrix(prefix+"attn_output", s.Heads*s.HeadSize, s.Width, 0.5)
	w.matrix(prefix+"ffn_gate", s.Width, s.Hidden, 1)
	w.matrix(prefix+"ffn_up", s.Width, s.Hidden, 1)
	w.matrix(prefix+"ffn_down", s.Hidden, s.Width, 0.5)
}

func (w weightWriter) vector(name string, n int, mean float32) {
	t := Tensor{Name: name, Dims: []int{n}, Type: gguf.F32}
	for range n {
		t.Data = binary.LittleEndian.AppendUint32(t.Data, math.Float32bits(mean+w.random.Float32()-0.5))
	}
	w.Tensors = append(w.Tensors, t)
}

// deviations has about the standard deviation of a block's elements, if its bytes are random and its scale is 1.
var deviations = map[gguf.Type]float32{gguf.Q80: 74, gguf.Q40: 4.6, gguf.Q50: 9.2, gguf.Q4K: 260, gguf.Q6K: 1370}

// matrix adds weights that enlarge a random input by about the given gain.
func (w weightWriter) matrix(name string, terms, columns int, gain float32) {
	elements, size := w.kind.BlockSize()
	t := Tensor{Name: name + ".weight", Dims: []int{terms, columns}, Type: w.kind, Data: make([]byte, terms*columns/elements*size)}
	_, _ = w.source.Read(t.Data) // It never fails.
	limit := gain * float32(math.Sqrt(3/float64(terms)))
	half := func(to []byte, x float32) { binary.LittleEndian.PutUint16(to, float16.Fromfloat32(x).Bits()) }
	for at := 0; at < len(t.Data); at += size {
		block := t.Data[at:]
		x := limit * (2*w.random.Float32() - 1)
		switch w.kind {
		case gguf.F32:
			binary.LittleEndian.PutUint32(block, math.Float32bits(x))
		case gguf.F16:
			half(block, x)
		case gguf.Q4K:
			half(block, x/deviations[w.kind])
			half(block[2:], 7.5*x/deviations[w.kind])
		case gguf.Q6K:
			half(block[size-2:], x/deviations[w.kind])
		default:
			half(block, x/deviations[w.kind])
		}
	}
	w.Tensors = append(w.Tensors, t)
}
