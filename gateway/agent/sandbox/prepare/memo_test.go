package prepare

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func TestOnlyIntactResultsOfEqualInputsAreReused(t *testing.T) {
	cache := sandbox.Config{CacheDir: t.TempDir()}
	check := func(inputs, computed string, failure error, want string) {
		t.Helper()
		parts := bytes.Split([]byte(inputs), []byte(","))
		got, err := Memo(cache, "step", parts, func() (string, error) { return computed, failure })
		if got != want || !errors.Is(err, failure) {
			t.Fatalf("inputs %s: got %q and %v, want %q", inputs, got, err, want)
		}
	}
	check("a,bc", "failed", os.ErrDeadlineExceeded, "failed")
	check("a,bc", "first", nil, "first")
	check("a,bc", "second", nil, "first")
	files, _ := filepath.Glob(filepath.Join(cache.CacheDir, "*"))
	check("ab,c", "other", nil, "other")

	stored, _ := os.ReadFile(files[0])
	if err := os.WriteFile(files[0], bytes.Replace(stored, []byte("first"), []byte("worst"), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	check("a,bc", "third", nil, "third")
	sandbox.TrimCache(cache.CacheDir, 0)
	check("a,bc", "fourth", nil, "fourth")
}
