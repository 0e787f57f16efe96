package kurrenttest

import (
	"context"
	"errors"
	"io"
	"math"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/EventStore/EventStore-Client-Go/v4/protos/streams"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// streamsService is the streams service of one node.
type streamsService struct {
	streams.UnimplementedStreamsServer
	n *node
}

func (s streamsService) Read(q *streams.ReadReq, ss streams.Streams_ReadServer) error {
	n, c, ctx := s.n, s.n.c, ss.Context()
	c.mu.Lock()
	err := n.throw()
	c.mu.Unlock()
	if err != nil {
		return err
	}
	leader, commits, err := n.admit(ctx)
	if err != nil {
		return err
	}
	at := q.GetOptions().GetAll().GetPosition().GetCommitPosition()
	if at != 0 && at != math.MaxUint64 && !c.store.startsRecord(events.Position(at)) {
		return status.Error(codes.Unknown, "Unexpected ReadAllResult: InvalidPosition")
	}
	source, subscription := n.replica, q.GetOptions().GetSubscription() != nil
	if subscription || leader == n.id && commits && c.currentIndexDelay() == 0 {
		source = c.backend
	}
	from, err := streams.NewStreamsClient(source).Read(ctx, q)
	if err != nil {
		return err
	}
	for {
		resp, err := from.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			ss.SetTrailer(from.Trailer())
			return err
		}
		if subscription && resp.GetConfirmation() == nil {
			if err := n.awaitReplication(ctx, resp); err != nil {
				return err
			}
		}
		if err := ss.Send(resp); err != nil {
			return err
		}
	}
}

// awaitReplication delays a message of a subscription until it has reached the node. The
// subscription therefore stays open and silent while the node has no leader.
func (n *node) awaitReplication(ctx context.Context, resp *streams.ReadResp) error {
	c := n.c
	var lag time.Duration
	err := c.await(ctx, func() bool {
		lag = c.indexDelay
		if n.id != c.leader {
			lag += c.lag
		}
		return n.inContact() && c.leader != none
	})
	if err != nil || lag == 0 {
		return err
	}
	ticks, _ := strconv.ParseInt(resp.GetEvent().GetEvent().GetMetadata()["created"], 10, 64) // 0 unless it is an event
	return ctxtime.Sleep(ctx, time.Until(time.Unix(0, ticks*100).Add(lag)))
}
