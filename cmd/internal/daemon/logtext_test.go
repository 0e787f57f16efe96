package daemon

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/lmittmann/tint"
)

// TestLogLinesEscapeControlCharacters checks that untrusted text cannot emit control characters or
// start a new line, with or without colour.
func TestLogLinesEscapeControlCharacters(t *testing.T) {
	for _, text := range []string{"\x1b[2Jforged", "a \x1b[2J b", `a \x1b[2J b`, "a\nforged", "a\u202eb", "a\u3164b", "a\u009b2Jb"} {
		for _, colour := range []bool{true, false} {
			var out bytes.Buffer
			log := slog.New(tint.NewTextHandler(&out, &tint.Options{NoColor: !colour, ReplaceAttr: plainAttr}))
			log.Info("door "+text, "name", text, "error", errors.New(text), slog.Group("worker", "name", text))
			got := out.String()
			for _, own := range []string{"\x1b[0m", "\x1b[2m", "\x1b[22m", "\x1b[92m"} {
				got = strings.ReplaceAll(got, own, "")
			}
			if strings.ContainsAny(got, "\x1b\u202e\u3164\u009b") || strings.Count(got, "\n") != 1 {
				t.Errorf("%q, colours %t: %q", text, colour, got)
			}
		}
	}
	a := slog.Any("error", errors.New("a plain one"))
	if got := plainAttr(nil, a); !got.Equal(a) {
		t.Errorf("%v became %v", a, got)
	}
}
