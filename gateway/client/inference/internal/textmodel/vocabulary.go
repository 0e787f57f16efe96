package textmodel

import (
	"bytes"
	"encoding/json"
	"fmt"

	libmodel "github.com/sugarme/tokenizer/model"
	"github.com/sugarme/tokenizer/model/wordpiece"
)

// A model divides words into the tokens of its vocabulary.
type model interface {
	appendTokens(ids []int32, word string) ([]int32, error)
	vocabulary() vocab
	// size returns the number of entries in the vocabulary, including duplicates.
	size() int
}

// vocab maps tokens to their IDs.
type vocab map[string]int

func (v vocab) vocabulary() vocab { return v }
func (v vocab) size() int         { return len(v) }

// appendBytes appends a token such as <0x41> for each byte of s. It returns false and the
// original IDs if one of these tokens is missing.
func (v vocab) appendBytes(ids []int32, s string) ([]int32, bool) {
	out := ids
	for _, b := range []byte(s) {
		id, ok := v[fmt.Sprintf("<0x%02X>", b)]
		if !ok {
			return ids, false
		}
		out = append(out, int32(id))
	}
	return out, true
}

func parseModel(raw json.RawMessage) (model, error) {
	c, err := readComponent("model", raw)
	if err != nil {
		return nil, err
	}
	if c.Type == "" {
		c.Type = inferModelType(raw)
	}
	switch c.Type {
	case "WordPiece":
		return parseWordPiece(c)
	case "WordLevel":
		return parseWordLevel(c)
	case "BPE":
		return parseBPE(c)
	case "Unigram":
		return parseUnigram(c)
	}
	return nil, c.unsupported()
}

// inferModelType recognises a model by its options. The files of BERT, GPT-2 and XLM-RoBERTa are
// older than the field "type".
func inferModelType(raw json.RawMessage) string {
	var o map[string]json.RawMessage
	switch err := json.Unmarshal(raw, &o); {
	case err != nil:
		return ""
	case o["merges"] != nil:
		return "BPE"
	case o["max_input_chars_per_word"] != nil:
		return "WordPiece"
	case bytes.HasPrefix(o["vocab"], []byte("[")):
		return "Unigram"
	}
	return "WordLevel"
}

// wordOptions are the options that WordPiece and WordLevel share.
type wordOptions struct {
	typed
	Vocab    vocab
	UnkToken string `json:"unk_token"`
}

// decode reads the component's options into all, which embeds o.
func (o *wordOptions) decode(c component, all any) error {
	if err := c.options(all); err != nil {
		return err
	}
	if _, ok := o.Vocab[o.UnkToken]; !ok {
		return c.errorf("has the unk_token %q, which is not in its vocabulary", o.UnkToken)
	}
	return nil
}

type wordPiece struct {
	vocab
	library wordpiece.WordPiece
}

func parseWordPiece(c component) (model, error) {
	var o struct {
		wordOptions
		Prefix   string `json:"continuing_subword_prefix"`
		MaxChars int    `json:"max_input_chars_per_word"`
	}
	if err := o.decode(c, &o); err != nil {
		return nil, err
	}
	v := libmodel.Vocab(o.Vocab)
	b := wordpiece.NewWordPieceBuilder().Vocab(&v).UnkToken(o.UnkToken).ContinuingSubwordPrefix(o.Prefix).MaxInputCharsPerWord(o.MaxChars)
	return wordPiece{o.Vocab, b.Build()}, nil
}

func (m wordPiece) appendTokens(ids []int32, word string) ([]int32, error) {
	tokens, err := m.library.Tokenize(word)
	for _, t := range tokens {
		ids = append(ids, int32(t.Id))
	}
	return ids, err
}

type wordLevel struct {
	vocab
	unknown int
}

func parseWordLevel(c component) (model, error) {
	var o wordOptions
	err := o.decode(c, &o)
	return wordLevel{o.Vocab, o.Vocab[o.UnkToken]}, err
}

func (m wordLevel) appendTokens(ids []int32, word string) ([]int32, error) {
	id, ok := m.vocab[word]
	if !ok {
		id = m.unknown
	}
	return append(ids, int32(id)), nil
}
