package core

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"unicode/utf8"
)

// TestOneLine checks that untrusted text can neither control the terminal nor forge a line.
func TestOneLine(t *testing.T) {
	for in, want := range map[string]string{
		"\x1b[2Jgone":              `\u001b[2Jgone`,
		"a\nb\tc\r":                `a\nb\tc\r`,
		"\u009b31m":                `\u009b31m`,
		"\x9b31m":                  `\x9b31m`,
		"bell\a\x7f":               `bell\u0007\u007f`,
		"Grüße, 世界 – e\u0301 🙂":    "Grüße, 世界 – e\u0301 🙂",
		"exe.\u202egpj":            `exe.\u202egpj`,
		"\u2066a\u2069\u200f":      `\u2066a\u2069\u200f`,
		"a\u200bb\ufeffc\u00add":   `a\u200bb\ufeffc\u00add`,
		"\u3164\u2800\u115f\ufe0f": `\u3164\u2800\u115f\ufe0f`,
		"\U000e0041":               `\udb40\udc41`,
		"\u2028next":               `\u2028next`,
		"\ufffd":                   "\ufffd",
		`C:\new \x1b`:              `C:\new \x1b`,
	} {
		if got := OneLine(in); got != want {
			t.Errorf("%q became %q, want %q", in, got, want)
		}
	}
}

func FuzzOneLine(f *testing.F) {
	f.Add("\x1b]0;title\a\u202e\xff\U000e0001")
	f.Fuzz(func(t *testing.T, s string) {
		got := OneLine(s)
		if strings.ContainsAny(got, "\n\r\t\x1b") || !utf8.ValidString(got) || OneLine(got) != got {
			t.Fatalf("%q became %q", s, got)
		}
		document, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		var back, want string
		if err := errors.Join(json.Unmarshal([]byte(OneLine(string(document))), &back), json.Unmarshal(document, &want)); err != nil || back != want {
			t.Fatalf("JSON of %q reads as %q, %v", s, back, err)
		}
	})
}
