package textmodel

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// This file converts text to token IDs as a Hugging Face tokenizer.json file specifies.
//
// The IDs are those of the reference implementation, Hugging Face's tokenizers library, with which
// the tests compare every supported component. Any other component or option is refused by name.
//
// The WordPiece model, the SentencePiece character map and the byte alphabet come from
// github.com/sugarme/tokenizer. The rest is implemented here, because that library as a whole gives
// other IDs, or panics, for at least a quarter of the test's texts in every family that was tried.

// A Tokenizer converts texts to token IDs. It is safe for concurrent use.
type Tokenizer struct {
	// MaxTokens is the length to which the file truncates texts, including special tokens. It is 0
	// if the file does not truncate.
	MaxTokens int
	// PadsLeft is set if the file puts padding before the text.
	PadsLeft bool
	// TruncatesLeft is set if a long text loses its beginning. It may be changed before the first text is encoded.
	TruncatesLeft bool

	rawTokens, normalizedTokens addedTokens // matched before and after normalisation
	normalize                   normalizer
	split                       preTokenizer
	model                       model
	templates                   templates
	strategy                    string // says which text of a pair is truncated
	padID                       int32  // -1 if there is no padding token
}

// file is the content of tokenizer.json, without the decoder.
type file struct {
	Truncation *struct {
		MaxLength int `json:"max_length"`
		Direction string
		Strategy  string
	}
	Padding *struct {
		ID        int32 `json:"pad_id"`
		Direction string
	}
	AddedTokens   []addedToken `json:"added_tokens"`
	Normalizer    json.RawMessage
	PreTokenizer  json.RawMessage `json:"pre_tokenizer"`
	Model         json.RawMessage
	PostProcessor json.RawMessage `json:"post_processor"`
}

// ParseTokenizer reads the content of a tokenizer.json file. Its error lists every component that is not
// supported.
func ParseTokenizer(data []byte) (*Tokenizer, error) {
	const advice = "use the tokenizer.json that save_pretrained writes"
	var f file
	if err := json.Unmarshal(bytes.TrimPrefix(data, []byte("\ufeff")), &f); err != nil {
		return nil, fmt.Errorf("not a Hugging Face tokenizer (%w): %s", err, advice)
	}
	if isNull(f.Model) {
		return nil, errors.New("not a Hugging Face tokenizer, because it has no model: " + advice)
	}
	t := &Tokenizer{padID: f.padID(), PadsLeft: f.Padding != nil && f.Padding.Direction == "Left"}
	var errs [5]error
	t.normalize, errs[0] = parseNormalizer(f.Normalizer)
	t.split, errs[1] = parsePreTokenizer(f.PreTokenizer, isNull(f.Normalizer))
	t.model, errs[2] = parseModel(f.Model)
	t.templates, errs[3] = parseTemplate(f.PostProcessor)
	if c := f.Truncation; c != nil {
		t.MaxTokens = c.MaxLength
		t.TruncatesLeft = c.Direction == "Left"
		t.strategy = c.Strategy
		if !slices.Contains([]string{"", longestFirst, onlyFirst, onlySecond}, c.Strategy) || c.MaxLength < 1 {
			errs[4] = fmt.Errorf("truncation to %d tokens with the strategy %q is not supported", c.MaxLength, c.Strategy)
		}
	}
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	if err := t.addTokens(f.AddedTokens); err != nil {
		return nil, err
	}
	return t, nil
}

// padID returns the ID with which the file pads, or else that of a token with a usual name, or -1.
func (f *file) padID() int32 {
	if f.Padding != nil {
		return f.Padding.ID
	}
	for _, token := range f.AddedTokens {
		if token.Content == "[PAD]" || token.Content == "<pad>" {
			return token.ID
		}
	}
	return -1
}

// PadID returns the ID of the padding token. It returns 0 and false if there is none.
func (t *Tokenizer) PadID() (id int32, ok bool) { return max(t.padID, 0), t.padID >= 0 }

// A piece is a part of a text: either an added token or text that is not empty.
type piece struct {
	text  string
	added bool
	id    int32 // valid if added is set
}

// words divides a text into added tokens and the normalised words that the model receives.
func (t *Tokenizer) words(text string) (words []piece, err error) {
	var pieces []piece
	for _, p := range t.rawTokens.split(text) {
		if p.added {
			pieces = append(pieces, p)
			continue
		}
		normalized, err := t.normalize(p.text)
		if err != nil {
			return nil, err
		}
		pieces = append(pieces, t.normalizedTokens.split(normalized)...)
	}
	for i, p := range pieces {
		if p.added {
			words = append(words, p)
			continue
		}
		parts, err := t.split(p.text, i == 0)
		if err != nil {
			return nil, err
		}
		for _, part := range parts {
			words = append(words, piece{text: part})
		}
	}
	return words, nil
}

func isNull(raw json.RawMessage) bool { return len(raw) == 0 || string(raw) == "null" }

// A component is the JSON object of one step of a tokenizer.
type component struct {
	role string // such as "normalizer"
	Type string
	raw  json.RawMessage
}

// typed is embedded in the options of every component, so that "type" is a known field.
type typed struct{ Type string }

func readComponent(role string, raw json.RawMessage) (component, error) {
	c := component{role: role, raw: raw}
	if err := json.Unmarshal(raw, &c); err != nil {
		return c, fmt.Errorf("the %s is malformed: %w", role, err)
	}
	return c, nil
}

// options decodes the component into a struct. An unknown option is an error, because it may
// change the tokens.
func (c component) options(into any) error {
	d := json.NewDecoder(bytes.NewReader(c.raw))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return c.errorf("has an unsupported option: %w", err)
	}
	return nil
}

func (c component) errorf(format string, args ...any) error {
	return fmt.Errorf("the %s %q %w", c.role, c.Type, fmt.Errorf(format, args...))
}

func (c component) unsupported() error {
	return c.errorf("is not supported: tokenise the texts elsewhere and pass them as an .npz file")
}
