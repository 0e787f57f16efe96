package textmodel

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// unigram is SentencePiece's model, which chooses the tokens with the highest total score. The
// library's version ignores tokens of more than 20 bytes, and with byte_fallback all tokens but
// bytes.
type unigram struct {
	vocab
	scores       []float64 // by ID
	longest      int       // bytes in the longest token
	unknown      int       // ID of the unknown token, or -1
	unknownScore float64
	byteFallback bool
}

// unknownPenalty is the amount by which an unknown character scores less than the rarest token.
const unknownPenalty = 10

// A score is a number that is rounded as the reference's JSON parser rounds it: first the digits,
// then their quotient by a power of ten. The last bit decides between divisions of a word that
// have the same tokens in another order, as in "00"+"0" and "0"+"00".
type score float64

func (s *score) UnmarshalJSON(data []byte) error {
	mantissa, exponentText, _ := strings.Cut(strings.ToLower(string(data)), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	exponent, _ := strconv.Atoi(exponentText) // 0 if there is none
	digits, err := strconv.ParseFloat(whole+fraction, 64)
	if exponent -= len(fraction); exponent < 0 {
		*s = score(digits / math.Pow10(-exponent))
	} else {
		*s = score(digits * math.Pow10(exponent))
	}
	return err
}

type scoredToken struct {
	text  string
	score score
}

func (t *scoredToken) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, &[2]any{&t.text, &t.score})
}

func parseUnigram(c component) (model, error) {
	o := struct {
		typed
		Vocab        []scoredToken
		UnkID        int  `json:"unk_id"`
		ByteFallback bool `json:"byte_fallback"`
	}{UnkID: -1}
	if err := c.options(&o); err != nil {
		return nil, err
	}
	if len(o.Vocab) == 0 || o.UnkID >= len(o.Vocab) {
		return nil, c.errorf("has %d tokens and the unk_id %d", len(o.Vocab), o.UnkID)
	}
	m := &unigram{vocab: make(vocab, len(o.Vocab)), unknown: o.UnkID, byteFallback: o.ByteFallback}
	for id, t := range o.Vocab {
		m.vocab[t.text], m.scores, m.longest = id, append(m.scores, float64(t.score)), max(m.longest, len(t.text))
	}
	m.unknownScore = slices.Min(m.scores) - unknownPenalty
	return m, nil
}

func (m *unigram) size() int { return len(m.scores) }

// A path is the best division of a prefix of a word. It records its last token.
type path struct {
	score      float64
	length, id int // length is in bytes, and is 0 until a division is found
}

// bestPaths returns the best path for each prefix of word, by length in bytes (the Viterbi
// algorithm).
func (m *unigram) bestPaths(word string) []path {
	best := make([]path, len(word)+1)
	extend := func(start, end, id int, score float64) {
		if score += best[start].score; best[end].length == 0 || score > best[end].score {
			best[end] = path{score, end - start, id}
		}
	}
	for start := range word {
		for end := start; end < len(word) && (end == start || end-start < m.longest); {
			first := end == start
			_, size := utf8.DecodeRuneInString(word[end:])
			end += size
			if id, ok := m.vocab[word[start:end]]; ok {
				extend(start, end, id, m.scores[id])
			} else if first {
				extend(start, end, m.unknown, m.unknownScore)
			}
		}
	}
	return best
}

func (m *unigram) appendTokens(ids []int32, word string) ([]int32, error) {
	best := m.bestPaths(word)
	var tokens []string // in reverse order
	for end := len(word); end > 0; {
		start := end - best[end].length
		for best[end].id == m.unknown && start > 0 && best[start].id == m.unknown {
			start -= best[start].length // adjacent unknown characters become one token
		}
		tokens, end = append(tokens, word[start:end]), start
	}
	for _, token := range slices.Backward(tokens) {
		id, ok := m.vocab[token]
		switch {
		case ok:
			ids = append(ids, int32(id))
		case m.unknown < 0:
			return nil, fmt.Errorf("the tokenizer's vocabulary has neither %q nor an unknown token", token)
		case m.byteFallback:
			ids, ok = m.appendBytes(ids, token)
		}
		if !ok {
			ids = append(ids, int32(m.unknown))
		}
	}
	return ids, nil
}
