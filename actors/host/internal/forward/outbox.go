package forward

import (
	"context"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// outbox is the orders for one shard.
type shardQueue struct {
	mu       sync.Mutex
	owner    string    // address of the process that has the shard; empty: nobody, or this one
	requests []Request // not answered yet, oldest first
	sent     int       // so many of them are with the owner
	stale    Request   // the oldest open order at the last call of resendStale
}

// retryAbroad is how long orders wait whose owner did not have the shard after all, or could not be reached.
const retryDelay = 100 * time.Millisecond

// resendEvery is the interval at which unanswered orders are looked for. The transport may lose an order or its answer
// without reporting a broken link.
const ResendInterval = time.Second

// A Request is a command that waits for its shard's owner.
type Request interface {
	// ID returns the command ID, by which the reply is matched.
	ID() events.CommandID
	// FailsFast reports whether the request is refused, rather than queued, when its shard's queue is full.
	FailsFast() bool
	// Encode returns the message for one transmission. From then on the request counts as possibly applied.
	Encode() *clusterv1.Order
	// Reply completes the request.
	Reply(result any, err error)
	// RouteLocally gives the request back to this process, which now owns the shard.
	RouteLocally()
}

// Host is the part of the host that an Outbox uses. Its methods are called with a queue's lock held and must not block.
type Host interface {
	// OwnsShard reports whether this process owns the shard.
	OwnsShard(shard int) bool
	// SendRequest sends a request to a shard of another member. The message may be lost.
	SendRequest(owner string, shard int, m *clusterv1.Order)
}

// An Outbox keeps the requests for shards of other members until they are answered. Requests that one owner leaves
// unanswered go to the next owner, in the same order and with the same IDs. Its methods are safe for concurrent use.
type Outbox struct {
	ctx    context.Context // done when the host has stopped
	host   Host
	limit  int
	queues []shardQueue // by shard
}

// NewOutbox returns an outbox for the given number of shards. Requests that fail fast get ErrBusy when limit requests
// are waiting for their shard.
func NewOutbox(ctx context.Context, host Host, shards, limit int) *Outbox {
	return &Outbox{ctx: ctx, host: host, limit: limit, queues: make([]shardQueue, shards)}
}

// send hands an order to the process that has the shard, or keeps it until there is one.
func (o *Outbox) Send(shard int, req Request) {
	q := &o.queues[shard]
	q.mu.Lock()
	if o.host.OwnsShard(shard) { // since a moment ago
		q.mu.Unlock()
		req.RouteLocally()
		return
	}
	if o.ctx.Err() != nil {
		q.mu.Unlock()
		req.Reply(nil, hosterr.ErrStopped)
		return
	}
	if req.FailsFast() && len(q.requests) >= o.limit {
		q.mu.Unlock()
		req.Reply(nil, hosterr.ErrBusy)
		return
	}
	q.requests = append(q.requests, req)
	o.flush(shard)
	q.mu.Unlock()
}

// flush sends what the owner has not got yet. The caller holds the box's mu, which keeps the orders in order.
func (o *Outbox) flush(shard int) {
	q := &o.queues[shard]
	if q.owner == "" {
		return
	}
	for _, req := range q.requests[q.sent:] {
		o.host.SendRequest(q.owner, shard, req.Encode())
	}
	q.sent = len(q.requests)
}

// answered ends an order, or sends it again when the process that it went to does not have the shard.
func (o *Outbox) HandleAnswer(from string, m *clusterv1.Answer) {
	if int(m.Shard) >= len(o.queues) || len(m.CommandId) != len(events.CommandID{}) {
		return
	}
	q := &o.queues[m.Shard]
	q.mu.Lock()
	if m.Elsewhere {
		if from == q.owner {
			q.sent = 0
			o.flushLater(int(m.Shard))
		}
		q.mu.Unlock()
		return
	}
	id := events.CommandID(m.CommandId)
	var req Request
	for i, x := range q.requests[:q.sent] {
		if x.ID() == id {
			req = x
			q.requests = append(q.requests[:i], q.requests[i+1:]...)
			q.sent--
			break
		}
	}
	q.mu.Unlock()
	if req != nil { // else another owner has answered before
		req.Reply(decodeReply(m))
	}
}

// later sends a box's orders again in a moment, unless they go elsewhere before.
func (o *Outbox) flushLater(shard int) {
	time.AfterFunc(retryDelay, func() {
		q := &o.queues[shard]
		q.mu.Lock()
		defer q.mu.Unlock()
		if o.ctx.Err() == nil {
			o.flush(shard)
		}
	})
}

// broken sends again what a process that cannot be reached has not answered.
func (o *Outbox) LinkBroke(address string) {
	for i := range o.queues {
		q := &o.queues[i]
		q.mu.Lock()
		if q.owner == address && len(q.requests) > 0 {
			q.sent = 0
			o.flushLater(i)
		}
		q.mu.Unlock()
	}
}

// resendStale sends a shard's orders again when the oldest has been unanswered since the previous call.
func (o *Outbox) ResendStale() {
	for i := range o.queues {
		q := &o.queues[i]
		q.mu.Lock()
		switch {
		case len(q.requests) == 0:
			q.stale = nil
		case q.requests[0] == q.stale:
			q.stale, q.sent = nil, 0
			o.flush(i)
		default:
			q.stale = q.requests[0]
		}
		q.mu.Unlock()
	}
}

// pending counts the orders that are unanswered, in both directions.
func (o *Outbox) Len() (n int) {
	for i := range o.queues {
		q := &o.queues[i]
		q.mu.Lock()
		n += len(q.requests)
		q.mu.Unlock()
	}
	return n
}

// place sends the orders of a shard that has a new owner there. An empty address keeps them.
func (o *Outbox) SetOwner(shard int, owner string) {
	q := &o.queues[shard]
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.owner != owner {
		q.owner, q.sent = owner, 0
		o.flush(shard)
	}
}

// owner is the process that has a shard; empty: nobody, or this one.
func (o *Outbox) Owner(shard int) string {
	q := &o.queues[shard]
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.owner
}

// home carries out here what waits for a shard that this process has taken.
func (o *Outbox) RouteLocally(shard int) {
	q := &o.queues[shard]
	q.mu.Lock()
	open := q.requests
	q.owner, q.requests, q.sent = "", nil, 0
	q.mu.Unlock()
	for _, req := range open {
		req.RouteLocally()
	}
}

// stop answers everybody who still waits. The host's context has ended.
func (o *Outbox) Stop() {
	for i := range o.queues {
		q := &o.queues[i]
		q.mu.Lock()
		open := q.requests
		q.requests, q.sent = nil, 0
		q.mu.Unlock()
		for _, req := range open {
			req.Reply(nil, hosterr.ErrStopped)
		}
	}
}
