package projections

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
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
