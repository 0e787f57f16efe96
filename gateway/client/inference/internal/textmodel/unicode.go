package textmodel

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	bert "github.com/sugarme/tokenizer/normalizer"
	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/unicode/rangetable"
)

// The reference takes general categories from Unicode 8 and normalisation forms from Unicode 9. It
// treats later characters as unassigned, and the networks were trained with that behaviour. The
// characters that are named below have changed their category since then.
var unicode8, unicode9 = rangetable.Assigned("8.0.0"), rangetable.Assigned("9.0.0")

// HasNewCharacters reports whether a text has characters that are not in [unicode.Version]. The
// reference may know them as letters or digits, and then divides the text differently.
func HasNewCharacters(text string) bool {
	return strings.ContainsFunc(text, func(r rune) bool {
		return !unicode.IsGraphic(r) && !unicode.In(r, unicode.Z, unicode.Cc, unicode.Cf, unicode.Co)
	})
}

func isControl(r rune) bool {
	return r != '\t' && r != '\n' && r != '\r' && unicode.In(r, unicode.Cc, unicode.Cf, unicode.Co) && unicode.Is(unicode8, r)
}

func isPunctuation(r rune) bool {
	return bert.IsBertPunctuation(r) && unicode.Is(unicode8, r) || r == 0x166d || r == 0x111c9
}

func isNonspacingMark(r rune) bool {
	switch r {
	case 0x1734:
		return true
	case 0x1885, 0x1886, 0xa9bd, 0x111c9:
		return false
	}
	return unicode.Is(unicode.Mn, r) && unicode.Is(unicode8, r)
}

func isMark(r rune) bool {
	return unicode.IsMark(r) && unicode.Is(unicode9, r) && r != 0x111c9 || r == 0x1cf2 || r == 0x1cf3
}

// isWordCharacter reports whether r matches \w as Unicode defines it.
func isWordCharacter(r rune) bool {
	return unicode.In(r, unicode.L, unicode.M, unicode.Nd, unicode.Nl, unicode.Pc, unicode.Other_Alphabetic, unicode.Join_Control)
}

// isChinese reports whether BERT treats r as a word of its own. The gap before U+2B920 is the
// reference's.
func isChinese(r rune) bool {
	return 0x3400 <= r && r <= 0x4dbf || 0x4e00 <= r && r <= 0x9fff || 0xf900 <= r && r <= 0xfaff ||
		0x20000 <= r && r <= 0x2a6df || 0x2a700 <= r && r <= 0x2b81f || 0x2b920 <= r && r <= 0x2ceaf || 0x2f800 <= r && r <= 0x2fa1f
}

// lowercase uses the full case mapping, in which only İ differs from the simple one.
func lowercase(s string) string { return strings.ToLower(strings.ReplaceAll(s, "İ", "i\u0307")) }

func removeFunc(s string, remove func(rune) bool) string {
	return strings.Map(func(r rune) rune {
		if remove(r) {
			return -1
		}
		return r
	}, s)
}

// normalForm converts s to a normalisation form of Unicode 9.
func normalForm(form norm.Form, s string) string {
	var out strings.Builder
	for {
		at := strings.IndexFunc(s, func(r rune) bool { return r >= utf8.RuneSelf && !unicode.Is(unicode9, r) })
		if at < 0 {
			return out.String() + unlimitedForm(form, s)
		}
		_, size := utf8.DecodeRuneInString(s[at:])
		out.WriteString(unlimitedForm(form, s[:at]))
		out.WriteString(s[at : at+size])
		s = s[at+size:]
	}
}

// unlimitedForm is like form.String, but does not insert a grapheme joiner after every 30 combining
// marks.
func unlimitedForm(form norm.Form, s string) string {
	if out := form.String(s); !strings.Contains(out, norm.GraphemeJoiner) {
		return out
	}
	decomposition := norm.NFD
	if form == norm.NFKC || form == norm.NFKD {
		decomposition = norm.NFKD
	}
	var runes []rune
	for _, r := range s {
		runes = append(runes, []rune(decomposition.String(string(r)))...)
	}
	for start, end := 0, 0; start < len(runes); start = end + 1 {
		for end = start; end < len(runes) && combiningClass(runes[end]) != 0; {
			end++
		}
		slices.SortStableFunc(runes[start:end], func(x, y rune) int { return cmp.Compare(combiningClass(x), combiningClass(y)) })
	}
	if form != decomposition {
		runes = compose(runes)
	}
	return string(runes)
}

func combiningClass(r rune) uint8 { return norm.NFD.PropertiesString(string(r)).CCC() }

// compose applies canonical composition to decomposed and ordered characters, in place.
func compose(runes []rune) []rune {
	out, starter := runes[:0], -1
	for _, r := range runes {
		if last := len(out) - 1; starter >= 0 && (starter == last || combiningClass(out[last]) < combiningClass(r)) {
			if pair := []rune(norm.NFC.String(string([]rune{out[starter], r}))); len(pair) == 1 {
				out[starter] = pair[0]
				continue
			}
		}
		if combiningClass(r) == 0 {
			starter = len(out)
		}
		out = append(out, r)
	}
	return out
}
