package projections

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// foldingRecorder is a recorder that implements Lazy and writes 100 records at a time.
type foldingRecorder struct {
	coalescingRecorder
	folded []events.Record
}

func (f *foldingRecorder) Fold(_ context.Context, batch []events.Record) bool {
	f.folded = append(f.folded, batch...)
	return len(f.folded) >= 100
}

func (f *foldingRecorder) Unfold() { f.folded = nil }

// Apply keeps the folded records when it fails, because the runner is responsible for calling
// Unfold.
func (f *foldingRecorder) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	err := f.recorder.Apply(ctx, slices.Concat(f.folded, batch), upTo)
	if err == nil {
		f.Unfold()
	}
	return err
}

// TestLazyProjectionWritesManyBatchesAtOnce covers both catching up and reading from the feed. It
// also checks that each record is applied once although a write fails.
func TestLazyProjectionWritesManyBatchesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		f := &foldingRecorder{coalescingRecorder: coalescingRecorder{recorder{name: "f", fail: errors.New("disk is full")}}}
		want, last := appendN(t, l, "s", 500)
		r := start(t, l, Options{MaxBatch: 10}, f, &recorder{name: "other"})
		waitFor(t, r, "f", last)
		for range 505 {
			extend, _ := appendN(t, l, "s", 1)
			want = append(want, extend...)
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * time.Second) // The last records are applied without a call of WaitFor.
		if got, s := f.entries(), r.Status()[0]; !slices.Equal(got, want) || s.Records != 1005 || s.Batches > 30 {
			t.Errorf("%d of %d entries; %+v", len(got), len(want), s)
		}
	})
}

// slowLazyRecorder folds more records between two writes than the feed holds, and its writes are slow.
type slowLazyRecorder struct {
	coalescingRecorder
	write  time.Duration
	writes atomic.Int64
	shared atomic.Bool // whether the last record came from the feed
}

func (h *slowLazyRecorder) Fold(_ context.Context, batch []events.Record) bool {
	h.shared.Store(batch[len(batch)-1].Shared != nil)
	return false
}

func (h *slowLazyRecorder) Unfold() {}

func (h *slowLazyRecorder) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	h.writes.Add(1)
	time.Sleep(h.write)
	return h.recorder.Apply(ctx, batch, upTo)
}

// flood appends five times the capacity of the feed, over 3.5 seconds.
func flood(t *testing.T, l events.Log) (records uint64) {
	for range 500 {
		for range feedRecords / 100 {
			d := eventstest.Draft("TaskAcked")
			d.Data = nil
			if _, err := l.Append(t.Context(), "s", events.Any, d); err != nil {
				t.Fatal(err)
			}
			records++
		}
		time.Sleep(7 * time.Millisecond)
	}
	return records
}

func TestLazyProjectionJoinsFeedUnderLoad(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		h := &slowLazyRecorder{coalescingRecorder: coalescingRecorder{recorder{name: "h"}}, write: 20 * time.Millisecond}
		start(t, l, Options{}, h, &recorder{name: "other"})
		flood(t, l)
		if !h.shared.Load() {
			t.Error("the projection still reads from its own tail, want the feed")
		}
	})
}

// TestSwitchingSourceForcesNoWrite uses a projection that the feed drops during each of its writes.
func TestSwitchingSourceForcesNoWrite(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		h := &slowLazyRecorder{coalescingRecorder: coalescingRecorder{recorder{name: "h"}}, write: 800 * time.Millisecond}
		r := start(t, l, Options{}, h, &recorder{name: "other"})
		synctest.Wait() // Wait until the projection has subscribed.
		records := flood(t, l) + flood(t, l)
		time.Sleep(5 * time.Second)
		if s := r.Status()[0]; s.Records != records || h.writes.Load() > 6 || !h.shared.Load() {
			t.Errorf("%d of %d records in %d writes; from the feed: %t", s.Records, records, h.writes.Load(), h.shared.Load())
		}
	})
}
