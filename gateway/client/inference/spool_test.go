package inference

import (
	"bytes"
	"errors"
	"os"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/written"
)

func TestSpool(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var files MappedFiles
	defer files.Close()
	const limit = MinMappedBytes + 5
	for _, size := range []int{3, MinMappedBytes, limit, limit + 1} {
		want := bytes.Repeat([]byte{7}, size)
		got, err := files.Spool(bytes.NewReader(want), "model", limit)
		if errors.Is(err, written.ErrTooLarge) != (size > limit) || size <= limit && !bytes.Equal(got, want) {
			t.Errorf("%d bytes: got %d, %v", size, len(got), err)
		}
	}
	if left, err := os.ReadDir(os.Getenv("TMPDIR")); err != nil || len(left) > 0 {
		t.Errorf("temporary files remain: %v, %v", left, err)
	}
}
