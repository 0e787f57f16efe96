package textmodel

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
)

// These limits bound the depth and the size of the trie of special tokens. Speech models need the most space, for tens of
// thousands of short tokens.
const (
	maxSpecialTokenBytes = 256
	maxSpecialBytes      = 1 << 20
)

// delimiters are the tokens that begin and end a text.
type delimiters struct {
	begin, end int32 // may be noToken
	addsBegin  bool  // A text begins with begin, which then exists.
}

// specialTokens are the tokens of a GGUF file that bypass its scheme or have a role.
type specialTokens struct {
	delimiters
	endTokens []int32     // ascending
	special   addedTokens // the control tokens, the unknown token and the user-defined ones
}

// endNames lists the tokens that end generation in any vocabulary. Many files do not declare them, so llama.cpp recognises
// them by their text.
var endNames = []string{
	"</s>", "<eos>", "[EOS]", "<EOT>", "_<EOT>", "[EOT]", "<|endoftext|>", "<|end_of_text|>", "<｜end▁of▁sentence｜>",
	"<|im_end|>", "<|eot_id|>", "<|eom_id|>", "<|end|>", "<end_of_turn>", "<end_of_utterance>", "<turn|>",
	"<|return|>", "<|call|>", "<|calls|>", "<|flush|>", "<|tool_response>",
}

// tokenRoles lists the roles that a file can assign with a key. If it does not, the first of the names that is in the
// vocabulary has the role, and becomes a control token. The roles with "fim" serve to fill in the middle of source code.
var tokenRoles = []struct {
	key   string
	names []string
	ends  bool // the token ends generation
}{
	{key: "eot", ends: true},
	{key: "eom", ends: true},
	{key: "fim_pre", names: []string{"<|fim_prefix|>", "<fim-prefix>", "<fim_prefix>", "<｜fim▁begin｜>", "<PRE>", "▁<PRE>", "<|code_prefix|>", "<|prefix|>"}},
	{key: "fim_suf", names: []string{"<|fim_suffix|>", "<fim-suffix>", "<fim_suffix>", "<｜fim▁hole｜>", "<SUF>", "▁<SUF>", "<|code_suffix|>", "<|suffix|>"}},
	{key: "fim_mid", names: []string{"<|fim_middle|>", "<fim-middle>", "<fim_middle>", "<｜fim▁end｜>", "<MID>", "▁<MID>", "<|code_middle|>", "<|middle|>"}},
	{key: "fim_pad", names: []string{"<|fim_pad|>", "<fim-pad>", "<fim_pad>", "<PAD>", "[PAD]"}, ends: true},
	{key: "fim_rep", names: []string{"<|fim_repo|>", "<|repo_name|>", "<fim-repo>", "<REPO>", "<reponame>"}, ends: true},
	{key: "fim_sep", names: []string{"<|file_sep|>"}, ends: true},
}

// readSpecialTokens also changes the type of the tokens that it recognises by their text to controlToken.
func readSpecialTokens(m gguf.Metadata, t *tokenTable, defaults delimiters) (s specialTokens, err error) {
	s.delimiters, err = readDelimiters(m, t, defaults)
	if err != nil {
		return s, err
	}
	ends := []int32{s.end}
	for _, name := range endNames {
		ends = append(ends, t.markControl(name))
	}
	for _, role := range tokenRoles {
		id := t.readID(m, role.key, noToken)
		if id == noToken {
			id = t.markControl(role.names...)
		}
		if role.ends {
			ends = append(ends, id)
		}
	}
	ends = slices.DeleteFunc(ends, func(id int32) bool { return id == noToken })
	slices.Sort(ends)
	s.endTokens = slices.Compact(ends)
	modelName, err := m.String("general.name", "")
	if err != nil {
		return s, err
	}
	err = s.buildTrie(t, strings.ToLower(modelName))
	return s, err
}

func readDelimiters(m gguf.Metadata, t *tokenTable, defaults delimiters) (d delimiters, err error) {
	d.begin = t.readID(m, "bos", defaults.begin)
	d.end = t.readID(m, "eos", defaults.end)
	d.addsBegin, err = m.Bool(keyPrefix+"add_bos_token", defaults.addsBegin)
	if err != nil {
		return d, err
	}
	if d.addsBegin && d.begin == noToken {
		return d, errors.New("the tokenizer adds a token before each text, but tokenizer.ggml.bos_token_id names none")
	}
	return d, nil
}

// readID returns the token to which the file assigns a role, or else the fallback if the vocabulary has it, or else noToken.
// As in llama.cpp, a value that is not an ID counts as missing. Some converters write -1 as an unsigned number.
func (t *tokenTable) readID(m gguf.Metadata, role string, fallback int32) int32 {
	id, err := m.Int(keyPrefix+role+"_token_id", noToken)
	if err == nil && 0 <= id && id < len(t.texts) {
		return int32(id)
	}
	if int(fallback) < len(t.texts) {
		return fallback
	}
	return noToken
}

// markControl makes the first of the names that is in the vocabulary a control token, and returns it or noToken.
func (t *tokenTable) markControl(names ...string) int32 {
	for _, name := range names {
		if id, ok := t.ids[name]; ok {
			t.types[id] = controlToken
			return int32(id)
		}
	}
	return noToken
}

func (s *specialTokens) buildTrie(t *tokenTable, modelName string) error {
	// Most special tokens of Phi-3 absorb the white space after them. A file cannot say so, and only its name reveals it.
	isPhi3 := strings.Contains(modelName, "phi-3") || strings.Contains(modelName, "phi3")
	total := 0
	for id, text := range t.texts {
		kind := t.types[id]
		if kind != controlToken && kind != unknownToken && kind != userDefinedToken {
			continue
		}
		// A token that is not UTF-8 could match a part of a character.
		if text == "" || !utf8.ValidString(text) {
			continue
		}
		if len(text) > maxSpecialTokenBytes {
			return fmt.Errorf("the special token %d has %d bytes, but at most %d are supported", id, len(text), maxSpecialTokenBytes)
		}
		total += len(text)
		if total > maxSpecialBytes {
			return fmt.Errorf("the special tokens have more than %d bytes together, which is not supported", maxSpecialBytes)
		}
		token := &addedToken{
			ID:     int32(id),
			RStrip: isPhi3 && text != "<unk>" && text != "<s>" && text != "<|endoftext|>",
		}
		s.special.insert(text, token)
	}
	return nil
}
