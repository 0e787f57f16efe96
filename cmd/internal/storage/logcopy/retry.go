package logcopy

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

const retryPause = 250 * time.Millisecond

// An outage tracks consecutive failures. The zero value means that there are none.
type outage struct{ since time.Time }

// await pauses before the next attempt, or returns the error with which to give up.
func (c *copier) await(ctx context.Context, o *outage, err error) error {
	if ctx.Err() != nil || !errors.Is(err, events.ErrUnavailable) && !errors.Is(err, blobs.ErrUnavailable) {
		return err
	}
	if o.since.IsZero() {
		o.since = time.Now()
		c.Unavailable(err)
	}
	if time.Since(o.since) >= c.OutageTimeout {
		return err
	}
	return ctxtime.Sleep(ctx, retryPause)
}

// retry calls do until it has succeeded, or has failed for another reason than a short outage.
func (c *copier) retry(ctx context.Context, do func() error) error {
	var o outage
	for {
		err := do()
		if err == nil {
			return nil
		}
		if err := c.await(ctx, &o, err); err != nil {
			return err
		}
	}
}

// allEvents yields a log's events after a position, except those whose type begins with "$". It
// continues after a short outage.
func (c *copier) allEvents(ctx context.Context, s Side, after events.Position) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		var o outage
		for {
			var failure error
			for r, err := range s.Log.ReadAll(ctx, after, events.Filter{}) {
				if failure = err; err != nil {
					break
				}
				if after, o = r.Pos, (outage{}); !yield(r, nil) {
					return
				}
			}
			if failure == nil {
				return
			}
			if err := c.await(ctx, &o, failure); err != nil {
				yield(events.Record{}, err)
				return
			}
		}
	}
}

// treeRecords is like allEvents, but yields only the product's events and the gaps.
func (c *copier) treeRecords(ctx context.Context, s Side, after events.Position) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range c.allEvents(ctx, s, after) {
			if (err != nil || inTree(&r)) && !yield(r, err) {
				return
			}
		}
	}
}

// ownEvents is like allEvents, but yields only the product's events.
func (c *copier) ownEvents(ctx context.Context, s Side, after events.Position) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range c.allEvents(ctx, s, after) {
			if (err != nil || rooms.Owns(r.Stream)) && !yield(r, err) {
				return
			}
		}
	}
}
