package textmodel

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/dlclark/regexp2/v2"
	"golang.org/x/text/unicode/rangetable"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
)

// These are the alternatives from which the expressions for words are built.
const (
	contractions = `'[sStTmMdD]|'[rRvV][eE]|'[lL][lL]`
	wordStart    = `[^\r\n\p{L}\p{N}]?`
	otherSymbols = ` ?[^\s\p{L}\p{N}]+`
	whiteSpace   = `\s*[\r\n]+|\s+(?!\S)|\s+`

	// For Tekken, llama.cpp distinguishes the case of ASCII letters only. Any other letter is in both classes.
	upperCase = `[\p{L}-[a-z]]`
	lowerCase = `[\p{L}-[A-Z]]`

	llama3Words = contractions + `|` + wordStart + `\p{L}+|\p{N}{1,3}|` + otherSymbols + `[\r\n]*|` + whiteSpace
	qwen2Words  = contractions + `|` + wordStart + `\p{L}+|\p{N}|` + otherSymbols + `[\r\n]*|` + whiteSpace
	tekkenWords = wordStart + upperCase + `*` + lowerCase + `+|` + wordStart + upperCase + `+` + lowerCase + `*|\p{N}|` +
		otherSymbols + `[\r\n/]*|` + whiteSpace
)

// A preset is the meaning of a value of tokenizer.ggml.pre.
type preset struct {
	words        string // a regular expression that matches every character
	splitsDigits bool   // each digit becomes a word before the expression is applied
	ignoreMerges bool   // a word that is a token is not divided
	addsBegin    bool   // the default of tokenizer.ggml.add_bos_token
}

var presets = map[string]preset{
	"gpt-2":            {words: gpt2Expression},
	"smollm":           {words: gpt2Expression, splitsDigits: true},
	"starcoder":        {words: gpt2Expression, splitsDigits: true},
	"refact":           {words: gpt2Expression, splitsDigits: true},
	"llama3":           {words: llama3Words, ignoreMerges: true, addsBegin: true},
	"llama-v3":         {words: llama3Words, ignoreMerges: true, addsBegin: true},
	"llama-bpe":        {words: llama3Words, ignoreMerges: true, addsBegin: true},
	"falcon3":          {words: llama3Words, ignoreMerges: true, addsBegin: true},
	"smaug-bpe":        {words: llama3Words},
	"dbrx":             {words: llama3Words},
	"qwen2":            {words: qwen2Words},
	"deepseek-r1-qwen": {words: qwen2Words},
	"tekken":           {words: tekkenWords, ignoreMerges: true, addsBegin: true},
}

// byteBPE is the byte-pair encoding of GPT-2 and its successors, whose tokens are written in the byte alphabet.
type byteBPE struct {
	model     *bpe
	split     preTokenizer // keeps every byte
	hasByte   [256]bool
	addsBegin bool
}

func readByteBPE(m gguf.Metadata, t *tokenTable) (scheme, error) {
	p, err := readPreset(m)
	if err != nil {
		return nil, err
	}
	merges, err := m.Strings(keyPrefix + "merges")
	if err != nil {
		return nil, err
	}
	if merges == nil {
		return nil, errors.New("the file has no tokenizer.ggml.merges: convert the model again with its tokenizer")
	}
	s := &byteBPE{
		model:     &bpe{vocab: t.ids, IgnoreMerges: p.ignoreMerges, merges: make(map[[2]int32]merge, len(merges))},
		split:     p.preTokenizer(),
		addsBegin: p.addsBegin,
	}
	// If a merge is repeated, its first rank applies.
	for rank, pair := range slices.Backward(merges) {
		left, right, ok := strings.Cut(pair, " ")
		if !ok {
			return nil, fmt.Errorf("the tokenizer has the malformed merge %.100q", pair)
		}
		if err := s.model.setMerge(left, right, rank); err != nil {
			return nil, fmt.Errorf("the tokenizer %w", err)
		}
	}
	for b := range s.hasByte {
		_, s.hasByte[b] = t.ids[toByteAlphabet(string([]byte{byte(b)}))]
	}
	return s, nil
}

func readPreset(m gguf.Metadata) (preset, error) {
	name, err := m.String(keyPrefix+"pre", "")
	if err != nil {
		return preset{}, err
	}
	if name == "" {
		return preset{}, errors.New("the file has no tokenizer.ggml.pre, which says how to divide a text into words: " +
			"convert the model again with a current llama.cpp")
	}
	p, ok := presets[name]
	if !ok {
		return preset{}, fmt.Errorf("the pre-tokenizer %.100q (tokenizer.ggml.pre) is not supported: use a model with one of %s",
			name, strings.Join(slices.Sorted(maps.Keys(presets)), ", "))
	}
	return p, nil
}

func (p preset) preTokenizer() preTokenizer {
	words := &splitter{Pattern: pattern{expression: regexp2.MustCompile(p.words)}, Behavior: isolated}
	if p.splitsDigits {
		return sequence((&digits{Individual: true}).apply, words.apply)
	}
	return words.apply
}

// defaults has no tokens, although llama.cpp assumes the ID 11 for both. That is a comma in most vocabularies, which would
// then end generation.
func (s *byteBPE) defaults() delimiters {
	return delimiters{begin: noToken, end: noToken, addsBegin: s.addsBegin}
}

func (s *byteBPE) decode(token string) string { return fromByteAlphabet(token) }

func (s *byteBPE) appendText(ids []int32, text string) ([]int32, error) {
	for at, r := range text {
		for i := range utf8.RuneLen(r) {
			if !s.hasByte[text[at+i]] {
				return nil, missingCharacter(r)
			}
		}
	}
	words, err := s.split(strings.Map(maskNewCharacter, text), false)
	if err != nil {
		return nil, err
	}
	for _, masked := range words {
		ids, err = s.model.appendTokens(ids, toByteAlphabet(text[:len(masked)]))
		if err != nil {
			return nil, err
		}
		text = text[len(masked):]
	}
	return ids, nil
}

var unicode15 = rangetable.Assigned("15.0.0")

// maskNewCharacter replaces a character that Unicode 15.1 lacks with one of the same length in bytes that is neither a
// letter, a number nor a space. That version is llama.cpp's. Without the replacement, words would depend on the version of Go.
func maskNewCharacter(r rune) rune {
	isExtensionI := 0x2ebf0 <= r && r <= 0x2ee5d // These ideographs are the only letters that 15.1 added to 15.0.
	if r < utf8.RuneSelf || unicode.Is(unicode15, r) || isExtensionI {
		return r
	}
	switch utf8.RuneLen(r) {
	case 2:
		return '§'
	case 3:
		return '€'
	}
	return '𝄞'
}
