package submit

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyAbandonedTemporaryFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "out")
	live, err := openFile(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	killed, err := createTemp(name, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	killed.Close()
	killed.unlock()
	if err := WriteFile(t.Context(), name, []byte("next")); err != nil {
		t.Fatal(err)
	}
	if err := live.Finish(writeAll(live, []byte("live"))); err != nil {
		t.Fatal(err)
	}
	entries, _ := os.ReadDir(dir)
	if data, _ := os.ReadFile(name); len(entries) != 1 || string(data) != "live" {
		t.Errorf("the output is %q, and the directory has %v", data, entries)
	}
}
