package textmodel

import (
	"errors"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
)

// A Vocabulary is the tokenizer of a GGUF file. It is safe for concurrent use.
type Vocabulary struct {
	names, pieces []string
	endTokens     []int32
	begin, end    int32
	addsBegin     bool
}

// EncodeOptions says how special tokens are treated.
type EncodeOptions struct {
	AddSpecial   bool // add the tokens that the model expects around a text
	ParseSpecial bool // recognise control tokens in the text
}

// ReadVocabulary reads the tokenizer of a file. The result does not refer to the file's bytes.
func ReadVocabulary(f *gguf.File) (*Vocabulary, error) { return nil, errors.ErrUnsupported }

// Encode returns the tokens of a text.
func (v *Vocabulary) Encode(text string, o EncodeOptions) ([]int32, error) {
	return nil, errors.ErrUnsupported
}

// Pieces returns for each ID the bytes that it contributes to generated text.
func (v *Vocabulary) Pieces() []string { return v.pieces }

// Name is like an element of [Vocabulary.Pieces], but a control token has its text.
func (v *Vocabulary) Name(id int32) string { return v.names[id] }

// EndTokens returns the tokens that end generation, in ascending order.
func (v *Vocabulary) EndTokens() []int32 { return v.endTokens }

// Begin returns the token that begins a text, or -1, and whether AddSpecial adds it.
func (v *Vocabulary) Begin() (id int32, isAdded bool) { return v.begin, v.addsBegin }

// End returns the token that ends a text, or -1.
func (v *Vocabulary) End() int32 { return v.end }
