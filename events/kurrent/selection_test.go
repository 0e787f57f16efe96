package kurrent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/kurrent/kurrenttest"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestContractOfSelectiveLog(t *testing.T) {
	soaktest.SkipShort(t)
	forEachProtocol(t, func(t *testing.T, o kurrent.Options) {
		o.Selective = true
		o.Watch = 200 * time.Millisecond // The suite waits for positions without calling Head.
		contract(t, o, func(*testing.T) events.Log { return memlog.New() })
	})
}

// tailInBackground returns the ticks of a tail from the start of the log, and a function that ends it.
func tailInBackground(t *testing.T, l events.Log, f events.Filter) (ticks <-chan events.Tick, stop func()) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	out := make(chan events.Tick, 1<<12)
	go func() {
		defer close(out)
		for tick, err := range l.Tail(ctx, 0, f) {
			if err != nil {
				return
			}
			out <- tick
		}
	}()
	stop = func() {
		cancel()
		for range out {
		}
	}
	t.Cleanup(stop)
	return out, stop
}

// typesUpTo returns the types of the events that a tail yields until it is live and has reached a position.
func typesUpTo(t *testing.T, ticks <-chan events.Tick, pos events.Position) (types []string) {
	t.Helper()
	for tick := range ticks {
		if tick.Event != nil {
			types = append(types, tick.Event.Type)
		}
		if tick.Live && tick.Pos >= pos {
			return types
		}
	}
	t.Fatalf("the tail ended before position %d, after %q", pos, types)
	return nil
}

func appendTypes(t *testing.T, l events.Log, types ...string) (last events.Position) {
	t.Helper()
	for _, typ := range types {
		at, err := l.Append(t.Context(), "s", events.Any, eventstest.Draft(typ))
		if err != nil {
			t.Fatal(err)
		}
		last = at.Pos
	}
	return last
}

func TestSelectiveLogReceivesOnlyTheTypesOfItsTails(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, o kurrent.Options) {
		backend := memlog.New()
		p := proxied(t, serve(t, backend, esdbserver.Config{}).addr)
		var unwanted atomic.Int64 // the messages of subscriptions that have had such an event
		count := func(subscription int64, b []byte) []byte {
			if subscription > 0 && bytes.Contains(b, []byte("Bulk")) {
				unwanted.Add(1)
			}
			return append([]byte{}, b...) // The proxy would drop a confirmation, which is nil.
		}
		p.answers.Store(&count)
		o.Selective = true
		o.Watch = 10 * time.Minute // Only Head may move a tail past the events that are filtered out.
		l := open(t, "esdb://"+p.addr+"?tls=false", o)
		rare, _ := tailInBackground(t, l, events.Filter{Types: []string{"Rare"}})
		typesUpTo(t, rare, 0)
		checkRare := func() {
			t.Helper()
			appendTypes(t, backend, "Bulk", "RareOne", "Bulk", "Bulk")
			head, err := l.Head(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got := typesUpTo(t, rare, head); !slices.Equal(got, []string{"RareOne"}) {
				t.Fatalf("the tail yielded %q", got)
			}
		}
		checkRare()
		if n := unwanted.Load(); n > 0 {
			t.Fatalf("%d messages had events that no tail wants", n)
		}

		all, stopAll := tailInBackground(t, l, events.Filter{})
		if got := typesUpTo(t, all, 4); len(got) != 4 {
			t.Fatalf("a later tail without a filter yielded %q", got)
		}
		if got := typesUpTo(t, all, appendTypes(t, backend, "Bulk")); len(got) != 1 || unwanted.Load() == 0 {
			t.Fatalf("it then yielded %q, from %d messages", got, unwanted.Load())
		}
		stopAll()
		checkRare() // The tail has passed the head, so the earlier subscription has ended.
		unwanted.Store(0)
		checkRare()
		if n := unwanted.Load(); n > 0 {
			t.Errorf("%d messages had events that no tail wants any more", n)
		}
	})
}

// Reads after each Head keep a tail going, and must not hide that its subscription has stalled.
func TestStalledFilteredSubscriptionIsReplaced(t *testing.T) {
	soaktest.SkipShort(t)
	forEachProtocol(t, func(t *testing.T, o kurrent.Options) {
		backend := memlog.New()
		p := proxied(t, serve(t, backend, esdbserver.Config{}).addr)
		confirmed, confirm := context.WithCancel(t.Context())
		defer confirm()
		replaced, replace := context.WithCancel(t.Context())
		defer replace()
		drop := func(subscription int64, b []byte) []byte {
			if subscription == 1 && bytes.Contains(b, []byte("Rare")) {
				return nil
			}
			if subscription == 1 {
				confirm()
			} else if subscription > 1 {
				replace()
			}
			return append([]byte{}, b...) // The proxy would drop a confirmation, which is nil.
		}
		p.answers.Store(&drop)
		o.Selective = true
		o.Watch = 50 * time.Millisecond
		rare, _ := tailInBackground(t, open(t, "esdb://"+p.addr+"?tls=false", o), events.Filter{Types: []string{"Rare"}})
		<-confirmed.Done()
		if got := typesUpTo(t, rare, appendTypes(t, backend, "Rare", "Bulk")); len(got) != 1 {
			t.Fatalf("the tail yielded %q", got)
		}
		select {
		case <-replaced.Done():
		case <-time.After(testTimeout):
			t.Error("the subscription was not replaced")
		}
	})
}

// Each tail that begins or ends changes the subscription, while events arrive and the leader of EventStoreDB resigns.
func TestSelectiveTailsMissNothingWhileTheSelectionChanges(t *testing.T) {
	soaktest.SkipShort(t)
	const kinds, each = 3, 150
	c := kurrenttest.New(t, kurrenttest.Config{TCP: true})
	l := open(t, c.URI(), kurrent.Options{Selective: true, Window: 16})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	var tails sync.WaitGroup
	defer tails.Wait()
	progress := make(chan struct{}, kinds*each)
	for kind := range kinds {
		tails.Go(func() {
			name := fmt.Sprint("Kind", kind)
			at := events.Position(0)
			for next := uint64(0); next < each; {
				for tick, err := range l.Tail(ctx, at, events.Filter{Types: []string{name}}) {
					if err != nil && (ctx.Err() != nil || !errors.Is(err, events.ErrUnavailable)) {
						t.Errorf("%s after %d events: %v", name, next, err)
						return
					}
					at = max(at, tick.Pos)
					if tick.Event == nil {
						continue
					}
					if tick.Event.Rev != next {
						t.Errorf("%s: revision %d, want %d", name, tick.Event.Rev, next)
						cancel()
						return
					}
					next++
					progress <- struct{}{}
					if next%uint64(3+kind) == 0 || next == each {
						break
					}
				}
			}
		})
	}
	for i := range kinds * each {
		name := fmt.Sprint("Kind", i%kinds)
		if _, err := c.Log().Append(ctx, name, events.Any, eventstest.Draft(name)); err != nil {
			t.Fatal(err)
		}
		if i == each {
			c.Resign()
		}
		if i >= 2*kinds { // The tails stay a few events behind, so that they use the subscription as well as history.
			select {
			case <-progress:
			case <-ctx.Done():
				return
			}
		}
	}
}
