package gateway

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// remoteTasksTimeout limits how long a handshake waits for the other members to hand over the
	// worker's tasks.
	remoteTasksTimeout = time.Second
	// moveGrace is the minimum time that a worker is given to move to another gateway.
	moveGrace = 5 * time.Second
	// maxPeerAddresses and maxPeerAddressLen limit the list of other gateways that is sent to
	// workers.
	maxPeerAddresses, maxPeerAddressLen = 64, 512
)

// Restore is called by a slot's new owner, after another member died, for an attempt that the log
// shows as still running. It looks for the attempt's worker at this gateway, and reports whether
// this gateway is now responsible for the attempt. If it returns false, nothing has changed. A task
// that the worker already holds is not sent again, even if the worker is currently disconnected.
// Restore does not block.
func (g *Gateway) Restore(t actors.Task) (here bool) {
	if len(t.Worker) != ed25519.PublicKeySize {
		return false
	}
	e := g.restoredTask(t)
	w := g.lockWorker([32]byte(t.Worker))
	defer w.unlock()
	if !w.table.Locates(t.Token) {
		return false
	}
	w.deliverLocked(e)
	return true
}

// Yield hands a worker over to another member, at which it has opened the given session. It ends
// the worker's session or grace period here, and returns the attempts that the other member becomes
// responsible for: those whose tokens are in held, and those that the worker never acknowledged.
// The remaining attempts are taken from the worker. Results that are being recorded are not
// interrupted. Yield does nothing if the given session is the local one.
func (g *Gateway) Yield(worker, session []byte, held []uint64) []actors.Task {
	if len(worker) != ed25519.PublicKeySize {
		return nil
	}
	w := g.lockWorker([32]byte(worker))
	s := w.session.Load()
	if s != nil && bytes.Equal(s.id, session) {
		w.unlock()
		return nil
	}
	if s != nil {
		s.endLocked(w)
	}
	var transferred []actors.Task
	w.stepWith(tasktable.Moved{Held: held}, attachment{transferred: &transferred})
	w.unlock()
	if s != nil {
		s.closeAsReplaced(s.receipts.signRemaining()...)
	}
	return transferred
}

// expectWorker prepares the table of a worker that has just authenticated. Any further delay of its handshake is the
// gateway's, and must not cost the worker its tasks. In a cluster, expectWorker asks the other members for those tasks.
func (g *Gateway) expectWorker(worker [32]byte, session []byte, held []uint64) {
	clustered := g.deps.Elsewhere != nil
	g.stepWorker(worker, tasktable.Authenticated{
		Until:     time.Now().Add(g.cfg.CommandTimeout),
		Held:      held,
		Clustered: clustered,
	})
	if !clustered {
		return
	}
	ctx, cancel := context.WithTimeout(g.ctx, remoteTasksTimeout)
	defer cancel()
	tasks := g.deps.Elsewhere(ctx, worker[:], session, held)
	grace := tasktable.Grace{
		Until:  time.Now().Add(g.cfg.CommandTimeout),
		Reason: eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED,
	}
	for _, t := range tasks {
		g.stepWorker(worker, tasktable.Deliver{Task: t, Origin: tasktable.Transferred, Grace: grace})
	}
}

// peerAddresses returns the valid gateway addresses of the other members, for sending to workers.
func (g *Gateway) peerAddresses() (urls []string) {
	if g.deps.Doors == nil {
		return nil
	}
	for _, u := range g.deps.Doors() {
		isWebSocket := strings.HasPrefix(u, "ws://") || strings.HasPrefix(u, "wss://")
		if len(urls) < maxPeerAddresses && len(u) <= maxPeerAddressLen && isWebSocket {
			urls = append(urls, u)
		}
	}
	return urls
}
