package mesh

import (
	"context"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
)

// fairQueue is a semaphore that serves waiting peers round-robin, one message per peer. A peer that
// sends many messages therefore delays mainly its own.
type fairQueue struct {
	perPeer int

	mu      sync.Mutex
	free    int
	waiting map[peer.ID][]chan struct{} // closing a channel grants its waiter a slot
	order   []peer.ID                   // waiting peers; the first is served next
}

func newFairQueue(width, perPeer int) *fairQueue {
	return &fairQueue{perPeer: perPeer, free: width, waiting: map[peer.ID][]chan struct{}{}}
}

// acquire waits for a slot. It returns false if the peer already has perPeer waiters or ctx is
// done. The caller must call release if and only if acquire returns true.
func (l *fairQueue) acquire(ctx context.Context, p peer.ID) bool {
	l.mu.Lock()
	if l.free > 0 {
		l.free--
		l.mu.Unlock()
		return true
	}
	queue := l.waiting[p]
	if len(queue) >= l.perPeer {
		l.mu.Unlock()
		return false
	}
	if len(queue) == 0 {
		l.order = append(l.order, p)
	}
	turn := make(chan struct{})
	l.waiting[p] = append(queue, turn)
	l.mu.Unlock()
	select {
	case <-turn:
		return true
	case <-ctx.Done():
		return l.cancelWait(p, turn)
	}
}

// cancelWait removes a waiter from its queue. It returns true if the waiter was granted a slot in
// the meantime.
func (l *fairQueue) cancelWait(p peer.ID, turn chan struct{}) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue := l.waiting[p]
	for i, t := range queue {
		if t != turn {
			continue
		}
		l.waiting[p] = append(queue[:i:i], queue[i+1:]...)
		if len(l.waiting[p]) == 0 {
			l.removePeer(p)
		}
		return false
	}
	return true
}

func (l *fairQueue) removePeer(p peer.ID) {
	delete(l.waiting, p)
	for i, q := range l.order {
		if q == p {
			l.order = append(l.order[:i:i], l.order[i+1:]...)
			return
		}
	}
}

// release passes the slot to the next waiting peer, or frees it.
func (l *fairQueue) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.order) == 0 {
		l.free++
		return
	}
	p := l.order[0]
	queue := l.waiting[p]
	close(queue[0])
	l.order = l.order[1:]
	if len(queue) == 1 {
		delete(l.waiting, p)
		return
	}
	l.waiting[p] = queue[1:]
	l.order = append(l.order, p)
}
