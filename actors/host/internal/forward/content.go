package forward

import (
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// A Transmission is one message with a request, and its destination.
type Transmission struct {
	Owner string
	Shard int
	Order *clusterv1.Order
}

// A SyncQueue delays requests until the content that they refer to is durable. Small content becomes durable with the
// next append of the process that has stored it, but the facts of a forwarded command are appended by another one.
// Without the queue, a crash of this process could leave a verified job without its output.
//
// The requests for one entity that are sent keep their order. The exported fields must be set before the first call of
// Pass.
type SyncQueue struct {
	// Sync returns when the content that this process stored before the call is durable.
	Sync func() error
	// Drop is called instead of Send for a request whose call of Sync has failed.
	Drop func(Transmission, error)
	// Send transmits a request, and Go starts a goroutine. Neither may block.
	Send func(Transmission)
	Go   func(func())

	mu      sync.Mutex // guards the fields below
	waiting []Transmission
	// held counts the requests for each entity that wait or are being synced. It is nil unless a goroutine is in run.
	held map[actors.Address]int
}

// Pass sends a request now, or after a call of Sync that it shares with other requests. It does not block.
func (q *SyncQueue) Pass(t Transmission) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !t.mayAddContent() && q.held[t.entity()] == 0 {
		q.Send(t)
		return
	}
	if q.held == nil {
		q.held = map[actors.Address]int{}
		q.Go(q.run)
	}
	// This may be a retransmission, and the answer to the first one may arrive while it waits. The sender is then free to
	// change the command, so the waiting request needs its own copy.
	t.Order = proto.CloneOf(t.Order)
	q.waiting = append(q.waiting, t)
	q.held[t.entity()]++
}

// run sends the waiting requests until there are none.
func (q *SyncQueue) run() {
	for batch := q.take(); len(batch) > 0; batch = q.take() {
		var err error
		if slices.ContainsFunc(batch, Transmission.mayAddContent) {
			err = q.Sync()
		}
		for _, t := range batch {
			if err != nil && t.mayAddContent() {
				q.Drop(t, err)
			} else {
				q.Send(t)
			}
			q.release(t)
		}
	}
}

// take removes and returns the waiting requests. If there are none, run must end.
func (q *SyncQueue) take() []Transmission {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := q.waiting
	q.waiting = nil
	if len(batch) == 0 {
		q.held = nil
	}
	return batch
}

// release lets later requests for the same entity pass, unless another one is held.
func (q *SyncQueue) release(t Transmission) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.held[t.entity()]--
	if q.held[t.entity()] == 0 {
		delete(q.held, t.entity())
	}
}

func (t Transmission) entity() actors.Address {
	return actors.Address{Room: t.Order.GetRoom(), ID: t.Order.GetId()}
}

func (t Transmission) mayAddContent() bool { return catalog.MayAddContent(t.Order.GetCommand()) }
