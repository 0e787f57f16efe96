package projections

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// tailCountingLog counts the open tails.
type tailCountingLog struct {
	*stallingLog
	open chan int // capacity 1; holds the count
}

func newTailCountingLog(l events.Log) *tailCountingLog {
	c := &tailCountingLog{&stallingLog{Log: l}, make(chan int, 1)}
	c.after.Store(1 << 40)
	c.open <- 0
	return c
}

func (c *tailCountingLog) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		c.open <- <-c.open + 1
		defer func() { c.open <- <-c.open - 1 }()
		c.stallingLog.Tail(ctx, after, f)(yield)
	}
}

func (c *tailCountingLog) tailsOpen() int {
	n := <-c.open
	c.open <- n
	return n
}

func TestCaughtUpProjectionsShareOneTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTailCountingLog(memlog.New())
		want, _ := appendN(t, l.Log, "s", 3000)
		a, b := &recorder{name: "a"}, &recorder{name: "b", filter: events.Filter{Types: []string{"A"}}}
		none := &recorder{name: "none", filter: events.Filter{Types: []string{"B"}}}
		// This filter can match system events.
		own := &recorder{name: "own", filter: events.Filter{Streams: []string{"s"}}}
		r := start(t, l, Options{}, a, b, none, own)
		time.Sleep(time.Second)
		if n := l.tailsOpen(); n != 2 {
			t.Errorf("%d tails are open", n)
		}
		for range 50 {
			extend, last := appendN(t, l.Log, "s", 37)
			want = append(want, extend...)
			for _, name := range []string{"a", "b", "none", "own"} {
				waitFor(t, r, name, last)
			}
		}
		for _, d := range []*recorder{a, b, own} {
			if got := d.entries(); !slices.Equal(got, want) {
				t.Errorf("%s has %d entries of %d", d.name, len(got), len(want))
			}
		}
		if n := len(none.entries()); n != 0 {
			t.Errorf("%d entries passed a filter that matches no event", n)
		}
		time.Sleep(time.Minute)
		for _, s := range r.Status() {
			if !s.Live || s.Restarts != 0 || s.Behind != 0 {
				t.Errorf("%+v", s)
			}
		}
	})
}

func TestSlowProjectionDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTailCountingLog(memlog.New())
		slow, fast := &recorder{name: "slow"}, &recorder{name: "fast"}
		r := startWithFeed(t, l, Options{}, 1000, slow, fast)
		time.Sleep(time.Second)
		block := make(chan struct{})
		slow.mu.Lock()
		slow.block = block
		slow.mu.Unlock()
		var want []string
		var last events.Position
		for range 20 { // Each round appends half of the feed's capacity, so that the fast projection stays subscribed.
			var extend []string
			extend, last = appendN(t, l.Log, "s", 500)
			want = append(want, extend...)
			waitFor(t, r, "fast", last)
		}
		r.feed.mu.Lock()
		subs := len(r.feed.subs)
		r.feed.mu.Unlock()
		if subs != 1 {
			t.Errorf("%d subscriptions, want 1", subs)
		}
		slow.mu.Lock()
		slow.block = nil
		slow.mu.Unlock()
		close(block)
		waitFor(t, r, "slow", last)
		time.Sleep(time.Second)
		if n := l.tailsOpen(); n != 1 {
			t.Errorf("%d tails are open", n)
		}
		for _, d := range []*recorder{slow, fast} {
			if got := d.entries(); !slices.Equal(got, want) {
				t.Errorf("%s has %d entries", d.name, len(got))
			}
		}
		for _, s := range r.Status() {
			if s.Restarts != 0 {
				t.Errorf("%+v", s)
			}
		}
	})
}

func TestSharedTailRecoversFromStallAndOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		faulty := eventstest.Faulty(memlog.New())
		l := newTailCountingLog(faulty)
		a, b := &recorder{name: "a"}, &recorder{name: "b"}
		r := start(t, l, Options{Watch: time.Second}, a, b)
		want, _ := appendN(t, l.Log, "s", 100)
		time.Sleep(time.Second)
		l.after.Store(0) // Stall the tail.
		extend, last := appendN(t, l.Log, "s", 100)
		want = append(want, extend...)
		time.Sleep(500 * time.Millisecond)
		if n := len(a.entries()); n != 100 {
			t.Fatalf("the tail did not stall: %d entries", n)
		}
		l.after.Store(1 << 40)
		waitFor(t, r, "a", last)
		waitFor(t, r, "b", last)

		end := faulty.Outage()
		time.Sleep(time.Minute)
		for _, s := range r.Status() {
			if !errors.Is(s.Err, events.ErrUnavailable) || s.Live {
				t.Errorf("in an outage: %+v", s)
			}
		}
		end()
		extend, last = appendN(t, l.Log, "s", 100)
		want = append(want, extend...)
		waitFor(t, r, "a", last)
		waitFor(t, r, "b", last)
		time.Sleep(time.Minute)
		if n := l.tailsOpen(); n != 1 {
			t.Errorf("%d tails are open", n)
		}
		for _, d := range []*recorder{a, b} {
			if got := d.entries(); !slices.Equal(got, want) {
				t.Errorf("%s has %d entries", d.name, len(got))
			}
		}
	})
}

// TestSharingLosesAndRepeatsNothing randomly fails, blocks and rebuilds projections while the log
// grows.
func TestSharingLosesAndRepeatsNothing(t *testing.T) {
	for range soaktest.Size(1, 5, 20) {
		seed := rand.Uint64()
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runRandomFaults(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runRandomFaults(t *testing.T, rng *rand.Rand) {
	l := newTailCountingLog(memlog.New())
	all := []*recorder{{name: "0"}, {name: "1"}, {name: "2", filter: events.Filter{Types: []string{"A"}}}}
	r := startWithFeed(t, l, Options{Watch: time.Second, MaxBatch: 700}, 2000, all[0], all[1], all[2])
	var want []string
	var last events.Position
	for range 40 {
		d := all[rng.IntN(len(all))]
		switch rng.IntN(8) {
		case 0:
			d.mu.Lock()
			d.fail = errors.New("no")
			d.mu.Unlock()
		case 1:
			d.mu.Lock()
			if d.block == nil {
				d.block = make(chan struct{})
			}
			d.mu.Unlock()
		case 2:
			d.release()
		case 3:
			d.release()
			if err := r.Rebuild(t.Context(), d.name); err != nil {
				t.Error(err)
			}
		case 4:
			time.Sleep(time.Duration(rng.IntN(1500)) * time.Millisecond)
		default:
			extend, at := appendN(t, l.Log, "s", 1+rng.IntN(1000))
			want, last = append(want, extend...), at
		}
	}
	for _, d := range all {
		d.release()
		waitFor(t, r, d.name, last)
		if got := d.entries(); !slices.Equal(got, want) {
			t.Errorf("%s has %d entries of %d", d.name, len(got), len(want))
		}
	}
}

func (d *recorder) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.block != nil {
		close(d.block)
		d.block = nil
	}
}

// BenchmarkFeed measures the cost of passing records to several projections.
func BenchmarkFeed(b *testing.B) {
	for _, subs := range []int{1, 4} {
		b.Run(fmt.Sprintf("subscriptions=%d", subs), func(b *testing.B) {
			f := newFeed(nil, feedRecords, feedBytes)
			var all []*subscription
			for range subs {
				all = append(all, f.subscribe(0, events.Filter{}, 4096, 8<<20))
			}
			tick := events.Tick{Event: &events.Record{Draft: events.Draft{Type: "A", Data: make([]byte, 300)}}}
			for b.Loop() {
				tick.Pos++
				tick.Event.Pos = tick.Pos
				f.put(tick)
				if tick.Pos%4096 == 0 {
					for _, s := range all {
						batch, _, _, err := s.next(b.Context())
						if err != nil {
							b.Fatal(err)
						}
						s.recycle(batch)
					}
				}
			}
		})
	}
}
