package plan

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
)

var tinyDecoder = gguftest.Shape{Type: gguf.Q40, Layers: 1, Width: 32, Hidden: 32, Vocabulary: 260}

func decoderOf(data []byte) (*Decoder, error) {
	f, err := gguf.Parse(data)
	if err != nil {
		return nil, err
	}
	return NewDecoder(f, make([]string, tinyDecoder.Vocabulary), nil)
}

func TestDecoderIsRefusedByName(t *testing.T) {
	set := func(key string, value any) func(*gguftest.File) {
		return func(f *gguftest.File) { f.Metadata[key] = value }
	}
	for want, edit := range map[string]func(*gguftest.File){
		`architecture "gemma3"`:                set("general.architecture", "gemma3"),
		`the type "adapter"`:                   set("general.type", "adapter"),
		"one of 3 parts":                       set("split.count", uint32(3)),
		"mixture of experts":                   set("llama.expert_count", uint32(8)),
		"computes embeddings":                  set("llama.pooling_type", uint32(3)),
		`scaling "longrope"`:                   set("llama.rope.scaling.type", "longrope"),
		`"llama.logit_scale" is not supported`: set("llama.logit_scale", float32(2)),
		"llama.rope.freq_base is 0":            set("llama.rope.freq_base", float32(0)),
		"must have a whole number":             set("llama.attention.head_count", []int32{4}),
		"cannot share 3 heads":                 set("llama.attention.head_count_kv", uint32(3)),
		`"blk.1.attn_norm.weight" is missing`:  set("llama.block_count", uint32(2)),
		"has the shape [32 32]":                set("llama.feed_forward_length", uint32(64)),
		"llama.context_length is missing":      func(f *gguftest.File) { delete(f.Metadata, "llama.context_length") },
		"has the type Q5_K":                    func(f *gguftest.File) { f.Tensor("output.weight").Type = 13 },
		`"outputs.weight" is not supported`:    func(f *gguftest.File) { f.Tensor("output.weight").Name = "outputs.weight" },
	} {
		f := gguftest.Model(tinyDecoder)
		edit(f)
		if _, err := decoderOf(f.Bytes()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestWeightsStayQuantised(t *testing.T) {
	for _, kind := range []gguf.Type{gguf.F16, gguf.Q80, gguf.Q40, gguf.Q50, gguf.Q4K, gguf.Q6K} {
		data := gguftest.Model(gguftest.Shape{Type: kind, Vocabulary: tinyDecoder.Vocabulary}).Bytes()
		d, err := decoderOf(data)
		if err != nil {
			t.Fatal(err)
		}
		p, err := d.Plan(0)
		if err != nil || p.Size() > int64(len(data))*104/100 {
			t.Errorf("%v: a file of %d bytes gives a plan of %d: %v", kind, len(data), p.Size(), err)
		}
	}
}

func FuzzDecoder(f *testing.F) {
	file := gguftest.Model(tinyDecoder)
	for key := range file.Metadata {
		if strings.HasPrefix(key, "tokenizer.") {
			delete(file.Metadata, key)
		}
	}
	f.Add(file.Bytes())
	f.Fuzz(func(t *testing.T, data []byte) {
		d, err := decoderOf(data)
		if err != nil {
			return
		}
		p, err := d.Plan(0)
		if err != nil {
			return
		}
		if p.Size() > 16*int64(len(data)) {
			t.Fatalf("a file of %d bytes gives a plan of %d", len(data), p.Size())
		}
		if _, err := p.ReadAt(make([]byte, p.Size()), 0); err != nil {
			t.Error(err)
		}
	})
}
