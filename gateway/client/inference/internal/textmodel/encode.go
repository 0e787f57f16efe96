package textmodel

import (
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"
)

// The strategies of truncation.
const (
	longestFirst = "LongestFirst"
	onlyFirst    = "OnlyFirst"
	onlySecond   = "OnlySecond"
)

// An Encoding has the tokens of a text or of a pair of texts, including the special tokens.
type Encoding struct {
	IDs, Types []int32
	Truncated  bool
}

// CheckPairs returns an error if the tokenizer cannot encode a pair of texts.
func (t *Tokenizer) CheckPairs() error { return t.templates.pairErr }

func (t *Tokenizer) template(texts int) template {
	if texts == 2 {
		return t.templates.pair
	}
	return t.templates.single
}

// SpecialTokens returns the number of tokens, such as [CLS], that are added to one text or to two.
func (t *Tokenizer) SpecialTokens(texts int) (count int) {
	for _, item := range t.template(texts) {
		count += len(item.special)
	}
	return count
}

// Encode returns the tokens of one text or of two. If limit is positive, it truncates the texts so that there are at
// most that many. Such a limit must exceed [Tokenizer.SpecialTokens].
func (t *Tokenizer) Encode(limit int, texts ...string) (e Encoding, err error) {
	enough := 0
	if len(texts) == 1 && !t.TruncatesLeft { // The division of a pair depends on which text is longer.
		enough = limit
	}
	if len(texts) == 2 && t.templates.pairErr != nil {
		return e, t.templates.pairErr
	}
	var tokens [2][]int32
	for i, text := range texts {
		tokens[i], err = t.tokens(text, enough)
		if err != nil {
			return e, err
		}
	}
	keep := limit - t.SpecialTokens(len(texts))
	e.Truncated = limit > 0 && len(tokens[0])+len(tokens[1]) > keep
	if e.Truncated {
		tokens, err = t.truncate(tokens, keep)
		if err != nil {
			return e, err
		}
	}
	for _, item := range t.template(len(texts)) {
		ids := item.special
		if ids == nil {
			ids = tokens[item.text]
		}
		e.IDs = append(e.IDs, ids...)
		e.Types = append(e.Types, slices.Repeat([]int32{item.typeID}, len(ids))...)
	}
	return e, nil
}

// tokens returns the tokens of a text. If enough is positive, it stops when there are more than that.
func (t *Tokenizer) tokens(text string, enough int) (ids []int32, err error) {
	if !utf8.ValidString(text) {
		return nil, errors.New("the text is not valid UTF-8")
	}
	words, err := t.words(text)
	if err != nil {
		return nil, err
	}
	for _, w := range words {
		if enough > 0 && len(ids) > enough {
			break
		}
		if w.added {
			ids = append(ids, w.id)
			continue
		}
		ids, err = t.model.appendTokens(ids, w.text)
		if err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// truncate shortens two texts that have more than keep tokens together. The second may be empty.
func (t *Tokenizer) truncate(tokens [2][]int32, keep int) ([2][]int32, error) {
	onlyOne := t.strategy == onlyFirst || t.strategy == onlySecond
	cut := 1 // the text that gets the tokens which the other leaves
	if t.strategy == onlyFirst || !onlyOne && len(tokens[0]) > len(tokens[1]) {
		cut = 0
	}
	other := len(tokens[1-cut])
	if !onlyOne {
		other = min(other, keep/2)
	}
	if other >= keep {
		return tokens, fmt.Errorf("the tokenizer's strategy %s cannot truncate the text to %d tokens: shorten it",
			t.strategy, keep)
	}
	tokens[1-cut] = t.shorten(tokens[1-cut], other)
	tokens[cut] = t.shorten(tokens[cut], keep-other)
	return tokens, nil
}

func (t *Tokenizer) shorten(ids []int32, length int) []int32 {
	if t.TruncatesLeft {
		return ids[len(ids)-length:]
	}
	return ids[:length]
}
