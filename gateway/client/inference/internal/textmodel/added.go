package textmodel

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// An addedToken, such as [MASK], is recognised anywhere in a text and bypasses the model.
type addedToken struct {
	ID         int32
	Content    string
	SingleWord bool `json:"single_word"` // the token does not match inside a word
	LStrip     bool // the token absorbs the white space before it
	RStrip     bool // the token absorbs the white space after it
	Normalized bool // the token is matched in the normalised text
}

// addedTokens is a trie of added tokens, keyed by byte.
type addedTokens struct {
	token *addedToken
	next  map[byte]*addedTokens
}

// addTokens registers the file's added tokens. The reference ignores their IDs and numbers them
// itself, so a file in which the two disagree is ambiguous.
func (t *Tokenizer) addTokens(tokens []addedToken) (err error) {
	vocabulary := t.model.vocabulary()
	nextID := int32(t.model.size())
	for _, token := range tokens {
		if token.Content == "" {
			continue
		}
		want := nextID
		if id, ok := vocabulary[token.Content]; ok {
			want = int32(id)
		}
		if token.ID != want {
			return fmt.Errorf("the added token %q has the ID %d, but the vocabulary implies %d: load and save the file with Hugging Face's tokenizers", token.Content, token.ID, want)
		}
		nextID = max(nextID, want+1)
		trie, text := &t.rawTokens, token.Content
		if token.Normalized {
			trie = &t.normalizedTokens
			if text, err = t.normalize(text); err != nil {
				return err
			}
		}
		if text == "" {
			return fmt.Errorf("the added token %q is empty after normalisation, which is not supported", token.Content)
		}
		trie.insert(text, &token)
	}
	return nil
}

func (a *addedTokens) insert(text string, token *addedToken) {
	for _, b := range []byte(text) {
		if a.next == nil {
			a.next = map[byte]*addedTokens{}
		}
		if a.next[b] == nil {
			a.next[b] = &addedTokens{}
		}
		a = a.next[b]
	}
	if a.token == nil {
		a.token = token
	}
}

// longest returns the longest token with which text starts, and its length in bytes.
func (a *addedTokens) longest(text string) (token *addedToken, length int) {
	for i := range len(text) {
		if a = a.next[text[i]]; a == nil {
			break
		}
		if a.token != nil {
			token, length = a.token, i+1
		}
	}
	return token, length
}

// split divides text into added tokens and the text between them.
func (a *addedTokens) split(text string) (pieces []piece) {
	done := 0 // end of the previous piece
	for at := 0; at < len(text); {
		token, length := a.longest(text[at:])
		start, end := at, at+length
		at += max(length, 1)
		if token == nil || token.SingleWord && touchesWord(text[:start], text[end:]) {
			continue
		}
		if token.LStrip && done < start {
			start = done + len(strings.TrimRightFunc(text[done:start], unicode.IsSpace))
		}
		if token.RStrip {
			end = len(text) - len(strings.TrimLeftFunc(text[end:], unicode.IsSpace))
		}
		if done < start {
			pieces = append(pieces, piece{text: text[done:start]})
		}
		// A token of white space that the previous token has absorbed is empty once it is stripped.
		if !token.LStrip || done < end {
			pieces = append(pieces, piece{added: true, id: token.ID})
		}
		done = end
	}
	if done < len(text) {
		pieces = append(pieces, piece{text: text[done:]})
	}
	return pieces
}

// touchesWord reports whether before ends, or after starts, with a character of a word.
func touchesWord(before, after string) bool {
	last, _ := utf8.DecodeLastRuneInString(before)
	first, _ := utf8.DecodeRuneInString(after)
	return isWordCharacter(last) || isWordCharacter(first)
}
