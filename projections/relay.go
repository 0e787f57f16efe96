package projections

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// source is where a projection takes records from: a tail of its own with what it has read ahead, or a seat in the feed.
type source interface {
	take(ctx context.Context) (batch []events.Record, upTo events.Position, live bool, err error)
	gather(ctx context.Context, d time.Duration, hurry <-chan struct{})
	more(ctx context.Context, batch []events.Record, upTo events.Position, live bool) ([]events.Record, events.Position, bool, error)
	give(batch []events.Record)
	place() (events.Position, bool)
}

// relay is a source that changes from a projection's own tail to the feed at the end of the log, and back when the feed has
// left it behind. A batch goes on across the change: a slow projection would get slower with every write that it forced.
type relay struct {
	source
	run     *run
	tail    func() (b *buffer, end func())
	endTail func() // nil: the source is the seat
	seat    *seat  // nil: none yet. It may begin ahead of the tail
}

func (r *relay) take(ctx context.Context) (batch []events.Record, upTo events.Position, live bool, err error) {
	batch, upTo, live, err = r.source.take(ctx)
	if errors.Is(err, errLeftBehind) {
		r.toTail()
		batch, upTo, live, err = r.source.take(ctx)
	}
	if live {
		r.toFeed(upTo)
	}
	return batch, upTo, live, err
}

func (r *relay) more(ctx context.Context, batch []events.Record, upTo events.Position, live bool) ([]events.Record, events.Position, bool, error) {
	batch, upTo, live, err := r.source.more(ctx, batch, upTo, live)
	if live {
		r.toFeed(upTo)
	}
	return batch, upTo, live, err
}

// toTail reads from the projection's place on. All that was taken MUST have been applied.
func (r *relay) toTail() {
	r.leave()
	r.source, r.endTail = r.tail()
	r.run.from(r.source)
}

// toFeed takes a seat, and changes to it once the tail has come as far as it begins.
func (r *relay) toFeed(upTo events.Position) {
	if r.run.feed == nil || r.endTail == nil {
		return
	}
	if r.seat == nil {
		r.seat = r.run.feed.sit(upTo, r.run.p.Filter(), r.run.opts.MaxBatch, r.run.opts.MaxBatchBytes)
	}
	if r.seat.begin <= upTo {
		r.endTail()
		r.seat.begin, r.source, r.endTail = upTo, r.seat, nil
		r.run.from(r.source)
	}
}

func (r *relay) leave() {
	if r.seat != nil {
		r.seat.leave()
		r.seat = nil
	}
}
