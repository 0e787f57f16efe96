package textmodel

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
)

// This file converts text to token IDs as the metadata of a GGUF file specifies.
//
// The IDs are those of llama.cpp, with these exceptions:
//
//   - A byte for which the vocabulary has no token is an error. llama.cpp drops it or aborts.
//   - If two special tokens overlap in a text, the first one is chosen, as in Hugging Face's tokenizers. llama.cpp chooses
//     the longer one.
//   - The special tokens of Phi-3 absorb any white space, as in Hugging Face's tokenizers. llama.cpp considers only ASCII.

// keyPrefix begins the keys of a tokenizer in the metadata.
const keyPrefix = "tokenizer.ggml."

// noToken is the ID of a token that the vocabulary lacks.
const noToken = -1

// maxTokenBytes limits the length of a token, and thus the work for each byte of a text.
const maxTokenBytes = 4096

// A Vocabulary is the tokenizer of a GGUF file. It is safe for concurrent use.
type Vocabulary struct {
	names, pieces []string // indexed by ID
	scheme        scheme
	specialTokens
}

// A scheme is the part of a tokenizer that tokenizer.ggml.model selects.
type scheme interface {
	// appendText appends the tokens of a text that is not empty and has no special tokens.
	appendText(ids []int32, text string) ([]int32, error)
	// decode returns the bytes for which a normal token stands.
	decode(token string) string
	// defaults returns the settings that apply if the file omits them.
	defaults() delimiters
}

// A tokenType is an element of tokenizer.ggml.token_type.
type tokenType int64

// Tokens of any other type are unused, and stand for no text.
const (
	normalToken      tokenType = 1
	unknownToken     tokenType = 2
	controlToken     tokenType = 3
	userDefinedToken tokenType = 4 // stands for its text, but bypasses the scheme
	byteToken        tokenType = 6 // is written like <0x41>
)

// A tokenTable has the tokens as the file writes them.
type tokenTable struct {
	texts []string    // indexed by ID
	types []tokenType // indexed by ID
	ids   vocab       // omits empty tokens
}

// ReadVocabulary reads the tokenizer of a file. The result does not refer to the file's bytes.
func ReadVocabulary(f *gguf.File) (*Vocabulary, error) {
	name, err := f.String(keyPrefix+"model", "")
	if err != nil {
		return nil, err
	}
	var readScheme func(gguf.Metadata, *tokenTable) (scheme, error)
	switch name {
	case "llama":
		readScheme = readSentencePiece
	case "gpt2":
		readScheme = readByteBPE
	case "":
		return nil, errors.New("the file has no tokenizer.ggml.model: convert the model again with its tokenizer")
	default:
		return nil, fmt.Errorf("the tokenizer %.100q (tokenizer.ggml.model) is not supported: use a model with llama or gpt2", name)
	}
	table, err := readTokenTable(f.Metadata)
	if err != nil {
		return nil, err
	}
	v := &Vocabulary{}
	v.scheme, err = readScheme(f.Metadata, table)
	if err != nil {
		return nil, err
	}
	v.specialTokens, err = readSpecialTokens(f.Metadata, table, v.scheme.defaults())
	if err != nil {
		return nil, err
	}
	if err := v.decodeTokens(table); err != nil {
		return nil, err
	}
	return v, nil
}

func readTokenTable(m gguf.Metadata) (*tokenTable, error) {
	texts, textsErr := m.Strings(keyPrefix + "tokens")
	types, typesErr := m.Ints(keyPrefix + "token_type")
	if err := errors.Join(textsErr, typesErr); err != nil {
		return nil, err
	}
	if len(texts) == 0 {
		return nil, errors.New("the file has no tokenizer.ggml.tokens: convert the model again with its tokenizer")
	}
	if types != nil && len(types) != len(texts) {
		return nil, fmt.Errorf("tokenizer.ggml.token_type has %d elements for %d tokens", len(types), len(texts))
	}
	t := &tokenTable{
		texts: texts,
		types: slices.Repeat([]tokenType{normalToken}, len(texts)),
		ids:   make(vocab, len(texts)),
	}
	for id, number := range types {
		t.types[id] = tokenType(number)
	}
	for id, text := range texts {
		if len(text) > maxTokenBytes {
			return nil, fmt.Errorf("the token %d has %d bytes, but at most %d are supported", id, len(text), maxTokenBytes)
		}
		if other, ok := t.ids[text]; ok {
			return nil, fmt.Errorf("the vocabulary has the token %.100q twice, with the IDs %d and %d", text, other, id)
		}
		if text != "" {
			t.ids[text] = id
		}
	}
	return t, nil
}

// decodeTokens sets the name and the piece of every token.
func (v *Vocabulary) decodeTokens(t *tokenTable) error {
	v.names = make([]string, len(t.texts))
	v.pieces = make([]string, len(t.texts))
	for id, text := range t.texts {
		switch t.types[id] {
		case controlToken, unknownToken:
			v.names[id] = text
			continue
		case normalToken:
			v.pieces[id] = v.scheme.decode(text)
		case userDefinedToken:
			v.pieces[id] = text
		case byteToken:
			var b byte
			if _, err := fmt.Sscanf(text, "<0x%2X>", &b); err != nil {
				return fmt.Errorf("the token %d has the type of a byte, but the text %.100q", id, text)
			}
			v.pieces[id] = string([]byte{b})
		}
		v.names[id] = v.pieces[id]
	}
	return nil
}

// Encode returns the tokens of a text, in which it recognises special tokens such as <|im_end|>. It adds none. It takes time in
// O(n log n) for n bytes.
func (v *Vocabulary) Encode(text string) (ids []int32, err error) {
	if !utf8.ValidString(text) {
		return nil, errors.New("the text is not valid UTF-8")
	}
	for _, p := range v.special.split(text) {
		if p.added {
			ids = append(ids, p.id)
			continue
		}
		ids, err = v.scheme.appendText(ids, p.text)
		if err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// EncodePrompt is like Encode for a text that the model is to continue. If its texts begin with a special token, the result
// has that once, whether or not a template has written it.
func (v *Vocabulary) EncodePrompt(text string) ([]int32, error) {
	ids, err := v.Encode(text)
	if err == nil && v.addsBegin && (len(ids) == 0 || ids[0] != v.begin) {
		ids = slices.Insert(ids, 0, v.begin)
	}
	return ids, err
}

// Pieces returns for each ID the bytes that it contributes to generated text. They need not be UTF-8, and are empty for
// control tokens and unused tokens. The caller must not change the result.
func (v *Vocabulary) Pieces() []string { return v.pieces }

// Name is like an element of [Vocabulary.Pieces], but a control token has its text. An ID that is not in the vocabulary,
// such as -1, has an empty name.
func (v *Vocabulary) Name(id int32) string {
	if id < 0 || int(id) >= len(v.names) {
		return ""
	}
	return v.names[id]
}

// EndTokens returns the tokens that end generation, in ascending order. The caller must not change the result.
func (v *Vocabulary) EndTokens() []int32 { return v.endTokens }

// Begin returns the token that begins a text (BOS), or -1.
func (v *Vocabulary) Begin() int32 { return v.begin }

// End returns the token that ends a text (EOS), or -1.
func (v *Vocabulary) End() int32 { return v.end }

func missingCharacter(r rune) error {
	return fmt.Errorf("the model's vocabulary cannot represent the character %#U: remove it from the text", r)
}
