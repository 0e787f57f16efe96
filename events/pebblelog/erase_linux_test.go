package pebblelog

import (
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/shardy-network/orchestrator/events"
)

func TestEraseFreesDiskSpace(t *testing.T) {
	t.Parallel()
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(1, 1))
	l := open(t, dir, Options{})
	defer l.Close()
	var all []events.Blob
	for i := range 20 {
		all = append(all, randomBlob(rng, events.MaxStagedBytes))
		appendWith(t, l, all[i])
	}
	must(t, l.EraseStaged(t.Context(), sumsOf(all...)))
	var file syscall.Stat_t
	must(t, syscall.Stat(filepath.Join(dir, segmentDir, segmentName(1)), &file))
	if used := file.Blocks * 512; used > file.Size/4 {
		t.Errorf("the segment of %d bytes still occupies %d", file.Size, used)
	}
}
