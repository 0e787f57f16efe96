package eventstest

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func testSpans(t *testing.T, l events.Log) {
	mustAppend(t, l, "s", events.Absent, Draft("A"), Draft("B"))
	mustAppend(t, l, "x", events.Absent, Draft("X"))
	mustAppend(t, l, "s", events.At(1), Draft("C"), Draft("D"))
	mustAppend(t, l, "s2", events.Absent, Draft("Y"))
	for _, c := range []struct {
		span events.Span
		want string
	}{
		{events.Span{}, "A0 B1 C2 D3"},
		{events.Span{From: 1}, "B1 C2 D3"},
		{events.Span{From: 1, Limit: 2}, "B1 C2"},
		{events.Span{Limit: 9}, "A0 B1 C2 D3"},
		{events.Span{From: 4}, ""},
		{events.Span{From: 1<<64 - 1}, ""},
		{events.Span{Back: true}, "D3 C2 B1 A0"},
		{events.Span{Back: true, Limit: 1}, "D3"},
		{events.Span{Back: true, Limit: 3, From: 9}, "D3 C2 B1"},
	} {
		rs, err := readStream(t, l, "s", c.span)
		if err != nil || types(rs) != c.want {
			t.Errorf("%+v: %q, %v, want %q", c.span, types(rs), err, c.want)
		}
	}
	for r, err := range l.Read(timeoutCtx(t), "s", events.Span{}) {
		if err != nil || r.Rev != 0 {
			t.Errorf("first record = %v, %v", r, err)
		}
		break // Stopping early is allowed.
	}
	long := make([]events.Draft, 1500) // more than a backend is likely to read in one batch
	for i := range long {
		long[i] = Draft("L")
	}
	mustAppend(t, l, "long", events.Absent, long...)
	for _, span := range []events.Span{{}, {Back: true}, {From: 700, Limit: 700}, {Back: true, Limit: 1400}} {
		rs, err := readStream(t, l, "long", span)
		want := int(1500 - span.From)
		if span.Limit > 0 {
			want = span.Limit
		}
		if err != nil || len(rs) != want {
			t.Fatalf("%+v: %d records, %v, want %d", span, len(rs), err, want)
		}
		for i, r := range rs {
			rev := span.From + uint64(i)
			if span.Back {
				rev = uint64(1499 - i)
			}
			if r.Rev != rev || r.ID != long[rev].ID {
				t.Fatalf("%+v: record %d has revision %d", span, i, r.Rev)
			}
		}
	}
}

func testFilters(t *testing.T, l events.Log) {
	mustAppend(t, l, "job-1", events.Absent, Draft("JobSubmitted"))
	mustAppend(t, l, "worker-1", events.Absent, Draft("WorkerRegistered"), Draft("$internal"))
	mustAppend(t, l, "job-2", events.Absent, Draft("JobSubmitted"))
	mustAppend(t, l, "job-1", events.At(0), Draft("TaskVerified"))
	for _, c := range []struct {
		f    events.Filter
		want string
	}{
		{events.Filter{}, "JobSubmitted0 WorkerRegistered0 JobSubmitted0 TaskVerified1"},
		{events.Filter{Streams: []string{"job-"}}, "JobSubmitted0 JobSubmitted0 TaskVerified1"},
		{events.Filter{Streams: []string{"job-2", "worker-"}}, "WorkerRegistered0 $internal1 JobSubmitted0"},
		{events.Filter{Types: []string{"Job", "Task"}}, "JobSubmitted0 JobSubmitted0 TaskVerified1"},
		{events.Filter{Types: []string{"$"}}, "$internal1"},
		{events.Filter{Types: []string{"Nothing"}}, ""},
	} {
		if got := types(readAll(t, l, 0, c.f)); got != c.want {
			t.Errorf("%+v: %q, want %q", c.f, got, c.want)
		}
		var got []events.Record
		for tick, err := range l.Tail(timeoutCtx(t), 0, c.f) {
			if err != nil {
				t.Fatal(err)
			}
			if tick.Event == nil && tick.Live {
				break
			}
			if tick.Event != nil {
				got = append(got, *tick.Event)
			}
		}
		if types(got) != c.want {
			t.Errorf("tail of %+v: %q, want %q", c.f, types(got), c.want)
		}
	}
}

// testTailCatchUp runs several tails during concurrent appends. Each must see every event once and
// in order.
func testTailCatchUp(t *testing.T, l events.Log) {
	const writers, tails = 8, 4
	each := soaktest.Size(20, 50, 150)
	mustAppend(t, l, "before", events.Absent, Draft("B"))
	ctx := timeoutCtx(t)
	start, err := l.Head(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			want := events.Absent
			for range each {
				got, err := l.Append(ctx, fmt.Sprintf("w-%d", w), want, Draft("W"))
				if err != nil {
					t.Errorf("writer %d: %v", w, err)
					return
				}
				want = events.At(got.Rev)
			}
		})
	}
	seen := make([][]events.Position, tails)
	for i := range tails {
		wg.Go(func() { seen[i] = follow(ctx, t, l, start, writers*each) })
	}
	wg.Wait()
	var want []events.Position
	for _, r := range readAll(t, l, start, events.Filter{}) {
		want = append(want, r.Pos)
	}
	for i := range seen {
		if !slices.Equal(seen[i], want) {
			t.Errorf("tail %d saw %d events that differ from the %d in the log", i, len(seen[i]), len(want))
		}
	}
}

// follow reads from a tail until it has n events and is live. It checks the order of positions and
// revisions.
func follow(ctx context.Context, t *testing.T, l events.Log, after events.Position, n int) (seen []events.Position) {
	next := map[string]uint64{}
	live, last := false, after
	for tick, err := range l.Tail(ctx, after, events.Filter{}) {
		if err != nil {
			t.Errorf("tail after %d events: %v", len(seen), err)
			return seen
		}
		if tick.Pos < last || tick.Event != nil && tick.Pos != tick.Event.Pos || live && !tick.Live {
			t.Errorf("position %d after %d, live %v after %v", tick.Pos, last, tick.Live, live)
		}
		live, last = live || tick.Live, tick.Pos
		if e := tick.Event; e != nil {
			if next[e.Stream] != e.Rev {
				t.Errorf("%s: revision %d, want %d", e.Stream, e.Rev, next[e.Stream])
			}
			next[e.Stream] = e.Rev + 1
			seen = append(seen, e.Pos)
		}
		if live && len(seen) == n {
			return seen
		}
	}
	return seen
}

// testFilteredProgress checks that a tail whose filter matches nothing still reports that it has
// reached the end of the log.
func testFilteredProgress(t *testing.T, l events.Log) {
	many := make([]events.Draft, 3000)
	for i := range many {
		many[i] = Draft("A")
	}
	mustAppend(t, l, "s", events.Absent, many...)
	var last events.Position
	appended := false
	for tick, err := range l.Tail(timeoutCtx(t), 0, events.Filter{Types: []string{"Other"}}) {
		if err != nil {
			t.Fatal(err)
		}
		if tick.Event != nil {
			t.Fatalf("unexpected event %+v", tick.Event)
		}
		if tick.Live && !appended {
			appended = true
			last = mustAppend(t, l, "s", events.Exists, Draft("B")).Pos
		}
		if appended && isHead(l, tick.Pos, last) {
			return
		}
	}
}

// testPositions starts reads at positions that no event has.
func testPositions(t *testing.T, l events.Log) {
	first := mustAppend(t, l, "s", events.Absent, Draft("A")).Pos
	second := mustAppend(t, l, "s", events.At(0), Draft("B")).Pos
	ctx, beyond := timeoutCtx(t), second+1<<50
	check := func(what string, records iter.Seq2[events.Record, error], want string, mayRefuse bool) {
		t.Helper()
		var got []events.Record
		for r, err := range records {
			if mayRefuse && len(got) == 0 && errors.Is(err, events.ErrInvalid) {
				return
			}
			if err != nil {
				t.Errorf("%s: %v", what, err)
				return
			}
			got = append(got, r)
		}
		if types(got) != want {
			t.Errorf("%s: %q, want %q", what, types(got), want)
		}
	}
	history := func(after events.Position) iter.Seq2[events.Record, error] {
		return func(yield func(events.Record, error) bool) {
			for tick, err := range l.Tail(ctx, after, events.Filter{}) {
				if err != nil {
					yield(events.Record{}, err)
				}
				if err != nil || tick.Event == nil && tick.Live || tick.Event != nil && !yield(*tick.Event, nil) {
					return
				}
			}
		}
	}
	check("ReadAll beyond the head", l.ReadAll(ctx, beyond, events.Filter{}), "", false)
	check("Tail beyond the head", history(beyond), "", false)
	bw, backward := l.(events.Backward)
	if backward {
		check("ReadAllBack beyond the head", bw.ReadAllBack(ctx, beyond, events.Filter{}), "B1 A0", false)
	}
	if inside := first + 1; inside < second {
		check("ReadAll inside a record", l.ReadAll(ctx, inside, events.Filter{}), "B1", true)
		check("Tail inside a record", history(inside), "B1", true)
		if backward {
			check("ReadAllBack inside a record", bw.ReadAllBack(ctx, inside, events.Filter{}), "A0", true)
		}
	}
}

func testContext(t *testing.T, l events.Log) {
	mustAppend(t, l, "s", events.Absent, Draft("A"), Draft("B"), Draft("C"))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := l.Append(ended, "s", events.Any, Draft("D"))
	wantErr(t, "append", err, context.Canceled)
	wantErr(t, "delete", l.Delete(ended, "s", events.Any), context.Canceled)
	_, err = l.Head(ended)
	wantErr(t, "head", err, context.Canceled)

	for name, read := range map[string]func(context.Context) func(func(any, error) bool){
		"read": func(ctx context.Context) func(func(any, error) bool) {
			return anySeq(l.Read(ctx, "s", events.Span{}))
		},
		"read all": func(ctx context.Context) func(func(any, error) bool) {
			return anySeq(l.ReadAll(ctx, 0, events.Filter{}))
		},
		"tail": func(ctx context.Context) func(func(any, error) bool) {
			return anySeq(l.Tail(ctx, 0, events.Filter{}))
		},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		n, last := 0, error(nil)
		for _, err := range read(ctx) {
			if last != nil {
				t.Errorf("%s yields after its error", name)
			}
			n, last = n+1, err
			cancel()
		}
		cancel()
		if n != 2 || !errors.Is(last, context.Canceled) {
			t.Errorf("%s: yielded %d times, last error %v", name, n, last)
		}
	}
	// A waiting tail returns when its context is done.
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	for _, err = range l.Tail(ctx, 0, events.Filter{}) {
	}
	wantErr(t, "waiting tail", err, context.DeadlineExceeded)
	if rs, err := readStream(t, l, "s", events.Span{}); err != nil || types(rs) != "A0 B1 C2" {
		t.Errorf("Read = %s, %v", types(rs), err)
	}
}

func anySeq[T any](seq func(func(T, error) bool)) func(func(any, error) bool) {
	return func(yield func(any, error) bool) {
		for v, err := range seq {
			if !yield(v, err) {
				return
			}
		}
	}
}

func testClose(t *testing.T, l events.Log) {
	mustAppend(t, l, "s", events.Absent, Draft("A"), Draft("B"))
	ctx := timeoutCtx(t)
	ended := make(chan error, 3)
	waits := make(chan struct{}, 3)
	go func() {
		var last error
		live := false
		for tick, err := range l.Tail(ctx, 0, events.Filter{}) {
			if last = err; tick.Live && err == nil && !live {
				live = true
				waits <- struct{}{}
			}
		}
		ended <- last
	}()
	closing := make(chan struct{})
	for _, seq := range []func(func(any, error) bool){
		anySeq(l.Read(ctx, "s", events.Span{})), anySeq(l.ReadAll(ctx, 0, events.Filter{})),
	} {
		go func() {
			var last error
			for _, err := range seq {
				if last = err; err == nil {
					waits <- struct{}{}
					<-closing
				}
			}
			ended <- last
		}()
	}
	for range 3 {
		<-waits
	}
	closed := make(chan error, 1)
	go func() { closed <- l.Close() }()
	for { // Wait until Close has begun.
		if _, err := l.Head(ctx); err != nil {
			wantErr(t, "head while closing", err, events.ErrClosed)
			break
		}
	}
	select {
	case <-closed:
		t.Error("Close returned before the readers had finished")
	default:
	}
	close(closing)
	for range 3 {
		wantErr(t, "call in flight", <-ended, events.ErrClosed)
	}
	if err := <-closed; err != nil {
		t.Error(err)
	}
	_, err := l.Append(ctx, "s", events.Any, Draft("C"))
	wantErr(t, "append after close", err, events.ErrClosed)
	_, err = readStream(t, l, "s", events.Span{})
	wantErr(t, "read after close", err, events.ErrClosed)
	wantErr(t, "delete after close", l.Delete(ctx, "s", events.Any), events.ErrClosed)
	for _, err = range l.Tail(ctx, 0, events.Filter{}) {
	}
	wantErr(t, "tail after close", err, events.ErrClosed)
}
