package textmodel

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
)

// visibleSpace stands for a space in the tokens of SentencePiece.
const visibleSpace = "▁"

// sentencePiece is the byte-pair encoding of Llama 2. It has no list of merges and does not divide a text into words. Any
// two adjacent symbols that form a token are merged, and the token with the highest score comes first.
//
// A symbol is either an ID or, for a character that is not a token, the complement of its code point. Such a character can
// still be a part of a longer token.
type sentencePiece struct {
	ids    vocab
	texts  []string // indexed by ID
	ranks  []int32  // indexed by ID; equal scores have equal ranks
	prefix string   // precedes the text at the start and after each special token
}

func readSentencePiece(m gguf.Metadata, t *tokenTable) (scheme, error) {
	scores, scoresErr := m.Floats(keyPrefix + "scores")
	addsSpace, spaceErr := m.Bool(keyPrefix+"add_space_prefix", true)
	if err := errors.Join(scoresErr, spaceErr); err != nil {
		return nil, err
	}
	if scores != nil && len(scores) != len(t.texts) {
		return nil, fmt.Errorf("tokenizer.ggml.scores has %d elements for %d tokens", len(scores), len(t.texts))
	}
	s := &sentencePiece{ids: t.ids, texts: t.texts, ranks: make([]int32, len(t.texts))}
	if addsSpace {
		s.prefix = visibleSpace
	}
	sorted := slices.Sorted(slices.Values(scores))
	for id, score := range scores {
		if math.IsNaN(float64(score)) {
			return nil, fmt.Errorf("the score of the token %d is not a number", id)
		}
		lower, _ := slices.BinarySearch(sorted, score)
		s.ranks[id] = -int32(lower)
	}
	return s, nil
}

func (s *sentencePiece) defaults() delimiters { return delimiters{begin: 1, end: 2, addsBegin: true} }

func (s *sentencePiece) decode(token string) string {
	return strings.ReplaceAll(token, visibleSpace, " ")
}

func (s *sentencePiece) appendText(ids []int32, text string) ([]int32, error) {
	var symbols []int32
	for _, r := range s.prefix + strings.ReplaceAll(text, " ", visibleSpace) {
		symbol := ^r
		if id, ok := s.ids[string(r)]; ok {
			symbol = int32(id)
		}
		symbols = append(symbols, symbol)
	}
	for _, symbol := range appendMerged(nil, symbols, s.findMerge) {
		if symbol >= 0 {
			ids = append(ids, symbol)
			continue
		}
		var ok bool
		ids, ok = s.ids.appendBytes(ids, s.text(symbol))
		if !ok {
			return nil, missingCharacter(^symbol)
		}
	}
	return ids, nil
}

func (s *sentencePiece) findMerge(left, right int32) (merge, bool) {
	id, ok := s.ids[s.text(left)+s.text(right)]
	return merge{rank: s.ranks[id], id: int32(id)}, ok
}

func (s *sentencePiece) text(symbol int32) string {
	if symbol < 0 {
		return string(^symbol)
	}
	return s.texts[symbol]
}
