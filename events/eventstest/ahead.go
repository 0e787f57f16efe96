package eventstest

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// AheadLog adds [events.Ahead] to a log that lacks it, so that tests can exercise appends that
// return before their sync, as those of pebblelog do, in memory and in virtual time. An append goes
// to the inner log at once. It becomes durable, and visible to readers, with the next simulated
// sync.
type AheadLog struct {
	events.Log
	syncTime time.Duration

	mu      sync.Mutex      // guards the fields below
	pending []pendingAppend // appends that are not yet durable
	durable events.Position // the highest position that a sync has covered
	next    chan struct{}   // closed when the next sync is complete; nil while nothing is pending
	last    chan struct{}   // like next, for the most recently scheduled sync; nil before the first
	crashed bool
}

type pendingAppend struct {
	stream      string
	first, last events.Position
	synced      func(error)
}

var _ events.Ahead = (*AheadLog)(nil)

// WithAhead wraps log in an AheadLog whose simulated syncs each take syncTime.
func WithAhead(log events.Log, syncTime time.Duration) *AheadLog {
	return &AheadLog{Log: log, syncTime: syncTime}
}

// AppendAhead implements [events.Ahead].
func (l *AheadLog) AppendAhead(
	ctx context.Context, stream string, want events.Expect, synced func(error), evs ...events.Draft,
) (events.Appended, error) {
	at, err := l.Log.Append(ctx, stream, want, evs...)
	if err != nil {
		return at, cmp.Or(l.Synced(ctx), err) // A conflict may depend on events that are not yet durable.
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = append(l.pending, pendingAppend{stream, at.Pos - events.Position(len(evs)-1), at.Pos, synced})
	if l.next == nil {
		l.next = make(chan struct{})
		go l.sync(l.last, l.next)
		l.last = l.next
	}
	return at, nil
}

// sync makes the pending appends durable once the previous sync is complete.
func (l *AheadLog) sync(previous <-chan struct{}, done chan<- struct{}) {
	defer close(done)
	if previous != nil {
		<-previous
	}
	time.Sleep(l.syncTime)
	l.mu.Lock()
	batch, err := l.pending, l.failure()
	slices.SortFunc(batch, func(a, b pendingAppend) int { return cmp.Compare(a.last, b.last) })
	l.pending, l.next = nil, nil
	if err == nil {
		l.durable = max(l.durable, batch[len(batch)-1].last)
	}
	l.mu.Unlock()
	for _, p := range batch {
		p.synced(err)
	}
}

// failure returns the error that syncs report, which is non-nil after Crash. The caller holds mu.
func (l *AheadLog) failure() error {
	if l.crashed {
		return unavailable()
	}
	return nil
}

// Crash makes every later sync fail. It returns the position up to which events were durable, and
// so would survive a real crash.
func (l *AheadLog) Crash() events.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.crashed = true
	return l.horizonLocked()
}

// Append returns when the events are durable.
func (l *AheadLog) Append(ctx context.Context, stream string, want events.Expect, evs ...events.Draft) (events.Appended, error) {
	at, err := l.AppendAhead(ctx, stream, want, func(error) {}, evs...)
	if err != nil {
		return at, err
	}
	return at, l.Synced(ctx)
}

// Synced implements [events.Ahead].
func (l *AheadLog) Synced(ctx context.Context) error {
	l.mu.Lock()
	last := l.last
	l.mu.Unlock()
	if last != nil {
		select {
		case <-last:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failure()
}

// StreamSynced implements [events.Ahead].
func (l *AheadLog) StreamSynced(ctx context.Context, stream string) error {
	l.mu.Lock()
	waits := slices.ContainsFunc(l.pending, func(p pendingAppend) bool { return p.stream == stream })
	err := l.failure()
	l.mu.Unlock()
	if !waits {
		return err
	}
	return l.Synced(ctx)
}

// horizon returns the last position that readers may see.
func (l *AheadLog) horizon() events.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.horizonLocked()
}

func (l *AheadLog) horizonLocked() events.Position {
	horizon := events.Position(math.MaxUint64)
	for _, p := range l.pending {
		horizon = min(horizon, p.first-1)
	}
	return max(horizon, l.durable)
}

// Head returns the last durable position.
func (l *AheadLog) Head(ctx context.Context) (events.Position, error) {
	head, err := l.Log.Head(ctx)
	return min(head, l.horizon()), err
}

// Read yields the durable events of a stream.
func (l *AheadLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		horizon, shown := l.horizon(), false
		for r, err := range l.Log.Read(ctx, stream, span) {
			if err == nil && r.Pos > horizon {
				if !shown && r.Rev == 0 {
					yield(events.Record{}, events.ErrNotFound)
					return
				}
				continue
			}
			if shown = true; !yield(r, err) {
				return
			}
		}
	}
}

// ReadAll yields the durable events after a position.
func (l *AheadLog) ReadAll(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		horizon := l.horizon()
		for r, err := range l.Log.ReadAll(ctx, after, f) {
			if err == nil && r.Pos > horizon || !yield(r, err) {
				return
			}
		}
	}
}

// Tail yields each event when it is durable.
func (l *AheadLog) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		for t, err := range l.Log.Tail(ctx, after, f) {
			if err == nil && t.Pos > l.horizon() {
				err = l.Synced(ctx)
			}
			if !yield(t, err) || err != nil {
				return
			}
		}
	}
}
