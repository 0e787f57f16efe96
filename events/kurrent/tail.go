package kurrent

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// tailBatch is the number of events that a tail copies at a time from the feed, the subscription
// that all tails share.
const tailBatch = 256

// Tail yields the events after the given position and then follows the log. An outage shorter than
// CallTimeout is invisible to the caller. A longer one ends the tail with ErrUnavailable.
func (l *Log) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return func(yield func(events.Tick, error) bool) {
		if err := l.beginCall(ctx); err != nil {
			yield(events.Tick{}, err)
			return
		}
		defer l.calls.Done()
		defer l.feed.serve(f)()
		t := tail{l: l, f: f, at: after, reported: after, batch: make([]events.Record, 0, tailBatch)}
		more, err := true, t.findHorizon(ctx)
		for more && err == nil {
			if more, err = t.step(ctx, yield); more && err == nil {
				err = l.doneErr(ctx)
			}
		}
		if err != nil {
			yield(events.Tick{}, err)
		}
	}
}

// Received returns the number of events that the subscription which all tails share has received.
func (l *Log) Received() uint64 { return l.feed.events.Load() }

// tail is the state of one call of Tail.
type tail struct {
	l          *Log
	f          events.Filter
	at         events.Position // every event up to here has been yielded or filtered out
	reported   events.Position // the last position yielded to the caller
	horizon    events.Position // of the log when the tail began
	live       bool
	batch      []events.Record
	stuckSince time.Time // when reads of history stopped making progress; zero while they progress
}

// findHorizon sets t.horizon. It waits through an outage for as long as the feed does.
func (t *tail) findHorizon(ctx context.Context) (err error) {
	for began := time.Now(); ; _ = ctxtime.Sleep(ctx, retryPause) {
		t.horizon, err = t.l.horizon(ctx)
		if end := t.l.doneErr(ctx); end != nil {
			return end
		}
		if !errors.Is(err, events.ErrUnavailable) || time.Since(began) >= t.l.opts.CallTimeout {
			return err
		}
	}
}

// step yields the next events from the feed or from history, or waits for new ones.
func (t *tail) step(ctx context.Context, yield func(events.Tick, error) bool) (more bool, err error) {
	rs, g := t.l.feed.read(t.at, t.batch[:0])
	// The feed may still have events that were dropped before the tail began. The tail would yield a part of a
	// dropped stream, and its reader could not tell that from the numbers of the gaps. The feed may also lack events
	// that were scavenged, which only a state that is loaded after its records shows.
	if t.at < max(t.horizon, t.l.journal.latest.Load().state.end()) {
		clear(rs)
		return t.readHistory(ctx, yield)
	}
	switch {
	case g.err != nil && len(rs) == 0:
		return false, g.err
	case len(rs) > 0:
		more, err = t.yield(ctx, rs, true, yield)
		clear(rs)
		return more, err
	case g.ready:
		t.at = max(t.at, g.end)
		if !t.live || t.reported != t.at {
			t.live, t.reported = true, t.at
			if !yield(events.Tick{Pos: t.at, Live: true}, nil) {
				return false, nil
			}
		}
	case g.changed == nil:
		return t.readHistory(ctx, yield)
	}
	select {
	case <-g.changed:
	case <-ctx.Done():
	case <-t.l.lifetime.Done():
	}
	return true, nil
}

// readHistory reads from the server, and yields, one page of events that are older than those that
// the feed keeps in memory.
func (t *tail) readHistory(ctx context.Context, yield func(events.Tick, error) bool) (bool, error) {
	q := &query{after: t.at, filter: &t.f}
	rs, _, err := t.l.readLogPage(ctx, q)
	if more, endErr := t.yield(ctx, rs, false, yield); !more || endErr != nil {
		return more, endErr
	}
	if q.seen > t.at { // The remaining events up to q.seen are filtered out or hidden.
		t.at, t.stuckSince = q.seen, time.Time{}
		return t.yield(ctx, nil, false, yield)
	}
	if len(rs) > 0 {
		t.stuckSince = time.Time{}
		if err == nil {
			return true, nil
		}
	}
	if err == nil {
		err = unavailable("the node that serves reads is lagging behind the subscription")
	}
	if t.stuckSince.IsZero() {
		t.stuckSince = time.Now()
	}
	if !errors.Is(err, events.ErrUnavailable) || time.Since(t.stuckSince) >= t.l.opts.CallTimeout {
		return false, err
	}
	// Either the server is unavailable, or the feed has seen events that this node does not have
	// yet.
	_ = ctxtime.Sleep(ctx, retryPause)
	return true, nil
}

// yield yields the records that match the filter, and copies their bytes if other tails share them.
// If the tail is catching up and the last record was filtered out, it also yields a tick with only
// that position.
func (t *tail) yield(ctx context.Context, rs []events.Record, shared bool, yield func(events.Tick, error) bool) (bool, error) {
	drops := t.l.journal.latest.Load().state
	for i := range rs {
		t.at = rs[i].Pos
		if !t.f.Match(rs[i].Stream, rs[i].Type) || drops.hides(&rs[i]) {
			continue
		}
		if err := t.l.doneErr(ctx); err != nil {
			return false, err
		}
		r := rs[i]
		if shared {
			r.Data, r.Meta = slices.Clone(r.Data), slices.Clone(r.Meta)
		}
		t.reported = r.Pos
		if !yield(events.Tick{Event: &r, Pos: r.Pos, Live: t.live}, nil) {
			return false, nil
		}
	}
	if t.live || t.reported == t.at {
		return true, nil
	}
	t.reported = t.at
	return yield(events.Tick{Pos: t.at, Live: false}, nil), nil
}
