package forward

import (
	"errors"
	"sync"

	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// An Inbox is the set of requests from other members that have not been answered yet. Senders resend unanswered
// requests, and the set keeps those copies out of the mailboxes. The zero value is ready for concurrent use.
type Inbox struct {
	mu   sync.Mutex
	open map[inboxKey]struct{} // guarded by mu
}

type inboxKey struct {
	from string // the sender's address
	id   events.CommandID
}

// Accept registers a request that arrived for a shard, and returns the function to call with its outcome. That function
// passes the encoded reply to send. Accept returns nil if the request is malformed or already in progress.
func (in *Inbox) Accept(
	from string, shard int, m *clusterv1.Order, send func(*clusterv1.Answer),
) (onReply func(any, error)) {
	if len(m.CommandId) != len(events.CommandID{}) || m.Command == nil {
		return nil // No member sends such a request, so there is no sender to answer.
	}
	key := inboxKey{from: from, id: events.CommandID(m.CommandId)}
	if !in.add(key) {
		return nil
	}
	return func(result any, err error) {
		var a *clusterv1.Answer
		if errors.Is(err, hosterr.ErrMoved) || errors.Is(err, hosterr.ErrStopped) {
			a = &clusterv1.Answer{Elsewhere: true} // The sender keeps the request for the shard's next owner.
		} else {
			a = encodeReply(result, err)
		}
		a.CommandId = m.CommandId
		a.Shard = uint32(shard)
		in.remove(key)
		send(a)
	}
}

// add reports false if the key is in the set already.
func (in *Inbox) add(key inboxKey) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	if _, known := in.open[key]; known {
		return false
	}
	if in.open == nil {
		in.open = map[inboxKey]struct{}{}
	}
	in.open[key] = struct{}{}
	return true
}

func (in *Inbox) remove(key inboxKey) {
	in.mu.Lock()
	defer in.mu.Unlock()
	delete(in.open, key)
}

// Len returns the number of unanswered requests.
func (in *Inbox) Len() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.open)
}
