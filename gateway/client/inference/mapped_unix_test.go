//go:build unix

package inference

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestChangedFileIsAnError(t *testing.T) {
	for name, change := range map[string]func(path string) error{
		"truncated": func(path string) error { return os.Truncate(path, 0) },
		"rewritten": func(path string) error { return os.Chtimes(path, time.Time{}, time.Unix(1, 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "weights")
			if err := os.WriteFile(path, append(make([]byte, MinMappedBytes), "end"...), 0o600); err != nil {
				t.Fatal(err)
			}
			var files MappedFiles
			defer files.Close()
			data, err := files.Open(path)
			if err != nil {
				t.Fatal(err)
			}
			for range 2 { // The second read follows a release.
				got := make([]byte, 3)
				if err := files.ReadPart(bytes.NewReader(data), got, MinMappedBytes); err != nil || string(got) != "end" {
					t.Fatalf("got %q, %v", got, err)
				}
			}
			if err := change(path); err != nil {
				t.Fatal(err)
			}
			err = files.ReadPart(bytes.NewReader(data), make([]byte, 3), MinMappedBytes)
			if err == nil || !strings.Contains(err.Error(), "weights changed") {
				t.Errorf("got %v, want an error about the change", err)
			}
		})
	}
}
