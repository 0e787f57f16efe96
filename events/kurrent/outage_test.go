package kurrent_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/esdbserver"
	"github.com/shardy-network/orchestrator/events/eventstest"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// slack is how long after its deadline a call may return on a busy machine. A call that ignores its
// deadline would block for testTimeout, which is twice as long.
const slack = testTimeout / 2

// within appends with a deadline, and fails the test if the call returns much later.
func within(t *testing.T, d time.Duration, l events.Log, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	began := time.Now()
	got, err := l.Append(ctx, stream, want, evs...)
	if took := time.Since(began); took > d+slack {
		t.Errorf("append with a deadline of %v returned after %v", d, took)
	}
	return got, err
}

// writer appends to its own stream, and retries appends whose outcome is unknown.
type writer struct {
	stream string
	want   events.Expect
	done   []events.ID
	lost   atomic.Int64 // the number of failed attempts
}

// mustAppend appends one event. It retries on ErrUnavailable, because a log with a short timeout
// may time out on a busy machine.
func mustAppend(t *testing.T, l events.Log, stream string, want events.Expect, d events.Draft) events.Appended {
	t.Helper()
	for end := time.Now().Add(testTimeout); ; {
		got, err := l.Append(t.Context(), stream, want, d)
		if err == nil {
			return got
		}
		if !errors.Is(err, events.ErrUnavailable) || time.Now().After(end) {
			t.Fatal(err)
		}
	}
}

func (w *writer) append(t *testing.T, l events.Log) bool {
	d := eventstest.Draft("W")
	for t.Context().Err() == nil {
		got, err := within(t, 700*time.Millisecond, l, w.stream, w.want, d)
		if err == nil {
			w.done = append(w.done, d.ID)
			w.want = events.At(got.Rev)
			return true
		}
		w.lost.Add(1)
		if !errors.Is(err, events.ErrUnavailable) {
			t.Errorf("%s: %v", w.stream, err)
			return false
		}
	}
	return false
}

// checkStream fails the test unless the stream contains exactly the events that the writer
// appended.
func (w *writer) checkStream(t *testing.T, l events.Log) {
	t.Helper()
	i := 0
	for r, err := range l.Read(t.Context(), w.stream, events.Span{}) {
		if err != nil || i == len(w.done) || r.ID != w.done[i] {
			t.Errorf("%s at %d of %d: %v, %v", w.stream, i, len(w.done), r.ID, err)
			return
		}
		i++
	}
	if i != len(w.done) {
		t.Errorf("%s has %d events, %d were acknowledged", w.stream, i, len(w.done))
	}
}

func TestOutagesWithWritersInFlight(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	forEachProtocol(t, testOutages)
}

func testOutages(t *testing.T, o kurrent.Options) {
	t.Parallel()
	log, err := pebblelog.Open(t.TempDir(), pebblelog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := serve(t, log, esdbserver.Config{})
	l := s.open(o)
	writers := make([]*writer, 64)
	var stop atomic.Bool
	var wg sync.WaitGroup
	for i := range writers {
		w := &writer{stream: fmt.Sprintf("job-%d", i)}
		writers[i] = w
		wg.Go(func() {
			for !stop.Load() && w.append(t, l) {
			}
		})
	}
	lost := func() (n int64) {
		for _, w := range writers {
			n += w.lost.Load()
		}
		return n
	}
	for i, down := range []time.Duration{1500 * time.Millisecond, 10 * time.Millisecond, 300 * time.Millisecond} {
		time.Sleep(200 * time.Millisecond) // Let the writers build up load before the outage.
		s.stop()
		time.Sleep(down) // the outage
		for i == 0 && lost() == 0 && t.Context().Err() == nil {
			time.Sleep(time.Millisecond)
		}
		s.start()
		// After the restart, the first append of a new writer must succeed without a retry.
		if _, err := within(t, testTimeout, l, fmt.Sprintf("after-%v", down), events.Absent, eventstest.Draft("A")); err != nil {
			t.Errorf("first append after an outage of %v: %v", down, err)
		}
	}
	stop.Store(true)
	wg.Wait()
	for _, w := range writers {
		w.checkStream(t, l)
	}
	if lost() == 0 {
		t.Error("no append failed during an outage")
	}
}

func TestTailsSurviveAShortOutage(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := serve(t, memlog.New(), esdbserver.Config{})
	l := s.open(kurrent.Options{Window: 64})
	const total = 900
	var wg sync.WaitGroup
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for i := range 6 {
		f := events.Filter{}
		if i%2 == 1 {
			f.Streams = []string{"w-"}
		}
		wg.Go(func() { expect(ctx, t, l, f, 0, total) })
	}
	w := &writer{stream: "w-1"}
	for i := range total {
		if i == 300 || i == 600 {
			s.stop()
			s.start()
		}
		if !w.append(t, l) {
			break
		}
	}
	wg.Wait()
}

// expect follows a tail for n events of one stream and checks their order.
func expect(ctx context.Context, t *testing.T, l events.Log, f events.Filter, after events.Position, n int) (last events.Position) {
	next := uint64(0)
	for tick, err := range l.Tail(ctx, after, f) {
		if err != nil {
			t.Errorf("tail after %d events: %v", next, err)
			return last
		}
		if e := tick.Event; e != nil {
			if e.Rev != next {
				t.Errorf("revision %d, want %d", e.Rev, next)
				return last
			}
			last = e.Pos
			if next++; int(next) == n {
				return last
			}
		}
	}
	return last
}

func TestTailEndsWithALongOutage(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := serve(t, memlog.New(), esdbserver.Config{})
	l := s.open(kurrent.Options{CallTimeout: 300 * time.Millisecond})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	first := mustAppend(t, l, "s", events.Absent, eventstest.Draft("A"))
	for dialErr := false; !dialErr; { // On a busy machine a tail may end before it is live.
		for tick, err := range l.Tail(ctx, 0, events.Filter{}) {
			if tick.Live && err == nil {
				s.stop()
				dialErr = true
			}
			if err != nil && !errors.Is(err, events.ErrUnavailable) {
				t.Errorf("tail in an outage: %v", err)
			}
		}
		if ctx.Err() != nil {
			t.Fatal("the tail did not end")
		}
	}
	for _, err := range l.Tail(ctx, first.Pos, events.Filter{}) {
		if !errors.Is(err, events.ErrUnavailable) {
			t.Errorf("new tail in an outage: %v", err)
		}
	}
	s.start()
	second := mustAppend(t, l, "s", events.At(0), eventstest.Draft("B"))
	for {
		for tick, err := range l.Tail(ctx, first.Pos, events.Filter{}) {
			if err != nil {
				break
			}
			if tick.Event != nil {
				if tick.Pos != second.Pos {
					t.Errorf("the tail resumed at %d, want %d", tick.Pos, second.Pos)
				}
				return
			}
		}
		if ctx.Err() != nil {
			t.Fatal("no tail delivered an event after the outage")
		}
	}
}

// TestManyAppendersAndTailsOnFewStreams checks that the server's limit on streams per connection
// blocks no appender or tail.
func TestManyAppendersAndTailsOnFewStreams(t *testing.T) {
	soaktest.SkipShort(t)
	s := serve(t, memlog.New(), esdbserver.Config{MaxStreamsPerConn: 100})
	l := s.open(kurrent.Options{Reads: 64, CallTimeout: 2 * time.Minute})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	const appenders, tails = 1000, 50
	var wg sync.WaitGroup
	for range tails {
		wg.Go(func() {
			seen := 0
			for tick, err := range l.Tail(ctx, 0, events.Filter{}) {
				if err != nil {
					t.Errorf("tail after %d: %v", seen, err)
					return
				}
				if tick.Event != nil {
					seen++
				}
				if seen == 2*appenders {
					return
				}
			}
		})
	}
	for i := range appenders {
		wg.Go(func() {
			w := &writer{stream: fmt.Sprintf("a-%d", i)}
			for range 2 {
				d := eventstest.Draft("W")
				got, err := l.Append(ctx, w.stream, w.want, d)
				if err != nil {
					t.Errorf("%s: %v", w.stream, err)
					return
				}
				w.want, w.done = events.At(got.Rev), append(w.done, d.ID)
			}
			w.checkStream(t, l)
		})
	}
	wg.Wait()
}

// TestFaultTable checks that an append whose response is lost once or twice is written exactly
// once, whether or not the failed attempt was persisted.
func TestFaultTable(t *testing.T) { forEachProtocol(t, testFaultTable) }

func testFaultTable(t *testing.T, o kurrent.Options) {
	for _, how := range []eventstest.Fault{eventstest.NotPersisted, eventstest.Persisted} {
		mem := memlog.New()
		faults := eventstest.Faulty(mem)
		l := serve(t, struct {
			*eventstest.Faults
			events.Backward
		}{faults, mem}, esdbserver.Config{}).open(o)
		w := &writer{stream: "s"}
		var last events.Position
		for lost := range 3 {
			for i := range lost {
				faults.FailAppend(i+1, how)
			}
			d := eventstest.Draft("A")
			got, err := l.Append(t.Context(), w.stream, w.want, d)
			if lost == 2 {
				if !errors.Is(err, events.ErrUnavailable) {
					t.Errorf("both responses lost: %v", err)
				}
				got, err = l.Append(t.Context(), w.stream, w.want, d)
			}
			if err != nil || got.Rev != uint64(lost) || got.Pos <= last {
				t.Errorf("fault %d, %d responses lost: %+v, %v", how, lost, got, err)
			}
			if again, err := l.Append(t.Context(), w.stream, w.want, d); err != nil || again != got {
				t.Errorf("retry: %+v, %v; first attempt: %+v", again, err, got)
			}
			w.want, w.done, last = events.At(got.Rev), append(w.done, d.ID), got.Pos
		}
		faults.FailAppend(1, how) // An append that is not safe to retry must not be retried.
		if _, err := l.Append(t.Context(), "any", events.Any, eventstest.Draft("A")); !errors.Is(err, events.ErrUnavailable) {
			t.Errorf("fault %d in an append with events.Any: %v", how, err)
		}
		w.checkStream(t, l)
	}
}
