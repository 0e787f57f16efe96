package cmdline

import (
	"strings"
	"testing"
)

func TestWrapText(t *testing.T) {
	long := strings.Repeat("word ", 20) + "end\nwhich goes on.\n\nShort.\n  kept as it is, whatever the width\nAnother."
	want := strings.TrimSpace(strings.Repeat("word ", 8)) + "\n" + strings.TrimSpace(strings.Repeat("word ", 8)) +
		"\nword word word word end which goes on.\n\nShort.\n  kept as it is, whatever the width\nAnother."
	if got := wrapText(long, 40); got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
