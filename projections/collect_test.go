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
)

// folding is a diary that writes a hundred records at a time.
type folding struct {
	relaxed
	folded []events.Record
}

func (f *folding) Fold(_ context.Context, batch []events.Record) bool {
	f.folded = append(f.folded, batch...)
	return len(f.folded) >= 100
}

func (f *folding) Unfold() { f.folded = nil }

// Apply keeps what was folded when it fails: it is for the runner to have that forgotten.
func (f *folding) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	err := f.diary.Apply(ctx, slices.Concat(f.folded, batch), upTo)
	if err == nil {
		f.Unfold()
	}
	return err
}

// TestALazyProjectionWritesManyBatchesAtOnce, while it catches up and in the feed, and sees each record once although a write fails.
func TestALazyProjectionWritesManyBatchesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		f := &folding{relaxed: relaxed{diary{name: "f", fail: errors.New("disk is full")}}}
		want, last := appendN(t, l, "s", 500)
		r := start(t, l, Options{MaxBatch: 10}, f, &diary{name: "other"})
		waitFor(t, r, "f", last)
		for range 505 {
			more, _ := appendN(t, l, "s", 1)
			want = append(want, more...)
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * time.Second) // nobody asks for the last ones
		if got, s := f.entries(), r.Status()[0]; !slices.Equal(got, want) || s.Records != 1005 || s.Batches > 30 {
			t.Errorf("%d of %d entries; %+v", len(got), len(want), s)
		}
	})
}

// hoarding folds more between two writes than the feed keeps, and each write takes a while.
type hoarding struct {
	relaxed
	write  time.Duration
	writes atomic.Int64
	shared atomic.Bool // the last record came from the feed
}

func (h *hoarding) Fold(_ context.Context, batch []events.Record) bool {
	h.shared.Store(batch[len(batch)-1].Shared != nil)
	return false
}

func (h *hoarding) Unfold() {}

func (h *hoarding) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	h.writes.Add(1)
	time.Sleep(h.write)
	return h.diary.Apply(ctx, batch, upTo)
}

// flood appends five times what the feed keeps, in 3.5 seconds.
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

func TestALazyProjectionJoinsTheFeedUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		h := &hoarding{relaxed: relaxed{diary{name: "h"}}, write: 20 * time.Millisecond}
		start(t, l, Options{}, h, &diary{name: "other"})
		flood(t, l)
		if !h.shared.Load() {
			t.Error("it still reads and decodes the log by itself")
		}
	})
}

// TestAChangeOfSourceCostsNoWrite: the feed leaves this projection behind during each of its writes.
func TestAChangeOfSourceCostsNoWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := memlog.New()
		h := &hoarding{relaxed: relaxed{diary{name: "h"}}, write: 800 * time.Millisecond}
		r := start(t, l, Options{}, h, &diary{name: "other"})
		synctest.Wait() // it has its seat
		records := flood(t, l) + flood(t, l)
		time.Sleep(5 * time.Second)
		if s := r.Status()[0]; s.Records != records || h.writes.Load() > 6 || !h.shared.Load() {
			t.Errorf("%d of %d records in %d writes; from the feed: %t", s.Records, records, h.writes.Load(), h.shared.Load())
		}
	})
}
