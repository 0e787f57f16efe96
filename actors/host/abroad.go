package host

import (
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// abroad keeps the orders for shards that other processes have, from when they are given until they are answered. What
// an owner leaves unanswered goes to the next one: in the same order, under the same ids.
type abroad struct {
	host   *Host
	pid    *actor.PID   // hears the answers
	queues []shardQueue // by shard

	received receivedOrders
}

// outbox is the orders for one shard.
type shardQueue struct {
	mu       sync.Mutex
	owner    string     // address of the process that has the shard; empty: nobody, or this one
	requests []*request // not answered yet, oldest first
	sent     int        // so many of them are with the owner
	stale    *request   // the oldest open order at the last call of resendStale
}

// retryAbroad is how long orders wait whose owner did not have the shard after all, or could not be reached.
const retryDelay = 100 * time.Millisecond

// resendEvery is the interval at which unanswered orders are looked for. The transport may lose an order or its answer
// without reporting a broken link.
const resendInterval = time.Second

// watchAgain is how long after a connection broke the next one is watched, if the process is still a member.
const rewatchDelay = 500 * time.Millisecond

// ordersActor is the name of the actor that hears the answers of other processes.
const ordersActor = "orders"

func newAbroad(h *Host) *abroad {
	a := &abroad{host: h, queues: make([]shardQueue, h.cfg.Shards)}
	a.pid = h.spawn(ordersActor, a.receive)
	return a
}

// receive is the actor that hears the answers.
func (a *abroad) receive(ctx actor.Context) {
	switch m := ctx.Message().(type) {
	case *clusterv1.Answer:
		a.answered(addressOf(ctx.Sender()), m)
	case *watchPeer:
		ctx.Watch(actor.NewPID(m.address, ordersActor))
	case *actor.Terminated:
		a.broken(m.Who.Address)
		a.host.cfg.Cluster.Broke(m.Who.Address)
		time.AfterFunc(rewatchDelay, func() {
			if a.host.ctx.Err() == nil && a.host.afar.has(m.Who.Address) {
				a.host.system.Root.Send(a.pid, &watchPeer{m.Who.Address})
			}
		})
	}
}

// watchPeer asks to be told when the road to a process breaks.
type watchPeer struct{ address string }

func addressOf(pid *actor.PID) string {
	if pid == nil {
		return ""
	}
	return pid.Address
}

// send hands an order to the process that has the shard, or keeps it until there is one.
func (a *abroad) send(shard int, req *request) {
	b := &a.queues[shard]
	b.mu.Lock()
	if a.host.shards[shard].isOwned() { // since a moment ago
		b.mu.Unlock()
		a.host.shards[shard].route(req)
		return
	}
	if a.host.ctx.Err() != nil {
		b.mu.Unlock()
		req.reply(nil, ErrStopped)
		return
	}
	if req.kind.failsFast() && len(b.requests) >= a.host.cfg.EntityMailbox {
		b.mu.Unlock()
		req.reply(nil, ErrBusy)
		return
	}
	b.requests = append(b.requests, req)
	a.flush(shard)
	b.mu.Unlock()
}

// flush sends what the owner has not got yet. The caller holds the box's mu, which keeps the orders in order.
func (a *abroad) flush(shard int) {
	b := &a.queues[shard]
	if b.owner == "" {
		return
	}
	to := actor.NewPID(b.owner, shardName(shard))
	for _, req := range b.requests[b.sent:] {
		a.host.system.Root.RequestWithCustomSender(to, &clusterv1.Order{
			Room: req.to.Room, Id: req.to.ID, CommandId: req.id[:], Command: req.cmd, Prompt: req.kind.failsFast(), Repeated: req.load == checkDuplicate,
		}, a.pid)
		req.load = checkDuplicate
	}
	b.sent = len(b.requests)
}

// answered ends an order, or sends it again when the process that it went to does not have the shard.
func (a *abroad) answered(from string, m *clusterv1.Answer) {
	if int(m.Shard) >= len(a.queues) || len(m.CommandId) != len(events.CommandID{}) {
		return
	}
	b := &a.queues[m.Shard]
	b.mu.Lock()
	if m.Elsewhere {
		if from == b.owner {
			b.sent = 0
			a.flushLater(int(m.Shard))
		}
		b.mu.Unlock()
		return
	}
	id := events.CommandID(m.CommandId)
	var req *request
	for i, x := range b.requests[:b.sent] {
		if x.id == id {
			req = x
			b.requests = append(b.requests[:i], b.requests[i+1:]...)
			b.sent--
			break
		}
	}
	b.mu.Unlock()
	if req != nil { // else another owner has answered before
		req.reply(decodeReply(m))
	}
}

// later sends a box's orders again in a moment, unless they go elsewhere before.
func (a *abroad) flushLater(shard int) {
	time.AfterFunc(retryDelay, func() {
		b := &a.queues[shard]
		b.mu.Lock()
		defer b.mu.Unlock()
		if a.host.ctx.Err() == nil {
			a.flush(shard)
		}
	})
}

// broken sends again what a process that cannot be reached has not answered.
func (a *abroad) broken(address string) {
	for i := range a.queues {
		b := &a.queues[i]
		b.mu.Lock()
		if b.owner == address && len(b.requests) > 0 {
			b.sent = 0
			a.flushLater(i)
		}
		b.mu.Unlock()
	}
}

// resendStale sends a shard's orders again when the oldest has been unanswered since the previous call.
func (a *abroad) resendStale() {
	for i := range a.queues {
		b := &a.queues[i]
		b.mu.Lock()
		switch {
		case len(b.requests) == 0:
			b.stale = nil
		case b.requests[0] == b.stale:
			b.stale, b.sent = nil, 0
			a.flush(i)
		default:
			b.stale = b.requests[0]
		}
		b.mu.Unlock()
	}
}

// pending counts the orders that are unanswered, in both directions.
func (a *abroad) pending() (n int) {
	for i := range a.queues {
		b := &a.queues[i]
		b.mu.Lock()
		n += len(b.requests)
		b.mu.Unlock()
	}
	return n + a.received.len()
}

// place sends the orders of a shard that has a new owner there. An empty address keeps them.
func (a *abroad) place(shard int, owner string) {
	b := &a.queues[shard]
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.owner != owner {
		b.owner, b.sent = owner, 0
		a.flush(shard)
	}
}

// owner is the process that has a shard; empty: nobody, or this one.
func (a *abroad) owner(shard int) string {
	b := &a.queues[shard]
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.owner
}

// home carries out here what waits for a shard that this process has taken.
func (a *abroad) home(shard int) {
	b := &a.queues[shard]
	b.mu.Lock()
	open := b.requests
	b.owner, b.requests, b.sent = "", nil, 0
	b.mu.Unlock()
	for _, req := range open {
		a.host.shards[shard].route(req)
	}
}

// stop answers everybody who still waits. The host's context has ended.
func (a *abroad) stop() {
	for i := range a.queues {
		b := &a.queues[i]
		b.mu.Lock()
		open := b.requests
		b.requests, b.sent = nil, 0
		b.mu.Unlock()
		for _, req := range open {
			req.reply(nil, ErrStopped)
		}
	}
}
