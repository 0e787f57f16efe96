//go:build unix

package jointab

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestFindTriesTheStandardLocations(t *testing.T) {
	for _, c := range []struct{ system, variable, program string }{
		{system: "darwin", variable: "HOME", program: "Applications/Google Chrome.app/Contents/MacOS/Google Chrome"},
		{system: "windows", variable: "ProgramFiles", program: "Google/Chrome/Application/chrome.exe"},
		{system: "windows", variable: "LocalAppData", program: "Chromium/Application/chrome.exe"},
	} {
		t.Run(c.variable, func(t *testing.T) {
			root := t.TempDir()
			t.Setenv("PATH", root)
			t.Setenv(c.variable, root)
			want := filepath.Join(root, c.program)
			if err := errors.Join(os.MkdirAll(filepath.Dir(want), 0o700), os.WriteFile(want, nil, 0o700)); err != nil {
				t.Fatal(err)
			}
			if got, err := find(c.system); got != want {
				t.Errorf("found %q, %v; want %q", got, err, want)
			}
		})
	}
}
