package esdbserver

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/internal/linkwire"
	esdbv1 "github.com/shardy-network/orchestrator/proto/shardy/esdb/v1"
)

// followPause is how long a Follow call lets new records accumulate after it has sent all that there were. A message costs
// both sides far more than a record, so a busy log must not send one for each sync.
const followPause = 4 * time.Millisecond

type followStream = grpc.GenericServerStream[esdbv1.FollowRequest, esdbv1.FollowResponse]

// linkFollow handles the Follow method of linkService: a subscription to the log with many records per message.
func (s *Server) linkFollow(q *esdbv1.FollowRequest, ss *followStream) error {
	if len(q.GetTypes()) > maxPrefixes {
		return invalid("a filter may have at most %d prefixes", maxPrefixes)
	}
	wanted := allEvents
	if len(q.GetTypes()) > 0 {
		wanted = events.Filter{Types: q.GetTypes()}
	}
	if err := s.authorizeRead(ss.Context(), ""); err != nil {
		return err
	}
	release, err := s.acquireSubscription()
	if err != nil {
		return err
	}
	defer release()
	if err := s.hub.start(); err != nil {
		return err
	}
	ctx, cancel := s.withShutdown(ss.Context())
	defer cancel()
	if err := ss.Send(&esdbv1.FollowResponse{}); err != nil {
		return err
	}
	c := &cursor{s: s, pos: events.Position(q.GetAfter())}
	access := &readAccessCache{s: s, principal: callerOf(ctx)}
	for sent, p := false, new(page); ctx.Err() == nil; {
		changed, err := c.read(ctx, p)
		switch {
		case err != nil:
			return err
		case changed == nil:
			sent = true
			if err := sendPage(ctx, ss, p, &wanted, access); err != nil {
				return err
			}
		case sent:
			sent = false
			_ = ctxtime.Sleep(ctx, followPause) // The loop condition checks ctx.
		default:
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
	return ctx.Err()
}

// sendPage sends the records of a page that the client wants and may read, in one message.
func sendPage(ctx context.Context, ss *followStream, p *page, wanted *events.Filter, access *readAccessCache) error {
	const overhead = 128 // the usual size of a record without its data and metadata, in bytes
	p.keep(func(e *events.Record) bool { return wanted.Match(e.Stream, e.Type) })
	size := 0
	for _, e := range p.records {
		size += len(e.Data) + len(e.Meta) + overhead
	}
	b := make([]byte, 0, size)
	for _, e := range p.records {
		ok, err := access.canRead(ctx, e.Stream)
		if err != nil {
			return err
		}
		if ok {
			r := *e // The other methods send the same revision and the same precision of the time.
			r.Rev, r.Time = revisionOf(e), e.Time.Add(-time.Duration(e.Time.Nanosecond()%100))
			b = linkwire.AppendRecord(b, &r)
		}
	}
	if p.reset(); len(b) == 0 {
		return nil
	}
	return ss.SendMsg(encoded(b))
}
