package host

import (
	"errors"
	"sync"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// receivedOrders is the set of orders from other members that are not answered yet. Senders repeat unanswered orders, and
// the set keeps those repeats out of the mailboxes.
type receivedOrders struct {
	mu   sync.Mutex
	open map[receivedOrder]struct{} // guarded by mu
}

type receivedOrder struct {
	from string // the sender's address
	id   events.CommandID
}

// add reports false when the order is in the set already.
func (r *receivedOrders) add(o receivedOrder) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, known := r.open[o]; known {
		return false
	}
	if r.open == nil {
		r.open = map[receivedOrder]struct{}{}
	}
	r.open[o] = struct{}{}
	return true
}

func (r *receivedOrders) remove(o receivedOrder) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.open, o)
}

func (r *receivedOrders) len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.open)
}

// ordered handles an order from another member.
func (s *shard) ordered(from *actor.PID, m *clusterv1.Order) {
	h := s.host
	if from == nil || len(m.CommandId) != len(events.CommandID{}) || m.Command == nil {
		return // no member sends this, so nobody waits for an answer
	}
	key := receivedOrder{from.Address, events.CommandID(m.CommandId)}
	if !h.abroad.received.add(key) {
		return
	}
	answer := func(a *clusterv1.Answer) {
		h.abroad.received.remove(key)
		a.CommandId, a.Shard = key.id[:], uint32(s.index)
		h.system.Root.RequestWithCustomSender(from, a, s.pid)
	}
	elsewhere := func() { answer(&clusterv1.Answer{Elsewhere: true}) }
	to := actors.Address{Room: m.Room, ID: m.Id}
	if h.shardOf(to) != s {
		elsewhere()
		return
	}
	kind, load := kindPeerInternal, hintFor(m.Command)
	if m.Prompt {
		kind = kindPeerExternal
	}
	if m.Repeated {
		load = checkDuplicate
	}
	h.route(&request{
		to: to, id: key.id, cmd: m.Command, kind: kind, load: load,
		onReply: func(reply any, err error) {
			if errors.Is(err, errMoved) || errors.Is(err, ErrStopped) { // the sender keeps the order for the shard's next owner
				elsewhere()
				return
			}
			answer(encodeReply(reply, err))
		},
	})
}
