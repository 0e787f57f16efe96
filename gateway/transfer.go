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
	// elsewhereTimeout bounds how long a worker that comes waits for the other processes.
	remoteTasksTimeout = time.Second
	// moveGrace is the least time that a worker has to get from a door that closes to another one.
	moveGrace = 5 * time.Second
	// maxDoors and maxDoorURL bound what workers are told of other doors.
	maxPeerAddresses, maxPeerAddressLen = 64, 512
)

// Restore looks for the worker of an attempt that its slot's new owner has read from the log, after another process has
// died. It reports whether this door looks after the attempt from now on; if not, nothing has happened. What the worker
// has, or is awaited with, is not sent again. It does not block.
func (g *Gateway) Restore(t actors.Task) (here bool) {
	if len(t.Worker) != ed25519.PublicKeySize {
		return false
	}
	for {
		s := g.sessions.get(t.Worker)
		if s != nil && s.restore(t) || g.disconnected.updateTask(t) {
			return true
		}
		if g.sessions.get(t.Worker) == s { // else the worker came, or came back, between the two looks
			return false
		}
	}
}

// restore notes an attempt, or sends it to a worker that has it not. It reports false when the session has ended.
func (s *session) restore(t actors.Task) bool {
	if s.matchKnownTask(t) {
		return true
	}
	s.mu.Lock()
	ended, ready := s.ended, s.welcomed && s.status.admitted()
	admittedSoon := !ended && !ready && s.hasValidProof && !s.status.draining
	if admittedSoon { // once it is admitted
		s.addTaskLocked(&task{Task: t, acked: t.Acked, unsent: true})
	}
	s.mu.Unlock()
	switch {
	case ended:
		return false
	case ready:
		s.deliver(t)
	case !admittedSoon:
		s.gw.strip(t, eventv1.StripReason_STRIP_REASON_NOT_RESUMED, "the worker came back without it")
	}
	return true
}

// Yield ends the session or the absence of a worker that has a new session at another process, and returns what that one
// is to look after: of the worker's attempts those that it still holds, and those that never arrived. What it has lost is
// stripped. Results on their way to the log go on. Nothing happens when the session named is the one that is here.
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
	return transferred
}

func (s *session) yield(has map[uint64]bool) (transferred []actors.Task) {
	tasks, _, ok := s.markEnded(0)
	if !ok {
		return nil
	}
	s.gw.sessions.remove(s, func() { s.gw.deps.Orchestrator.WorkerGone(s.key[:]) })
	s.mu.Lock()
	for token, t := range s.tasks.recording { // the worker has not been thanked: it sends the result there too, and is told
		if has[token] {
			transferred = append(transferred, t.forTransfer())
		}
	}
	s.mu.Unlock()
	transferred = s.gw.appendTransferable(transferred, tasks, has, eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	s.closeAsReplaced(s.finalReceipts()...)
	return transferred
}

// part adds to left what a worker takes along to another door, and strips what it has lost.
func (g *Gateway) appendTransferable(transferred []actors.Task, tasks map[uint64]*task, has map[uint64]bool, why eventv1.StripReason) []actors.Task {
	for token, t := range tasks {
		if t.acked && !has[token] {
			g.strip(t.Task, why, "the worker went on without it")
			continue
		}
		transferred = append(transferred, t.forTransfer())
	}
	return transferred
}

// fetch asks the other processes for the tasks of a worker that has proven its key here. Until it has a session they wait
// as in an absence, and so does what a new owner asks for.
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

// doors are those of the other processes that workers are told of.
func (g *Gateway) peerAddresses() (urls []string) {
	if g.deps.Doors == nil {
		return nil
	}
	for _, u := range g.deps.Doors() {
		if len(urls) < maxPeerAddresses && len(u) <= maxPeerAddressLen && (strings.HasPrefix(u, "ws://") || strings.HasPrefix(u, "wss://")) {
			urls = append(urls, u)
		}
	}
	return urls
}
