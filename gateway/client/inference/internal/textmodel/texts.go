package textmodel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/language"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// Texts records the lengths of a corpus's texts, and assigns each to a variant of the plan.
type Texts struct {
	model   *Model
	tokens  []uint16 // of each text, after truncation
	lengths []int    // of each variant, in ascending order
	first   Encoding // of the first text that is not empty, if there is one

	truncated, withNewCharacters int
}

// NewTexts returns an empty list of texts for a model.
func (m *Model) NewTexts() *Texts { return &Texts{model: m} }

// tokenize returns the tokens of a text or a pair, which the network can compute.
func (m *Model) tokenize(texts []string) (Encoding, error) {
	if m.options.Config.LowerCaseFile != "" {
		texts = slices.Clone(texts)
		for i, text := range texts {
			texts[i] = cases.Lower(language.Und).String(text)
		}
	}
	e, err := m.tokenizer.Encode(m.limit, texts...)
	if err != nil {
		return e, err
	}
	if len(e.IDs) == 0 {
		return e, errors.New("the text has no tokens, and the tokenizer adds none: remove it")
	}
	if id := slices.Max(e.IDs); m.vocabulary > 0 && int(id) >= m.vocabulary {
		return e, fmt.Errorf("the text has the token %d, but the network knows only %d tokens: "+
			"use the tokenizer with which it was trained", id, m.vocabulary)
	}
	return e, nil
}

// Add checks the next text or pair. It records the length unless it returns an error.
func (t *Texts) Add(texts []string) error {
	e, err := t.model.tokenize(texts)
	if err != nil {
		return err
	}
	if len(t.first.IDs) <= t.model.tokenizer.SpecialTokens(len(texts)) {
		t.first = e
	}
	t.tokens = append(t.tokens, uint16(len(e.IDs)))
	if e.Truncated {
		t.truncated++
	}
	if slices.ContainsFunc(texts, HasNewCharacters) {
		t.withNewCharacters++
	}
	return nil
}

// Notes returns warnings about the texts.
func (t *Texts) Notes() (notes []string) {
	if t.truncated > 0 {
		notes = append(notes, fmt.Sprintf("truncated %d of %s to %d tokens, the limit of %s", t.truncated, phrase.Count(len(t.tokens), "text"), t.model.limit, t.model.limitSource))
	}
	if t.withNewCharacters > 0 {
		notes = append(notes, fmt.Sprintf("found characters that are not in Unicode %s in %s; Hugging Face's tokenizers may divide those differently", unicode.Version, phrase.Count(t.withNewCharacters, "text")))
	}
	return notes
}

// lengthClass returns the length to which n tokens are padded: a multiple of 4, and above 32 one of
// four steps per doubling. More classes would save little work, and each must be planned.
func lengthClass(n int) int {
	step := max(4, 1<<bits.Len(uint(n-1))/8)
	return (n + step - 1) / step * step
}

// Group assigns the texts to variants, after the last call of Add, and returns the length of each
// variant. Without padding, every length that occurs has a variant.
func (t *Texts) Group(padding bool) []int {
	occurs := make([]bool, max(t.model.limit, t.model.FixedLength)+1)
	for _, n := range t.tokens {
		occurs[t.model.paddedLength(int(n), padding)] = true
	}
	t.lengths = nil
	for length, ok := range occurs {
		if ok {
			t.lengths = append(t.lengths, length)
		}
	}
	return t.lengths
}

func (m *Model) paddedLength(n int, padding bool) int {
	switch {
	case m.FixedLength > 0:
		return m.FixedLength
	case padding:
		return min(lengthClass(n), m.limit)
	}
	return n
}

// Variant returns the index of the variant that computes text i.
func (t *Texts) Variant(i int) int {
	variant, _ := slices.BinarySearch(t.lengths, int(t.tokens[i]))
	return variant
}

// Tokens returns the number of tokens in all texts, and the number of padding tokens besides.
func (t *Texts) Tokens() (tokens, padding int64) {
	for i, n := range t.tokens {
		tokens, padding = tokens+int64(n), padding+int64(t.lengths[t.Variant(i)]-int(n))
	}
	return tokens, padding
}

// AppendSample appends text i as a sample for p, the first stage of the plan.
func (t *Texts) AppendSample(to []byte, p *plan.Plan, i int, texts []string) ([]byte, error) {
	e, err := t.model.tokenize(texts)
	if err != nil {
		return nil, err
	}
	if len(e.IDs) != int(t.tokens[i]) {
		return nil, fmt.Errorf("text %d has %d tokens instead of %d", i+1, len(e.IDs), t.tokens[i])
	}
	return t.model.appendSample(to, p, t.Variant(i), e), nil
}

func (m *Model) appendSample(to []byte, p *plan.Plan, variant int, e Encoding) []byte {
	for _, port := range p.Variants[variant].Inputs {
		r := roles[port.Name]
		for at := range port.Count() {
			x := int32(variant)
			if port.Name != plan.VariantPort {
				x = m.element(r, at, e.IDs, e.Types)
			}
			switch port.Encoding {
			case plan.Int64:
				to = binary.LittleEndian.AppendUint64(to, uint64(x))
			case plan.Float64:
				to = binary.LittleEndian.AppendUint64(to, math.Float64bits(float64(x)))
			default:
				to = binary.LittleEndian.AppendUint32(to, math.Float32bits(float32(x)))
			}
		}
	}
	return to
}

// element returns the value of an input at a position, for a text with the given tokens.
func (m *Model) element(r role, at int, ids, types []int32) int32 {
	switch padding := at >= len(ids); {
	case r == tokenCount:
		return int32(len(ids))
	case r == positionIDs:
		return int32(at)
	case r == tokenIDs && padding:
		if id, _ := m.tokenizer.PadID(); m.vocabulary == 0 || int(id) < m.vocabulary {
			return id
		}
		return 0
	case padding:
		return 0
	case r == tokenIDs:
		return ids[at]
	case r == typeIDs:
		return types[at]
	case r == poolingMask && (m.pooling == CLS && at != 0 || m.pooling == Last && at != len(ids)-1):
		return 0
	}
	return 1
}
