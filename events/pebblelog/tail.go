package pebblelog

import (
	"context"
	"iter"
	"sync"

	"github.com/shardy-network/orchestrator/events"
)

// progressEvery is the number of filtered-out records after which a tail reports its position.
const progressEvery = 512

// tailBatch is the number of a tail's records that share one allocation.
const tailBatch = 16

// Tail yields the events after the given position and then follows new appends. It reads from the
// segments, where recent writes are served by the page cache.
func (l *Log) Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error] {
	return readSeq(ctx, l, func(emit func(events.Tick) error) (err error) {
		// at is the last position that was examined, and reported is the last one that the consumer
		// has been told. live becomes true when the tail first reaches the end of the log, and
		// stays true.
		at := uint64(after)
		reported := uint64(after)
		live := false
		var buf []events.Record // allocated for up to tailBatch records at a time
		record := func(r events.Record) error {
			// The consumer may keep the pointer in a Tick, so a full buffer is replaced and never
			// reused.
			if len(buf) == cap(buf) {
				buf = make([]events.Record, 0, min(l.seq.durable.Load()+1-uint64(r.Pos), tailBatch))
			}
			buf, reported = append(buf, r), uint64(r.Pos)
			return emit(events.Tick{Event: &buf[len(buf)-1], Pos: r.Pos, Live: live})
		}
		for err == nil {
			switch end := l.seq.durable.Load(); {
			case at < end && at-reported < progressEvery:
				at, err = l.records.readForward(ctx, at+1, end, &f, record)
			case reported != at || !live:
				reported, live = at, live || at >= end
				err = emit(events.Tick{Pos: events.Position(at), Live: live})
			default:
				err = l.awaitDurable(ctx, at)
			}
		}
		return err
	})
}

// awaitDurable waits for a commit, unless a position beyond after is already durable. It may return
// without one, so the caller must check again.
func (l *Log) awaitDurable(ctx context.Context, after uint64) error {
	// Get the channel before reading the durable position, so that a commit in between is not
	// missed.
	wake := l.tails.next()
	if l.seq.durable.Load() <= after {
		select {
		case <-wake:
		case <-ctx.Done():
		case <-l.life.done:
		}
	}
	return l.life.stopError(ctx)
}

// A notifier wakes the waiting tails when sequencer.durable advances.
type notifier struct {
	mu   sync.Mutex
	wake chan struct{} // non-nil while a tail waits; guarded by mu
}

func (n *notifier) notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.wake != nil {
		close(n.wake)
		n.wake = nil
	}
}

// next returns a channel that is closed when more events become durable.
func (n *notifier) next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.wake == nil {
		n.wake = make(chan struct{})
	}
	return n.wake
}
