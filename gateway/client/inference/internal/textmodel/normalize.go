package textmodel

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"strings"
	"unicode"

	"github.com/rivo/uniseg"
	"github.com/sugarme/tokenizer/spm"
	"golang.org/x/text/unicode/norm"
)

// A normalizer rewrites a text before it is divided into words. The library's BERT normaliser
// has other classes of white space and control characters than the reference.
type normalizer func(string) (string, error)

func infallible(f func(string) string) normalizer {
	return func(s string) (string, error) { return f(s), nil }
}

func parseNormalizer(raw json.RawMessage) (normalizer, error) {
	if isNull(raw) {
		return func(s string) (string, error) { return s, nil }, nil
	}
	c, err := readComponent("normalizer", raw)
	if err != nil {
		return nil, err
	}
	switch c.Type {
	case "NFC", "NFD", "NFKC", "NFKD":
		form := map[string]norm.Form{"NFC": norm.NFC, "NFD": norm.NFD, "NFKC": norm.NFKC, "NFKD": norm.NFKD}[c.Type]
		return infallible(func(s string) string { return normalForm(form, s) }), c.options(&typed{})
	case "Lowercase":
		return infallible(lowercase), c.options(&typed{})
	case "StripAccents":
		return infallible(func(s string) string { return removeFunc(s, isMark) }), c.options(&typed{})
	case "Nmt":
		return infallible(func(s string) string { return strings.Map(cleanForTranslation, s) }), c.options(&typed{})
	case "BertNormalizer":
		n := &bertNormalizer{}
		return infallible(n.apply), c.options(n)
	case "Strip":
		n := &strip{}
		return infallible(n.apply), c.options(n)
	case "Prepend":
		n := &prepend{}
		return infallible(n.apply), c.options(n)
	case "Replace":
		n := &replace{}
		return n.apply, c.options(n)
	case "Precompiled":
		return parsePrecompiled(c)
	case "Sequence":
		return parseNormalizers(c)
	}
	return nil, c.unsupported()
}

func parseNormalizers(c component) (normalizer, error) {
	var o struct {
		typed
		Normalizers []json.RawMessage
	}
	errs := []error{c.options(&o)}
	var steps []normalizer
	for _, raw := range o.Normalizers {
		step, err := parseNormalizer(raw)
		steps, errs = append(steps, step), append(errs, err)
	}
	return func(s string) (_ string, err error) {
		for _, step := range steps {
			if s, err = step(s); err != nil {
				return "", err
			}
		}
		return s, nil
	}, errors.Join(errs...)
}

type bertNormalizer struct {
	typed
	CleanText    bool  `json:"clean_text"`
	SpaceChinese bool  `json:"handle_chinese_chars"`
	StripAccents *bool `json:"strip_accents"` // nil means the value of Lowercase
	Lowercase    bool
}

func (n *bertNormalizer) apply(s string) string {
	var out strings.Builder
	for _, r := range s {
		switch {
		case n.CleanText && (r == unicode.ReplacementChar || isControl(r)):
		case n.CleanText && unicode.IsSpace(r):
			out.WriteByte(' ')
		case n.SpaceChinese && isChinese(r):
			out.WriteString(" " + string(r) + " ")
		default:
			out.WriteRune(r)
		}
	}
	s = out.String()
	if n.StripAccents == nil && n.Lowercase || n.StripAccents != nil && *n.StripAccents {
		s = removeFunc(normalForm(norm.NFD, s), isNonspacingMark)
	}
	if n.Lowercase {
		s = lowercase(s)
	}
	return s
}

// cleanForTranslation is the mapping of SentencePiece's NMT rules. It removes control characters
// and turns separators into spaces.
func cleanForTranslation(r rune) rune {
	switch {
	case strings.ContainsRune("\t\n\f\r\u1680\u200b\u200c\u200d\u200e\u200f\u2028\u2029\u2581\ufeff\ufffd", r):
		return ' '
	case 0 < r && r < ' ', r == 0x7f, r == 0x8f, r == 0x9f:
		return -1
	}
	return r
}

type strip struct {
	typed
	Left  bool `json:"strip_left"`
	Right bool `json:"strip_right"`
}

func (n *strip) apply(s string) string {
	if n.Left {
		s = strings.TrimLeftFunc(s, unicode.IsSpace)
	}
	if n.Right {
		s = strings.TrimRightFunc(s, unicode.IsSpace)
	}
	return s
}

type prepend struct {
	typed
	Prepend string
}

func (n *prepend) apply(s string) string {
	if s == "" {
		return ""
	}
	return n.Prepend + s
}

type replace struct {
	typed
	Pattern pattern
	Content string
}

func (n *replace) apply(s string) (string, error) {
	spans, err := n.Pattern.spans(s)
	var out strings.Builder
	for _, x := range spans {
		if x.match {
			out.WriteString(n.Content)
		} else {
			out.WriteString(s[x.start:x.end])
		}
	}
	return out.String(), err
}

// characterMap is SentencePiece's compiled table of replacements. The library searches the table
// correctly, but its normaliser replaces combining marks with text such as "U+0301".
type characterMap struct{ *spm.Precompiled }

var errCharacterMap = errors.New("the precompiled_charsmap of the tokenizer is damaged")

func parsePrecompiled(c component) (normalizer, error) {
	var o struct {
		typed
		Map []byte `json:"precompiled_charsmap"`
	}
	if err := c.options(&o); err != nil {
		return nil, err
	}
	// The map starts with the size of its trie, which the library trusts.
	if len(o.Map) < 4 || int64(binary.LittleEndian.Uint32(o.Map)) > int64(len(o.Map)-4) {
		return nil, errCharacterMap
	}
	m, err := spm.NewPrecompiledFrom(o.Map)
	return characterMap{m}.apply, err
}

func (m characterMap) apply(s string) (_ string, err error) {
	defer func() {
		if recover() != nil { // an offset in the trie is out of range
			err = errCharacterMap
		}
	}()
	var out strings.Builder
	for state := -1; s != ""; {
		var cluster string
		cluster, s, _, state = uniseg.FirstGraphemeClusterInString(s, state)
		// Like the reference, look up only short grapheme clusters as a whole.
		if len(cluster) < 6 && m.replace(&out, cluster) {
			continue
		}
		for _, r := range cluster {
			if !m.replace(&out, string(r)) {
				out.WriteRune(r)
			}
		}
	}
	return out.String(), nil
}

// replace writes the replacement for the shortest prefix of s that has one, if there is any.
func (m characterMap) replace(out *strings.Builder, s string) bool {
	found := m.Trie.CommonPrefixSearch([]byte(s))
	if len(found) == 0 {
		return false
	}
	replacement, _, _ := strings.Cut(m.Normalized[found[0]:], "\x00")
	out.WriteString(replacement)
	return true
}
