package projections

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// source provides a projection with records. It is either a buffer filled by the projection's own
// tail, or a subscription to the shared feed.
type source interface {
	next(ctx context.Context) (batch []events.Record, upTo events.Position, live bool, err error)
	waitFull(ctx context.Context, d time.Duration, hurry <-chan struct{})
	extend(ctx context.Context, batch []events.Record, upTo events.Position, live bool) ([]events.Record, events.Position, bool, error)
	recycle(batch []events.Record)
	progress() (events.Position, bool)
}

// switchingSource reads from the projection's own tail until that reaches the end of the log, and
// then from the shared feed. It switches back if the projection falls so far behind that the feed
// drops its subscription. A batch continues across the switch to the feed, because forcing a write
// at each switch would make a slow projection slower still.
type switchingSource struct {
	source
	run     *projectionRun
	tail    func() (b *buffer, end func())
	endTail func()        // stops the projection's own tail; nil while reading from the feed
	sub     *subscription // nil until subscribed; may begin ahead of the tail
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

// toTail starts a tail at the projection's position. All records read so far MUST have been
// applied.
func (r *switchingSource) toTail() {
	r.unsubscribe()
	r.source, r.endTail = r.tail()
	r.run.setSource(r.source)
}

// toFeed subscribes to the shared feed. The subscription may begin ahead of the projection's own
// tail, so toFeed switches to it only once upTo, the position read so far, has reached that
// beginning.
func (r *switchingSource) toFeed(upTo events.Position) {
	if r.run.feed == nil || r.endTail == nil {
		return
	}
	if r.sub == nil {
		r.sub = r.run.feed.subscribe(upTo, r.run.p.Filter(), r.run.opts.MaxBatch, r.run.opts.MaxBatchBytes)
		r.sub.ownStreams = r.run.opts.OwnStreams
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
