package interpreter

import (
	"strings"
	"testing"
	"unicode"
)

func TestParseFailure(t *testing.T) {
	got, ok := ParseFailure("sample 36, node 2: index 30522 is out of range\n")
	if want := (Failure{36, 2, "index 30522 is out of range"}); !ok || got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// A worker's text cannot yield a negative index, or control characters for a terminal.
func FuzzParseFailure(f *testing.F) {
	for _, text := range []string{"sample 1, node 2: a\n", "sample -1, node 2: a", "sample 99999999999999999999, node 2: a", "sample 1, node 2: \x1b[2J"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, ok := ParseFailure(text); ok && (got.Sample < 0 || got.Node < 0 || strings.ContainsFunc(got.Message, unicode.IsControl)) {
			t.Errorf("got %+v", got)
		}
	})
}
