package textmodel

import (
	"cmp"
	"container/heap"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"
)

// bpe is byte-pair encoding. The library's version merges equal pairs in another order, lacks
// byte_fallback and ignore_merges, and takes quadratic time in the length of a word.
type bpe struct {
	vocab
	bpeOptions
	merges map[[2]int32]merge
}

type bpeOptions struct {
	UnkToken     *string `json:"unk_token"` // if nil, unknown characters are dropped
	Prefix       string  `json:"continuing_subword_prefix"`
	Suffix       string  `json:"end_of_word_suffix"`
	FuseUnk      bool    `json:"fuse_unk"`
	ByteFallback bool    `json:"byte_fallback"`
	IgnoreMerges bool    `json:"ignore_merges"` // a word that is in the vocabulary is not divided
}

// A merge replaces a pair of tokens with the token id. Lower ranks are applied first.
type merge struct{ rank, id int32 }

// tokenPair is written as a list of two tokens or, in earlier versions, as one string.
type tokenPair []string

func (p *tokenPair) UnmarshalJSON(data []byte) error {
	if data[0] != '"' {
		return json.Unmarshal(data, (*[]string)(p))
	}
	var s string
	err := json.Unmarshal(data, &s)
	*p = strings.Split(s, " ")
	return err
}

func parseBPE(c component) (model, error) {
	var o struct {
		typed
		bpeOptions
		Vocab   vocab
		Merges  []tokenPair
		Dropout float64
	}
	if err := c.options(&o); err != nil {
		return nil, err
	}
	if o.Dropout != 0 {
		return nil, c.errorf("has a dropout of %g, which makes the tokens random: set it to null", o.Dropout)
	}
	m := &bpe{o.Vocab, o.bpeOptions, make(map[[2]int32]merge, len(o.Merges))}
	for rank, p := range o.Merges {
		if len(p) != 2 || len(p[1]) < len(o.Prefix) {
			return nil, c.errorf("has the malformed merge %q", p)
		}
		if err := m.setMerge(p[0], p[1], rank); err != nil {
			return nil, c.errorf("%w", err)
		}
	}
	return m, nil
}

// setMerge adds or replaces the merge of two tokens. Its error lacks a subject.
func (m *bpe) setMerge(left, right string, rank int) error {
	var ids [3]int32
	for i, token := range []string{left, right, left + right[len(m.Prefix):]} {
		id, ok := m.vocab[token]
		if !ok {
			return fmt.Errorf("has a merge with the token %.100q, which is not in its vocabulary", token)
		}
		ids[i] = int32(id)
	}
	m.merges[[2]int32(ids[:2])] = merge{rank: int32(rank), id: ids[2]}
	return nil
}

func (m *bpe) findMerge(left, right int32) (merge, bool) {
	x, ok := m.merges[[2]int32{left, right}]
	return x, ok
}

func (m *bpe) appendTokens(ids []int32, word string) ([]int32, error) {
	if id, ok := m.vocab[word]; ok && m.IgnoreMerges {
		return append(ids, int32(id)), nil
	}
	symbols, err := m.characters(word)
	return appendMerged(ids, symbols, m.findMerge), err
}

// characters returns the tokens of a word's characters.
func (m *bpe) characters(word string) (ids []int32, err error) {
	var unknown []int32 // an unknown token that is not yet in ids
	for at := 0; at < len(word); {
		_, size := utf8.DecodeRuneInString(word[at:])
		s := word[at : at+size]
		if at > 0 {
			s = m.Prefix + s
		}
		if at += size; at == len(word) {
			s += m.Suffix
		}
		id, ok := m.vocab[s]
		if ok {
			ids, unknown = append(append(ids, unknown...), int32(id)), nil
		} else if m.ByteFallback {
			ids, ok = m.appendBytes(ids, s)
		}
		if ok || m.UnkToken == nil {
			continue
		}
		if id, ok = m.vocab[*m.UnkToken]; !ok {
			return nil, fmt.Errorf("the tokenizer's vocabulary has neither %q nor the unk_token %q", s, *m.UnkToken)
		}
		if !m.FuseUnk {
			ids = append(ids, unknown...)
		}
		unknown = []int32{int32(id)}
	}
	return append(ids, unknown...), nil
}

// appendMerged applies the merges that find returns to symbols, in the order of rank and then from
// left to right, and appends the result to ids.
func appendMerged(ids, symbols []int32, find func(left, right int32) (merge, bool)) []int32 {
	// The symbols form a doubly linked list. A symbol that was merged into its predecessor has the
	// successor end.
	end := len(symbols)
	previous, next := make([]int, end+1), make([]int, end)
	for i := range symbols {
		previous[i], next[i] = i-1, i+1
	}
	mergeAt := func(i int) (x merge, ok bool) {
		if i >= 0 && next[i] < end {
			x, ok = find(symbols[i], symbols[next[i]])
		}
		return x, ok
	}
	var queue mergeQueue
	offer := func(i int) {
		if x, ok := mergeAt(i); ok {
			heap.Push(&queue, candidate{x, i})
		}
	}
	for i := range symbols {
		offer(i)
	}
	for len(queue) > 0 {
		c := heap.Pop(&queue).(candidate)
		if now, ok := mergeAt(c.at); !ok || now.id != c.id {
			continue // another merge has changed the pair
		}
		right := next[c.at]
		symbols[c.at], next[c.at], next[right] = c.id, next[right], end
		previous[next[c.at]] = c.at
		offer(previous[c.at])
		offer(c.at)
	}
	for i := 0; i < end; i = next[i] {
		ids = append(ids, symbols[i])
	}
	return ids
}

// A candidate is a merge of the symbol at an index with its successor.
type candidate struct {
	merge
	at int
}

// mergeQueue implements [heap.Interface].
type mergeQueue []candidate

func (q mergeQueue) Len() int      { return len(q) }
func (q mergeQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *mergeQueue) Push(x any)   { *q = append(*q, x.(candidate)) }

func (q mergeQueue) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(q[i].rank, q[j].rank), cmp.Compare(q[i].at, q[j].at)) < 0
}

func (q *mergeQueue) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}
