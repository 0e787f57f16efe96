package forward

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// A shardQueue holds the unanswered requests for one shard. mu guards all its fields.
type shardQueue struct {
	mu       sync.Mutex
	owner    string    // the owner's address; empty if the shard has no owner or is local
	requests []Request // oldest first
	sent     int       // the length of the prefix of requests that was sent to owner
	stale    Request   // the oldest request at the previous call of ResendStale
}

// retryDelay is the wait before requests are resent to a member that did not own the shard or could
// not be reached.
const retryDelay = 100 * time.Millisecond

// ResendInterval is the interval at which ResendStale must be called. The transport may lose a
// request or its reply without reporting a broken link.
const ResendInterval = time.Second

// A Request is a command that waits for its shard's owner.
type Request interface {
	// ID returns the command ID, by which the reply is matched.
	ID() events.CommandID
	// FailsFast reports whether the request is refused, rather than queued, when its shard's queue is full.
	FailsFast() bool
	// Encode returns the message for one transmission. The messages from later calls are marked as
	// repeated, because the command may have been applied by then.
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

// NewOutbox returns an outbox for the given number of shards. A request whose FailsFast method
// returns true gets ErrBusy if limit requests are already waiting for its shard.
func NewOutbox(ctx context.Context, host Host, shards, limit int) *Outbox {
	return &Outbox{ctx: ctx, host: host, limit: limit, queues: make([]shardQueue, shards)}
}

// Send forwards a request to the shard's owner, or holds it until the shard has one.
func (o *Outbox) Send(shard int, req Request) {
	q := &o.queues[shard]
	q.mu.Lock()
	if o.host.OwnsShard(shard) { // This process has taken the shard since the caller checked.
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

// flush sends a shard's requests that have not been sent to its current owner yet. The caller holds
// the queue's mu, which keeps the requests in order.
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

// HandleAnswer completes the request that a reply refers to. If the reply says that its sender does
// not own the shard, all the shard's requests are resent instead.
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
	req := q.removeSent(events.CommandID(m.CommandId))
	q.mu.Unlock()
	if req != nil { // Otherwise this is a duplicate reply.
		req.Reply(decodeReply(m))
	}
}

// Undelivered reports that a request could not be sent. One that fails fast gets err. Any other stays queued, and is
// sent again by ResendStale.
func (o *Outbox) Undelivered(t Transmission, err error) {
	if !t.Order.Prompt {
		return
	}
	q := &o.queues[t.Shard]
	q.mu.Lock()
	req := q.removeSent(events.CommandID(t.Order.CommandId))
	q.mu.Unlock()
	if req != nil {
		req.Reply(nil, err)
	}
}

// removeSent removes and returns the request with the given ID, or nil if no such request was sent to the current
// owner. The caller holds mu.
func (q *shardQueue) removeSent(id events.CommandID) Request {
	i := slices.IndexFunc(q.requests[:q.sent], func(r Request) bool { return r.ID() == id })
	if i < 0 {
		return nil
	}
	req := q.requests[i]
	q.requests = slices.Delete(q.requests, i, i+1)
	q.sent--
	return req
}

// flushLater flushes a shard's queue after retryDelay, to the member that owns the shard then.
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

// LinkBroke schedules the retransmission of all requests that a member has not answered.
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

// ResendStale resends the requests of each shard whose oldest request has been unanswered since the
// previous call.
func (o *Outbox) ResendStale() {
	for i := range o.queues {
		q := &o.queues[i]
		q.mu.Lock()
		switch {
		case len(q.requests) == 0:
			q.stale = nil
		case q.requests[0] == q.stale:
			q.stale = nil
			q.sent = 0
			o.flush(i)
		default:
			q.stale = q.requests[0]
		}
		q.mu.Unlock()
	}
}

// Len returns the number of unanswered requests.
func (o *Outbox) Len() (n int) {
	for i := range o.queues {
		q := &o.queues[i]
		q.mu.Lock()
		n += len(q.requests)
		q.mu.Unlock()
	}
	return n
}

// SetOwner sends a shard's unanswered and future requests to a new owner. If owner is empty, they
// are held.
func (o *Outbox) SetOwner(shard int, owner string) {
	q := &o.queues[shard]
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.owner != owner {
		q.owner = owner
		q.sent = 0
		o.flush(shard)
	}
}

// Owner returns the address of a shard's owner, or "" if the shard has no owner or is local.
func (o *Outbox) Owner(shard int) string {
	q := &o.queues[shard]
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.owner
}

// RouteLocally gives the requests for a shard back to this process, which has just taken the shard.
func (o *Outbox) RouteLocally(shard int) {
	q := &o.queues[shard]
	q.mu.Lock()
	open := q.requests
	q.owner = ""
	q.requests = nil
	q.sent = 0
	q.mu.Unlock()
	for _, req := range open {
		req.RouteLocally()
	}
}

// Stop fails all unanswered requests with ErrStopped. The outbox's context must be done.
func (o *Outbox) Stop() {
	for i := range o.queues {
		q := &o.queues[i]
		q.mu.Lock()
		open := q.requests
		q.requests = nil
		q.sent = 0
		q.mu.Unlock()
		for _, req := range open {
			req.Reply(nil, hosterr.ErrStopped)
		}
	}
}
