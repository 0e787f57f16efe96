package esdbserver

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/shardy-network/orchestrator/events"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// acquireSubscription counts a new subscriber, or fails if MaxSubscriptions has been reached. The
// caller must call release when the subscription ends.
func (s *Server) acquireSubscription() (release func(), err error) {
	if s.subs.Add(1) > int64(s.cfg.MaxSubscriptions) {
		s.subs.Add(-1)
		return nil, refuse(codes.ResourceExhausted, "too many subscriptions")
	}
	return func() { s.subs.Add(-1) }, nil
}

// withShutdown returns a child of ctx that is also cancelled when Close begins.
func (s *Server) withShutdown(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.shutdown, cancel)
	return ctx, func() { stop(); cancel() }
}

// follow confirms a subscription and serves it until the client or the server ends it.
func (r *reader) follow(stream string) error {
	release, err := r.s.acquireSubscription()
	if err != nil {
		return err
	}
	defer release()
	if err := r.s.hub.start(); err != nil {
		return err
	}
	ctx, cancel := r.s.withShutdown(r.ss.Context())
	defer cancel()
	c, err := r.startCursor(ctx, stream)
	if err != nil {
		return err
	}
	err = r.ss.SendMsg(&esdbv1.ReadResponse{Content: &esdbv1.ReadResponse_Confirmation{
		Confirmation: &esdbv1.ReadResponse_SubscriptionConfirmation{SubscriptionId: newUUID().String()},
	}})
	if err != nil {
		return err
	}
	return r.pump(ctx, c)
}

// startCursor returns a cursor at the start that the client requested. An explicit position or
// revision is exclusive.
func (r *reader) startCursor(ctx context.Context, stream string) (*cursor, error) {
	c := &cursor{s: r.s, stream: stream}
	if stream == "" {
		switch v := r.o.GetAll().GetFrom().(type) {
		case *esdbv1.AllFrom_Position:
			c.pos = events.Position(v.Position.GetCommitPosition())
		case *esdbv1.AllFrom_End:
			return c, c.toHead(ctx)
		}
		return c, nil
	}
	switch v := r.o.GetStream().GetFrom().(type) {
	case *esdbv1.StreamFrom_Revision:
		c.next = v.Revision + 1
		if c.next == 0 {
			return nil, invalid("revision out of range")
		}
	case *esdbv1.StreamFrom_End:
		return c, c.toHead(ctx)
	}
	return c, nil
}

// toHead moves a new cursor to the end of the log or of its stream.
func (c *cursor) toHead(ctx context.Context) (err error) {
	c.pos, err = c.s.log.Head(ctx)
	if err != nil || c.stream == "" {
		return err
	}
	last, ok, err := c.s.streams.lastRevision(ctx, c.stream)
	if ok {
		c.next = last + 1
	}
	c.live = true
	return err
}

// pump sends the cursor's events at the pace of the client.
func (r *reader) pump(ctx context.Context, c *cursor) error {
	caught, searched := false, 0
	var p page
	for {
		changed, err := c.read(ctx, &p)
		if err != nil {
			return err
		}
		for i, e := range p.records {
			p.records[i] = nil // Release sent records, so that a slow client retains only the unsent ones.
			if err := r.sendIfMatches(e, &searched); err != nil {
				return err
			}
		}
		if changed == nil {
			if err := ctx.Err(); err != nil {
				return err
			}
			continue
		}
		if !caught {
			caught = true
			if err := r.caughtUp(c); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// sendIfMatches sends an event if it matches the filter and the client may read it. For a filtered
// subscription it also sends periodic checkpoints.
func (r *reader) sendIfMatches(e *events.Record, searched *int) error {
	ok, err := r.passes(e)
	if err == nil && ok {
		err = r.send(e)
	}
	if err != nil {
		return err
	}
	if r.filter == nil {
		return nil
	}
	*searched++
	if *searched < r.filter.checkpointGap {
		return nil
	}
	*searched = 0
	return r.ss.SendMsg(&esdbv1.ReadResponse{Content: &esdbv1.ReadResponse_Checkpoint{Checkpoint: positionMessage(e.Pos)}})
}

// caughtUp notifies the client that it has received all existing events. It is called once per
// subscription.
func (r *reader) caughtUp(c *cursor) error {
	m := &esdbv1.ReadResponse_CaughtUp{Timestamp: timestamppb.New(time.Now())}
	if c.stream == "" {
		m.Position = positionMessage(c.pos)
	} else if rev := int64(c.next) - 1; c.next > 0 {
		m.StreamRevision = &rev
	}
	return r.ss.SendMsg(&esdbv1.ReadResponse{Content: &esdbv1.ReadResponse_CaughtUp_{CaughtUp: m}})
}
