package gateway

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors"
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
	for {
		s := g.sessions.get(t.Worker)
		if s != nil && s.restore(t) || g.disconnected.updateTask(t) {
			return true
		}
		if g.sessions.get(t.Worker) == s { // Otherwise the worker connected between the two lookups, so try again.
			return false
		}
	}
}

// restore matches an attempt with a task that the worker holds, or else sends it to the worker. It
// reports false if the session has ended.
func (s *session) restore(t actors.Task) bool {
	if s.matchKnownTask(t) {
		return true
	}
	s.work.mu.Lock()
	ended, ready := s.work.ended, s.work.welcomed && s.work.status.admitted()
	admittedSoon := !ended && !ready && s.hasValidProof && !s.work.status.draining
	if admittedSoon { // The task is sent once the worker is admitted.
		s.work.addTaskLocked(&task{Task: t, acked: t.Acked, unsent: true})
	}
	s.work.mu.Unlock()
	switch {
	case ended:
		return false
	case ready:
		s.deliver(t)
	case !admittedSoon:
		s.gw.commands.strip(t, eventv1.StripReason_STRIP_REASON_NOT_RESUMED, "the worker reconnected without the task")
	}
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
	key, has := [32]byte(worker), setOf(held)
	var transferred []actors.Task
	s := g.sessions.get(worker)
	if s != nil {
		if bytes.Equal(s.id, session) {
			return nil
		}
		transferred = s.yield(has)
	}
	if waiting := g.disconnected.remove(key); waiting != nil {
		transferred = g.appendTransferable(transferred, waiting.tasks, has, waiting.reason)
		g.sessions.ifAbsent(key, func() { g.deps.Orchestrator.WorkerGone(worker) })
	}
	return append(transferred, g.lapsed.take(key, held...)...)
}

func (s *session) yield(has map[uint64]bool) (transferred []actors.Task) {
	tasks, _, ok := s.markEnded(0)
	// Remove s even if its reader has just ended it. The reader leaves WorkerGone to the end of the
	// grace period, which Yield cancels.
	s.gw.sessions.remove(s, func() { s.gw.deps.Orchestrator.WorkerGone(s.key[:]) })
	if !ok {
		return nil
	}
	s.work.mu.Lock()
	// These results are not acknowledged yet. The worker sends them again to the other member,
	// which replies with the outcome.
	for token, t := range s.work.tasks.recording {
		if has[token] {
			transferred = append(transferred, t.forTransfer())
		}
	}
	s.work.mu.Unlock()
	transferred = s.gw.appendTransferable(transferred, tasks, has, eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	s.closeAsReplaced(s.receipts.signRemaining()...)
	return transferred
}

// appendTransferable appends the tasks that move to another gateway with their worker. Those that
// the worker acknowledged but no longer holds are given back to their slots.
func (g *Gateway) appendTransferable(
	transferred []actors.Task, tasks map[uint64]*task, has map[uint64]bool, why eventv1.StripReason,
) []actors.Task {
	for token, t := range tasks {
		if t.acked && !has[token] {
			g.commands.stripEnded(t, why, "the worker moved to another gateway without the task")
			continue
		}
		transferred = append(transferred, t.forTransfer())
	}
	return transferred
}

// fetchRemoteTasks asks the other members for the tasks of a worker that has just authenticated
// here. Until the worker's session is registered, these tasks are kept in g.disconnected, as are
// any that Restore adds.
func (g *Gateway) fetchRemoteTasks(worker [32]byte, session []byte, held []uint64) {
	if g.deps.Elsewhere == nil {
		return
	}
	const why = eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED
	until := func() time.Time { return time.Now().Add(g.cfg.CommandTimeout) }
	onTimeout := func() { g.reconnectTimedOut(worker) }
	if len(held) > 0 {
		g.disconnected.add(worker, until(), why, onTimeout)
		g.disconnected.setReported(worker, held)
	}
	ctx, cancel := context.WithTimeout(g.ctx, remoteTasksTimeout)
	defer cancel()
	tasks := g.deps.Elsewhere(ctx, worker[:], session, held)
	if len(tasks) == 0 {
		return
	}
	own := make([]*task, len(tasks))
	for i, t := range tasks {
		own[i] = &task{Task: t, acked: t.Acked}
	}
	g.disconnected.add(worker, until(), why, onTimeout, own...)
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
