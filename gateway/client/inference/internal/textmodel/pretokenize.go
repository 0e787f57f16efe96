package textmodel

import (
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"unicode"

	"github.com/dlclark/regexp2/v2"
	"github.com/sugarme/tokenizer/pretokenizer"
)

// A preTokenizer divides a normalised piece of text into words, none of which is empty. The
// argument first is true for the piece at the start of the text. The library's pre-tokenizers work
// only on the output of its normalisers, and divide runs of white space differently.
type preTokenizer func(s string, first bool) ([]string, error)

// parsePreTokenizer reads a pre-tokenizer. The argument seesOriginal is true if nothing changes
// the text before it.
func parsePreTokenizer(raw json.RawMessage, seesOriginal bool) (preTokenizer, error) {
	if isNull(raw) {
		return func(s string, _ bool) ([]string, error) { return []string{s}, nil }, nil
	}
	c, err := readComponent("pre-tokenizer", raw)
	if err != nil {
		return nil, err
	}
	switch c.Type {
	case "BertPreTokenizer":
		return splitLikeBERT, c.options(&typed{})
	case "Whitespace":
		return splitAtWordBoundaries, c.options(&typed{})
	case "WhitespaceSplit":
		return func(s string, _ bool) ([]string, error) { return strings.Fields(s), nil }, c.options(&typed{})
	case "Punctuation":
		p := &punctuation{Behavior: isolated}
		return p.apply, c.options(p)
	case "Digits":
		p := &digits{}
		return p.apply, c.options(p)
	case "Split":
		p := &splitter{}
		return p.apply, c.options(p)
	case "ByteLevel":
		p := &byteLevel{UseRegex: true}
		return p.apply, c.options(p)
	case "Metaspace":
		return parseMetaspace(c, seesOriginal)
	case "Sequence":
		return parsePreTokenizers(c, seesOriginal)
	}
	return nil, c.unsupported()
}

func parsePreTokenizers(c component, seesOriginal bool) (preTokenizer, error) {
	var o struct {
		typed
		PreTokenizers []json.RawMessage
	}
	errs := []error{c.options(&o)}
	var steps []preTokenizer
	for i, raw := range o.PreTokenizers {
		step, err := parsePreTokenizer(raw, seesOriginal && i == 0)
		steps, errs = append(steps, step), append(errs, err)
	}
	return sequence(steps...), errors.Join(errs...)
}

// sequence returns a pre-tokenizer in which each step divides the words of the previous one.
func sequence(steps ...preTokenizer) preTokenizer {
	return func(s string, first bool) ([]string, error) {
		words := []string{s}
		for _, step := range steps {
			var next []string
			for _, word := range words {
				parts, err := step(word, first)
				if err != nil {
					return nil, err
				}
				next = append(next, parts...)
			}
			words = next
		}
		return words, nil
	}
}

func splitLikeBERT(s string, _ bool) (words []string, _ error) {
	for field := range strings.FieldsSeq(s) {
		words = append(words, isolated.split(field, characterSpans(field, isPunctuation))...)
	}
	return words, nil
}

func splitAtWordBoundaries(s string, _ bool) (words []string, _ error) {
	for field := range strings.FieldsSeq(s) {
		words = append(words, contiguous.split(field, characterSpans(field, isWordCharacter))...)
	}
	return words, nil
}

type punctuation struct {
	typed
	Behavior behavior
}

func (p *punctuation) apply(s string, _ bool) ([]string, error) {
	return p.Behavior.split(s, characterSpans(s, isPunctuation)), nil
}

type digits struct {
	typed
	Individual bool `json:"individual_digits"`
}

func (p *digits) apply(s string, _ bool) ([]string, error) {
	b := contiguous
	if p.Individual {
		b = isolated
	}
	return b.split(s, characterSpans(s, unicode.IsNumber)), nil
}

type splitter struct {
	typed
	Pattern  pattern
	Behavior behavior
	Invert   bool
}

func (p *splitter) apply(s string, _ bool) ([]string, error) {
	spans, err := p.Pattern.spans(s)
	for i := range spans {
		spans[i].match = spans[i].match != p.Invert
	}
	return p.Behavior.split(s, spans), err
}

// byteLevel represents each byte of a word as a printable character, as GPT-2 does.
type byteLevel struct {
	typed
	AddPrefixSpace bool `json:"add_prefix_space"`
	UseRegex       bool `json:"use_regex"`
	TrimOffsets    bool `json:"trim_offsets"` // has no effect on the IDs
}

const gpt2Expression = `'s|'t|'re|'ve|'m|'ll|'d| ?\p{L}+| ?\p{N}+| ?[^\s\p{L}\p{N}]+|\s+(?!\S)|\s+`

var gpt2Words = sync.OnceValue(func() *pattern {
	return &pattern{expression: regexp2.MustCompile(gpt2Expression)}
})

func (p *byteLevel) apply(s string, _ bool) ([]string, error) {
	if p.AddPrefixSpace && !strings.HasPrefix(s, " ") {
		s = " " + s
	}
	words := []string{s}
	if p.UseRegex {
		spans, err := gpt2Words().spans(s)
		if err != nil {
			return nil, err
		}
		words = isolated.split(s, spans)
	}
	for i, word := range words {
		words[i] = toByteAlphabet(word)
	}
	return words, nil
}

// toByteAlphabet replaces each byte with the printable character that represents it.
func toByteAlphabet(word string) string {
	var out strings.Builder
	for _, b := range []byte(word) {
		out.WriteString(pretokenizer.BytesChar[b])
	}
	return out.String()
}

// fromByteAlphabet reverses [toByteAlphabet]. A character outside the alphabet stands for itself.
func fromByteAlphabet(token string) string {
	var out strings.Builder
	for _, r := range token {
		if b, ok := pretokenizer.CharBytes[string(r)]; ok {
			out.WriteByte(b)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// metaspace replaces spaces with a visible character that starts a word, as SentencePiece does.
type metaspace struct {
	typed
	Replacement   string
	PrependScheme string `json:"prepend_scheme"`
	Split         bool
	// Files of earlier versions have these two options.
	AddPrefixSpace bool   `json:"add_prefix_space"`
	StrRep         string `json:"str_rep"`
}

func parseMetaspace(c component, seesOriginal bool) (preTokenizer, error) {
	p := &metaspace{PrependScheme: "always", Split: true, AddPrefixSpace: true}
	switch err := c.options(p); {
	case err != nil:
		return nil, err
	case p.Replacement == "":
		return nil, c.errorf("has no replacement")
	case !p.AddPrefixSpace && p.PrependScheme != "never":
		return nil, c.errorf("has add_prefix_space false, which contradicts the prepend_scheme %q", p.PrependScheme)
	case p.PrependScheme == "first" && !seesOriginal:
		// The reference decides by the word's offset in the original text, which is not tracked here.
		return nil, c.errorf("supports the prepend_scheme \"first\" only if no normalizer or pre-tokenizer precedes it")
	case p.PrependScheme != "always" && p.PrependScheme != "first" && p.PrependScheme != "never":
		return nil, c.errorf("has the unknown prepend_scheme %q", p.PrependScheme)
	}
	return p.apply, nil
}

func (p *metaspace) apply(s string, first bool) ([]string, error) {
	s = strings.ReplaceAll(s, " ", p.Replacement)
	if (p.PrependScheme == "always" || p.PrependScheme == "first" && first) && !strings.HasPrefix(s, p.Replacement) {
		s = p.Replacement + s
	}
	if !p.Split {
		return []string{s}, nil
	}
	spans, err := (&pattern{literal: p.Replacement}).spans(s)
	return mergedWithNext.split(s, spans), err
}
