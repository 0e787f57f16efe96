package pebblelog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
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
			must(t, l.index.db.Set(streamKey(nil, fmt.Sprintf("job-%04d", n), 0), appendRun(nil, 0, []uint64{1}), nil))
		}
		must(t, l.index.db.Flush())
		must(t, l.index.compactLevel0())
		if n := l.index.db.Metrics().Levels[0].Sublevels; n > maxSublevels {
			t.Fatalf("%d sublevels after %d tables", n, i+1)
		}
	}
}

// TestCancellingAWaitingCompaction cancels a compaction that Pebble has picked but may not start yet.
// Pebble would panic on starting it if it had been given the context.
func TestCancellingAWaitingCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		scheduler := pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
		opts := &pebble.Options{FS: vfs.NewMem(), DisableAutomaticCompactions: true}
		opts.Logger = newGuardedFS(opts.FS, slog.New(slog.DiscardHandler))
		opts.Experimental.CompactionScheduler = scheduler
		db, err := pebble.Open("db", opts)
		must(t, err)
		must(t, errors.Join(db.Set([]byte("a"), nil, nil), db.Flush()))
		granted, other := scheduler.TrySchedule() // This stands for the only compaction that may run.
		if !granted {
			t.Fatal("the idle scheduler refused a compaction")
		}
		var running sync.WaitGroup
		ctx, cancel := context.WithCancel(t.Context())
		returned := make(chan error)
		go func() { returned <- compactRange(ctx, db, &running, "a", "b") }()
		synctest.Wait()

		cancel()
		if err := <-returned; !errors.Is(err, context.Canceled) {
			t.Errorf("the cancelled compaction returned %v", err)
		}
		synctest.Wait()
		other.Done()
		running.Wait()
		if n := db.Metrics().Levels[0].TablesCount; n != 0 {
			t.Errorf("%d tables remain in level 0", n)
		}
		must(t, db.Close())
	})
}
