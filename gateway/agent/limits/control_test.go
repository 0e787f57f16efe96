//go:build unix

package limits

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEndpointIsPrivateAndExclusive(t *testing.T) {
	for _, name := range []string{"short", strings.Repeat("long", 50)} {
		dir := filepath.Join(t.TempDir(), name)
		e, err := Listen(dir)
		if err != nil {
			t.Fatal(err)
		}
		go e.Serve(t.Context(), func(request string) any { return request + "d" })
		if _, err := Listen(dir); err == nil {
			t.Error("two workers share a directory")
		}
		var answer string
		if err := Ask(dir, strings.Repeat("x", maxRequest), &answer); err == nil {
			t.Error("an oversized request was answered")
		}
		if err := Ask(dir, "pause", &answer); err != nil || answer != "paused" {
			t.Errorf("answer %q, %v", answer, err)
		}
		e.Close()
		if err := Ask(dir, "pause", &answer); !errors.Is(err, ErrNotRunning) {
			t.Errorf("after Close: %v", err)
		}
		if err := os.Chmod(dir, 0o750); err != nil {
			t.Fatal(err)
		}
		if _, err := Listen(dir); err == nil {
			t.Error("a directory that others can enter was accepted")
		}
	}
}
