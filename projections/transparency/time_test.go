package transparency

import (
	"testing"
	"testing/synctest"
	"time"
)

// The tree signs immediately after SignEvery leaves, otherwise after SignAfter, and never while it
// is unchanged.
func TestSigningSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSliceLog(2000)
		m := newMemoryStorage()
		tree, err := Open(t.Context(), "", s, testKey(1), Options{storage: m, SignEvery: 1000, SignAfter: 5 * time.Second, Logger: quiet})
		if err != nil {
			t.Fatal(err)
		}
		signed := func() (sizes []int64) {
			synctest.Wait()
			for _, k := range tree.Kept() {
				sizes = append(sizes, k.Checkpoint.Size)
			}
			return sizes
		}
		grow := func(n int) {
			if err := s.applyTo(t, tree, n); err != nil {
				t.Fatal(err)
			}
		}
		grow(1)
		time.Sleep(4900 * time.Millisecond)
		grow(3)
		if got := signed(); len(got) != 0 {
			t.Errorf("signed too early: %v", got)
		}
		time.Sleep(100 * time.Millisecond)
		if got := signed(); len(got) != 1 || got[0] != 3 {
			t.Errorf("after 5 s: %v", got)
		}
		time.Sleep(24 * time.Hour)
		if got := signed(); len(got) != 1 {
			t.Errorf("signed without new leaves: %v", got)
		}
		grow(1100)
		if got := signed(); len(got) != 2 || got[1] < 1003 {
			t.Errorf("after SignEvery leaves: %v", got)
		}
		grow(1200)
		time.Sleep(time.Second)
		if err := tree.Close(); err != nil {
			t.Fatal(err)
		}
		// Close also signs the records that were never passed to Apply.
		if got := signed(); len(got) != 3 || got[2] != 2000 {
			t.Errorf("after Close: %v", got)
		}
	})
}

// A failed write is retried in the background.
func TestFailedWritesAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSliceLog(300)
		f := &faultyStorage{memoryStorage: newMemoryStorage(), dead: true}
		tree, err := Open(t.Context(), "", s, testKey(1), Options{storage: f, Logger: quiet})
		if err != nil {
			t.Fatal(err)
		}
		if err := s.applyTo(t, tree, 300); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if _, err := tree.Latest(); err == nil {
			t.Error("published a checkpoint that is not durable")
		}
		f.repair()
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if _, err := tree.Latest(); err != nil {
			t.Errorf("the write was not retried: %v", err)
		}
		if err := tree.Close(); err != nil {
			t.Fatal(err)
		}
	})
}
