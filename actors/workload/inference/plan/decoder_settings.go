package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
)

// These limits keep all sizes far from overflowing.
const (
	maxLayers    = 256
	maxDimension = 1 << 20
	maxHeadSize  = 512 // MAX_ROTATED in c/decoder.h
)

// CheckArchitecture refuses a file that is not a whole model of a supported architecture.
func CheckArchitecture(f *gguf.File) error {
	architecture, err1 := f.String("general.architecture", "")
	kind, err2 := f.String("general.type", "model")
	parts, err3 := f.Int("split.count", 1)
	switch {
	case cmp.Or(err1, err2, err3) != nil:
		return cmp.Or(err1, err2, err3)
	case parts > 1:
		return fmt.Errorf("it is one of %d parts of a model: join them with llama-gguf-split --merge", parts)
	case kind != "model":
		return fmt.Errorf("it has the type %.50q, and is not a whole model", kind)
	case !slices.Contains([]string{"llama", "qwen2", "qwen3"}, architecture):
		return fmt.Errorf("its architecture %.50q is not supported: want llama, qwen2 or qwen3", architecture)
	}
	return nil
}

// decoderSettings are the hyperparameters of a language model.
type decoderSettings struct {
	architecture                                            string
	context, layers, width, hidden, heads, groups, headSize int
	epsilon                                                 float32

	rotated                  int // the elements of a head that are rotated
	yarnContext              int // the original context, or 0 without YaRN
	base, stretch, magnitude float32
}

// A settingsReader reads the keys that begin with the architecture's name. It panics with an [*Error].
type settingsReader struct {
	gguf.Metadata
	prefix string
	isRead map[string]bool
}

func setting[T any](r *settingsReader, read func(string, T) (T, error), name string, fallback T) T {
	r.isRead[r.prefix+name] = true
	value, err := read(r.prefix+name, fallback)
	if err != nil {
		fail("%v", err)
	}
	return value
}

// size returns a positive number. A fallback of 0 makes the key required.
func (r *settingsReader) size(name string, fallback, limit int) int {
	n := setting(r, r.Int, name, fallback)
	if n == 0 && !r.Has(r.prefix+name) {
		fail("the key %s%s is missing", r.prefix, name)
	}
	if n < 1 || n > limit {
		fail("%s%s is %d: want 1 to %d", r.prefix, name, n, limit)
	}
	return n
}

// positive is like size for a floating-point number.
func (r *settingsReader) positive(name string, fallback float32) float32 {
	x := setting(r, r.Float, name, fallback)
	if x == 0 && !r.Has(r.prefix+name) {
		fail("the key %s%s is missing", r.prefix, name)
	}
	if !(x > 0 && x <= math.MaxFloat32) {
		fail("%s%s is %v: want a positive number", r.prefix, name, x)
	}
	return x
}

func readDecoderSettings(f *gguf.File) (s decoderSettings) {
	s.architecture, _ = f.String("general.architecture", "") // CheckArchitecture has read it.
	r := &settingsReader{Metadata: f.Metadata, prefix: s.architecture + ".", isRead: map[string]bool{}}
	if setting(r, r.Int, "expert_count", 0) > 0 || setting(r, r.Int, "expert_used_count", 0) > 0 {
		fail("it is a mixture of experts, which is not supported")
	}
	if !setting(r, r.Bool, "attention.causal", true) || setting(r, r.Int, "pooling_type", 0) != 0 {
		fail("it computes embeddings, and does not generate text")
	}
	s.context = r.size("context_length", 0, math.MaxInt32)
	s.layers = r.size("block_count", 0, maxLayers)
	s.width = r.size("embedding_length", 0, maxDimension)
	s.hidden = r.size("feed_forward_length", 0, maxDimension)
	s.heads = r.size("attention.head_count", 0, maxDimension/maxHeadSize)
	s.groups = r.size("attention.head_count_kv", s.heads, s.heads)
	s.headSize = r.size("attention.key_length", s.width/s.heads, maxHeadSize)
	s.epsilon = r.positive("attention.layer_norm_rms_epsilon", 0)
	switch {
	case r.size("attention.value_length", s.width/s.heads, maxHeadSize) != s.headSize:
		fail("its keys and values have different lengths, which is not supported")
	case s.heads%s.groups != 0:
		fail("its %d heads cannot share %d heads of keys equally", s.heads, s.groups)
	case s.width%4 != 0 || s.hidden%4 != 0 || s.headSize%4 != 0:
		fail("its widths are %d, %d and %d, but only multiples of 4 are supported", s.width, s.hidden, s.headSize)
	}
	s.readRotation(r)
	// A window changes nothing until a text exceeds it.
	s.context = min(s.context, cmp.Or(setting(r, r.Int, "attention.sliding_window", 0), s.context))
	const usualLayout = "Meta AI original pth"
	if layout := setting(r, r.String, "tensor_data_layout", usualLayout); layout != usualLayout {
		fail("the layout %.50q of its tensors is not supported", layout)
	}
	setting(r, r.Int, "vocab_size", 0) // The tensors and the tokenizer must agree on it.
	for _, key := range f.Keys() {
		if strings.HasPrefix(key, r.prefix) && !r.isRead[key] {
			fail("the key %q is not supported", key)
		}
	}
	return s
}

func (s *decoderSettings) readRotation(r *settingsReader) {
	s.rotated = r.size("rope.dimension_count", s.headSize, s.headSize)
	if s.rotated%2 != 0 {
		fail("it rotates %d elements of a head: want an even number", s.rotated)
	}
	s.base = r.positive("rope.freq_base", 10000)
	s.magnitude = r.positive("rope.scaling.attn_factor", 1)
	s.stretch = r.positive("rope.scaling.factor", r.positive("rope.scale_linear", 1))
	original := r.size("rope.scaling.original_context_length", s.context, math.MaxInt32)
	setting(r, r.Bool, "rope.scaling.finetuned", false) // It only describes the training.
	switch scaling := setting(r, r.String, "rope.scaling.type", "linear"); scaling {
	case "linear":
	case "none":
		s.stretch = 1
	case "yarn":
		if s.base <= 1 || s.stretch < 1 {
			fail("YaRN needs a base above 1 and a factor of at least 1, but they are %v and %v", s.base, s.stretch)
		}
		s.yarnContext = original
	default:
		fail("the scaling %.50q of rotary positions is not supported: want linear or yarn", scaling)
	}
}
