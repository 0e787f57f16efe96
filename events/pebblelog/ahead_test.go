package pebblelog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestAppendAheadCallbacksRunInOrder mixes concurrent AppendAhead and Append calls. Callbacks must
// run in position order, and only after the sync.
func TestAppendAheadCallbacksRunInOrder(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	l := open(t, t.TempDir(), Options{groupEvents: 16})
	defer l.Close()
	const writers, each = 8, 200
	type report struct {
		pos     events.Position
		durable uint64 // durable position when the callback ran
	}
	var (
		mu    sync.Mutex
		order []*report
		wg    sync.WaitGroup
	)
	for w := range writers {
		wg.Go(func() {
			stream, want := fmt.Sprint("s", w), events.Absent
			for range each {
				x := new(report)
				got, err := l.AppendAhead(t.Context(), stream, want, func(err error) {
					mu.Lock()
					defer mu.Unlock()
					x.durable = l.seq.durable.Load()
					order = append(order, x)
					if err != nil {
						t.Error(err)
					}
				}, eventstest.Draft("A"))
				if err != nil {
					t.Error(err)
					return
				}
				x.pos, want = got.Pos, events.At(got.Rev)
				if _, err := l.Append(t.Context(), fmt.Sprint("t", w), events.Any, eventstest.Draft("B")); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if err := l.Synced(t.Context()); err != nil {
		t.Fatal(err)
	}
	if len(order) != writers*each {
		t.Fatalf("%d of %d callbacks ran", len(order), writers*each)
	}
	for i, x := range order {
		if i > 0 && x.pos <= order[i-1].pos {
			t.Fatalf("callback for position %d ran after the one for %d", x.pos, order[i-1].pos)
		}
		if uint64(x.pos) > x.durable {
			t.Fatalf("callback for position %d ran when the log was durable only up to %d", x.pos, x.durable)
		}
	}
}

// TestAppendAheadConflictAndRepeat checks that a conflict or a repeated append returns only after
// the events that it depends on are durable.
func TestAppendAheadConflictAndRepeat(t *testing.T) {
	t.Parallel()
	l := open(t, t.TempDir(), Options{})
	defer l.Close()
	synced := make(chan error, 1)
	onSync := func(err error) { synced <- err }
	first := eventstest.Draft("A")
	at, err := l.AppendAhead(t.Context(), "s", events.Absent, onSync, first)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := l.AppendAhead(t.Context(), "s", events.Absent, func(error) { t.Error("the callback ran for a rejected append") }, eventstest.Draft("A")); !errors.Is(err, events.ErrConflict) {
		t.Errorf("got %v, want ErrConflict", err)
	}
	if durable := l.seq.durable.Load(); durable < uint64(at.Pos) {
		t.Errorf("conflict returned when the log was durable only up to %d", durable)
	}
	if err := <-synced; err != nil {
		t.Error(err)
	}
	again, err := l.AppendAhead(t.Context(), "s", events.Absent, onSync, first)
	if err != nil || again != at {
		t.Errorf("the repeated append is at %v, %v; want %v", again, err, at)
	}
	if err := <-synced; err != nil {
		t.Error(err)
	}
}

// TestCallbacksFailWhileCommitterIsStuck fails the log while the committer is blocked in a write.
// The AppendAhead callbacks must still receive the error.
func TestCallbacksFailWhileCommitterIsStuck(t *testing.T) {
	t.Parallel()
	var hangs atomic.Bool
	stuck, release := make(chan struct{}, 1), make(chan struct{})
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if isSegment(op.Path) && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && hangs.CompareAndSwap(true, false) {
			stuck <- struct{}{}
			<-release
		}
		return nil
	}))
	l := open(t, "log", Options{fs: fs})
	hangs.Store(true)
	synced := make(chan error, 2)
	for i := range 2 {
		if _, err := l.AppendAhead(t.Context(), fmt.Sprint("s", i), events.Absent, func(err error) { synced <- err }, eventstest.Draft("A")); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			<-stuck
		}
	}
	soon, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if own, other := l.StreamSynced(soon, "s1"), l.StreamSynced(t.Context(), "other"); own == nil || other != nil {
		t.Errorf("StreamSynced = %v for a pending stream and %v for another; want an error and nil", own, other)
	}
	l.life.disk.Fail(errDisk)
	for range 2 {
		if err := <-synced; !errors.Is(err, events.ErrUnavailable) || !errors.Is(err, errDisk) {
			t.Errorf("got %v, want ErrUnavailable with the disk error", err)
		}
	}
	if _, err := l.AppendAhead(t.Context(), "late", events.Absent, func(error) { t.Error("the callback ran for an append that returned an error") }, eventstest.Draft("A")); !errors.Is(err, events.ErrUnavailable) {
		t.Errorf("append after the failure: got %v, want ErrUnavailable", err)
	}
	close(release)
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}
