package pebblelog

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestSortedNamesLeaveFewSublevels checks that compactLevel0 limits the sublevels when each table
// overlaps only the previous one.
func TestSortedNamesLeaveFewSublevels(t *testing.T) {
	t.Parallel()
	l, err := Open("log", Options{fs: vfs.NewMem()})
	must(t, err)
	defer l.Close()
	for i := range 3 * maxSublevels {
		for _, n := range []int{2 * i, 2*i + 3} {
			must(t, l.db.Set(streamKey(nil, fmt.Sprintf("job-%04d", n), 0), appendRun(nil, 0, []uint64{1}), nil))
		}
		must(t, l.db.Flush())
		must(t, l.compactLevel0())
		if n := l.db.Metrics().Levels[0].Sublevels; n > maxSublevels {
			t.Fatalf("%d sublevels after %d tables", n, i+1)
		}
	}
}
