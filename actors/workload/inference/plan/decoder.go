package plan

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/x448/float16"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
)

// The plan of a language model has one step, whose arguments are the struct Decoder of c/decoder.h. They have the addresses of the
// weights and the buffers. The rest of the memory is the cache, which a job divides among the texts that it computes together.

const (
	// MaxTexts is the most texts that a job continues together.
	MaxTexts = 16

	maxRows        = 64 // the positions of a prompt that are computed together
	innerStepWords = 96 // the queue for the steps that the interpreter writes
	blockWords     = 18 // of 32 quantised activations
)

// A Decoder is a language model that has been checked. Its plans refer to the data of its file.
type Decoder struct {
	Architecture string
	Context      int // the most positions of a request
	Vocabulary   int
	Parameters   int64

	settings decoderSettings
	weights  weights
	before   []arg // the arguments before the addresses of the buffers
	layers   []arg

	layerFuel, logitFuel int64 // for the products of one position
}

// NewDecoder plans the model in a file. pieces has the text of each token, and endTokens those that end a text.
func NewDecoder(f *gguf.File, pieces []string, endTokens []int32) (*Decoder, error) {
	if err := CheckArchitecture(f); err != nil {
		return nil, err
	}
	return catchError(func() *Decoder { return newDecoder(f, pieces, endTokens) })
}

func newDecoder(f *gguf.File, pieces []string, endTokens []int32) *Decoder {
	s := readDecoderSettings(f)
	b := &decoderBuilder{
		Decoder: &Decoder{Architecture: s.architecture, Context: s.context, Vocabulary: len(pieces), settings: s},
		unused:  map[string]*gguf.Tensor{},
	}
	for _, t := range f.Tensors {
		if _, ok := stripFormats[t.Type]; !ok {
			fail("the tensor %q has the type %v, but only %s are supported: try the model's file for Q8_0 or Q4_K_M", t.Name, t.Type, gguf.Supported)
		}
		b.unused[t.Name] = t
		b.Parameters += int64(t.Elements())
	}
	b.addModel(pieces, endTokens)
	for layer := range s.layers {
		b.addLayer(fmt.Sprintf("blk.%d.", layer))
	}
	for _, t := range f.Tensors {
		if b.unused[t.Name] != nil {
			fail("the tensor %q is not supported", t.Name)
		}
	}
	return b.Decoder
}

type decoderBuilder struct {
	*Decoder
	unused map[string]*gguf.Tensor
}

func (b *decoderBuilder) addModel(pieces []string, endTokens []int32) {
	s := b.settings
	b.before = slices.Concat(
		make([]arg, innerStepWords),
		words(s.width, s.hidden, s.heads, s.groups, s.headSize, b.Vocabulary, s.layers),
		[]arg{
			bits(s.epsilon),
			word(s.rotated), word(int(boolToInt(s.architecture != "llama"))), b.optionalVector("rope_freqs.weight", s.rotated/2), word(s.yarnContext),
			bits(s.base), bits(s.stretch), bits(s.magnitude),
			b.vector("output_norm.weight", s.width),
		},
		b.addPieces(pieces, endTokens),
	)
	embedding := b.matrix("token_embd", s.width, b.Vocabulary)
	if embedding[len(embedding)-1].weight {
		fail("the tensor %q is not supported", "token_embd.bias")
	}
	logits := embedding
	if b.unused["output.weight"] != nil {
		b.layerFuel = 0
		logits = b.matrix("output", s.width, b.Vocabulary)
	}
	b.before = slices.Concat(b.before, embedding, logits)
	b.logitFuel = b.layerFuel
	b.layerFuel = 0
}

func (b *decoderBuilder) addLayer(prefix string) {
	s := b.settings
	gains := []arg{b.vector(prefix+"attn_norm.weight", s.width), {}, {}, b.vector(prefix+"ffn_norm.weight", s.width)}
	if s.architecture == "qwen3" {
		gains[1] = b.vector(prefix+"attn_q_norm.weight", s.headSize)
		gains[2] = b.vector(prefix+"attn_k_norm.weight", s.headSize)
	}
	b.layers = append(b.layers, slices.Concat(
		gains,
		b.matrix(prefix+"attn_q", s.width, s.heads*s.headSize),
		b.matrix(prefix+"attn_k", s.width, s.groups*s.headSize),
		b.matrix(prefix+"attn_v", s.width, s.groups*s.headSize),
		b.matrix(prefix+"attn_output", s.heads*s.headSize, s.width),
		b.matrix(prefix+"ffn_gate", s.width, s.hidden),
		b.matrix(prefix+"ffn_up", s.width, s.hidden),
		b.matrix(prefix+"ffn_down", s.hidden, s.width),
	)...)
}

// addPieces adds the tables with which a job finds the end of a text.
func (b *decoderBuilder) addPieces(pieces []string, endTokens []int32) []arg {
	var ends, text []byte
	for _, piece := range pieces {
		text = append(text, piece...)
		ends = binary.LittleEndian.AppendUint32(ends, uint32(len(text)))
	}
	isEnd := make([]byte, len(pieces))
	for _, token := range endTokens {
		isEnd[token] = 1
	}
	return []arg{b.add(verbatimBlock(ends)), b.add(verbatimBlock(text)), b.add(verbatimBlock(isEnd))}
}

func (b *decoderBuilder) add(block *deferredBlock) arg {
	return arg{n: b.weights.add(weightBlock{deferred: block}), weight: true}
}

// take returns a tensor that must exist with the given shape.
func (b *decoderBuilder) take(name string, dims ...int) *gguf.Tensor {
	t := b.unused[name]
	if t == nil {
		fail("the tensor %q is missing", name)
	}
	if !slices.Equal(t.Dims, dims) {
		fail("the tensor %q has the shape %v, but the model's settings and tokenizer require %v", name, t.Dims, dims)
	}
	delete(b.unused, name)
	return t
}

// vector adds a tensor in float32, with zeros up to a whole strip.
func (b *decoderBuilder) vector(name string, n int) arg {
	t := b.take(name, n)
	numbers := make([]float32, divideUp(n, stripColumns)*stripColumns)
	for i := range n {
		switch t.Type {
		case gguf.F32:
			numbers[i] = math.Float32frombits(binary.LittleEndian.Uint32(t.Data[4*i:]))
		case gguf.F16:
			numbers[i] = float16.Frombits(binary.LittleEndian.Uint16(t.Data[2*i:])).Float32()
		default:
			fail("the tensor %q has the type %v, but a vector must have F32 or F16", name, t.Type)
		}
	}
	return arg{n: b.weights.add(weightBlock{numbers: numbers}), weight: true}
}

func (b *decoderBuilder) optionalVector(name string, n int) arg {
	if b.unused[name] == nil {
		return arg{}
	}
	return b.vector(name, n)
}

// matrix adds a tensor and its bias, and returns the struct Matrix.
func (b *decoderBuilder) matrix(name string, terms, columns int) []arg {
	t := b.take(name+".weight", terms, columns)
	strips := stripsOf(t)
	b.layerFuel += int64(terms) * int64(strips.units*stripColumns) * stripFormats[t.Type].fuel
	return []arg{word(stripFormats[t.Type].code), b.add(strips), word(terms), word(strips.units), b.optionalVector(name+".bias", columns)}
}

// bufferWords returns the sizes of the buffers, in the order of the struct Decoder. The cache follows them.
func (d *Decoder) bufferWords() []int {
	s := d.settings
	queries := align(max(s.width, s.heads*s.headSize))
	widest := max(queries, align(s.hidden))
	logits := align(d.Vocabulary)
	return []int{
		maxRows * s.width, maxRows * widest, maxRows * divideUp(widest, tileTerms) * blockWords, // state, normal, blocks
		maxRows * queries, maxRows * widest, maxRows * widest, // query, key, value
		maxRows * s.heads * align(s.headSize), maxRows * s.rotated, // mixed, angles
		MaxTexts * logits, logits, logits, // logits, weights, heap
	}
}

// positionWords returns the memory of a text for each position: two tokens, the scores and probabilities of each head, and
// the keys and values in float16.
func (d *Decoder) positionWords() int {
	s := d.settings
	return 2 + 2*s.heads + s.layers*s.groups*(s.headSize+align(s.headSize))/2
}

// CacheBytes returns the memory for one text. A job computes as many texts together as its cache holds of the chunk's longest
// request. That affects only its speed.
func (d *Decoder) CacheBytes(positions int) int64 {
	return 4 * int64(align(positions)) * int64(d.positionWords())
}

// Plan returns a plan without ports, whose input and output are those of [interpreter.EncodeChunk] and
// [interpreter.ReadResults]. The size of the cache is rounded up to 64 bytes.
func (d *Decoder) Plan(cacheBytes int64) (*Plan, error) {
	buffers := d.bufferWords()
	count := len(d.before) + len(buffers) + 2 + len(d.layers)
	const stepAt = headWords + variantWords
	layout := section{weightsAt: align(stepAt + 2 + count)}
	workAt := align(layout.weightsAt + d.weights.size())
	args := slices.Clone(d.before)
	at := workAt
	for _, n := range buffers {
		args = append(args, word(at))
		at += align(n)
	}
	args = slices.Concat(args, words(at, d.positionWords()), d.layers)
	total := at + align(int((cacheBytes+3)/4)) + slack
	if int64(total)*4 > link.MaxMemory {
		return nil, &Error{Detail: fmt.Sprintf("the model needs %d MiB of memory, but a job has at most 3.5 GiB", total>>18)}
	}

	p := &Plan{Kind: interpreter.Decoders, Steps: 1, MemoryBytes: int64(total) * 4}
	p.image = image{head: make([]byte, 0, 4*layout.weightsAt), weights: d.weights, size: 4 * workAt}
	p.put(Magic, layout.weightsAt, workAt, total, 1, 0, 0, total-slack)
	p.put(stepAt, 0, 0, 1)
	p.put(stepGenerate, len(args))
	for _, a := range args {
		p.put(layout.address(a))
	}
	p.image.head = p.image.head[:4*layout.weightsAt]
	return p, nil
}

// These bound the fuel of a text that is computed alone.
const (
	fuelPerElement   = 200 // of the vectors between the products
	fuelPerLogit     = 150
	fuelPerCandidate = 2000 // if top-k or top-p has to sort the whole vocabulary
	fuelPerLayer     = 10_000
	fuelPerPosition  = 100_000
)

// Fuel estimates the fuel of a request from above. Texts that are computed together, or that have a common prefix, need less.
func (d *Decoder) Fuel(r *interpreter.Request) uint64 {
	s := d.settings
	positions := min(r.Positions(), 1<<24) // No more fit into a job's memory.
	elements := s.layers * (s.width + s.hidden + s.heads*s.headSize)
	attended := s.layers * s.heads * (s.headSize + align(s.headSize) + stripColumns) * (positions/2 + stripColumns)
	perPosition := d.layerFuel + stripFormats[gguf.F16].fuel*int64(attended) + int64(fuelPerElement*elements+fuelPerLayer*s.layers) + fuelPerPosition
	perLogit := fuelPerLogit
	if r.Temperature > 0 && (r.TopK > 0 || r.TopP < 1) {
		perLogit += fuelPerCandidate
	}
	return repeatFuel(positions, perPosition) + repeatFuel(r.Scored+r.MaxTokens, d.logitFuel+int64(perLogit*align(d.Vocabulary)))
}

// repeatFuel is a product that saturates far below an overflow.
func repeatFuel(count int, fuel int64) uint64 {
	return uint64(count) * min(uint64(fuel), 1<<56/uint64(max(count, 1)))
}
