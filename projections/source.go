package projections

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// source is where a projection takes records from: a tail of its own with what it has read ahead, or a seat in the feed.
type source interface {
	next(ctx context.Context) (batch []events.Record, upTo events.Position, live bool, err error)
	waitFull(ctx context.Context, d time.Duration, hurry <-chan struct{})
	extend(ctx context.Context, batch []events.Record, upTo events.Position, live bool) ([]events.Record, events.Position, bool, error)
	recycle(batch []events.Record)
	progress() (events.Position, bool)
}

// relay is a source that changes from a projection's own tail to the feed at the end of the log, and back when the feed has
// left it behind. A batch goes on across the change: a slow projection would get slower with every write that it forced.
type switchingSource struct {
	source
	run     *projectionRun
	tail    func() (b *buffer, end func())
	endTail func()        // nil: the source is the seat
	sub     *subscription // nil: none yet. It may begin ahead of the tail
}

func (r *switchingSource) next(ctx context.Context) (batch []events.Record, upTo events.Position, live bool, err error) {
	batch, upTo, live, err = r.source.next(ctx)
	if errors.Is(err, errEvicted) {
		r.toTail()
		batch, upTo, live, err = r.source.next(ctx)
	}
	if live {
		r.toFeed(upTo)
	}
	return batch, upTo, live, err
}

func (r *switchingSource) extend(ctx context.Context, batch []events.Record, upTo events.Position, live bool) ([]events.Record, events.Position, bool, error) {
	batch, upTo, live, err := r.source.extend(ctx, batch, upTo, live)
	if live {
		r.toFeed(upTo)
	}
	return batch, upTo, live, err
}

// toTail reads from the projection's place on. All that was taken MUST have been applied.
func (r *switchingSource) toTail() {
	r.unsubscribe()
	r.source, r.endTail = r.tail()
	r.run.setSource(r.source)
}

// toFeed takes a seat, and changes to it once the tail has come as far as it begins.
func (r *switchingSource) toFeed(upTo events.Position) {
	if r.run.feed == nil || r.endTail == nil {
		return
	}
	if r.sub == nil {
		r.sub = r.run.feed.subscribe(upTo, r.run.p.Filter(), r.run.opts.MaxBatch, r.run.opts.MaxBatchBytes)
	}
	if r.sub.begin <= upTo {
		r.endTail()
		r.sub.begin, r.source, r.endTail = upTo, r.sub, nil
		r.run.setSource(r.source)
	}
}

func (r *switchingSource) unsubscribe() {
	if r.sub != nil {
		r.sub.close()
		r.sub = nil
	}
}
