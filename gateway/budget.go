package gateway

import (
	"sync"
)

// budget limits the total size, over all sessions, of the results that are being checked and
// written to the blob store.
type budget struct {
	mu    sync.Mutex
	freed sync.Cond // uses mu
	limit uint64
	used  uint64 // guarded by mu
}

func newBudget(limit uint64) *budget {
	b := &budget{limit: limit}
	b.freed.L = &b.mu
	return b
}

// acquire blocks until n more bytes fit. A result above the limit would never fit, so any size is accepted while
// nothing is in use.
func (b *budget) acquire(n uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.used > 0 && b.used+n > b.limit {
		b.freed.Wait()
	}
	b.used += n
}

// tryAcquireLongLived reserves n bytes without blocking, and reports whether it did. It is for
// results that may be buffered for many seconds. It fails if more than half of the budget would
// then be in use, so that such results cannot starve those that are being stored.
func (b *budget) tryAcquireLongLived(n uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used+n > b.limit/2 {
		return false
	}
	b.used += n
	return true
}

func (b *budget) release(n uint64) {
	b.mu.Lock()
	b.used -= n
	b.mu.Unlock()
	b.freed.Broadcast()
}

// sessionBudget limits the bytes of one session's results that are being checked and stored, and charges them to the
// gateway's budget too. It is safe for concurrent use.
type sessionBudget struct {
	limit   uint64
	gateway *budget

	mu      sync.Mutex // guards the fields below; may be acquired with the session's lock held
	used    uint64
	stopped bool       // the session has ended
	freed   *sync.Cond // signalled when used or stopped changes; nil until first needed
}

// acquire blocks until both the session and the gateway have capacity for n more bytes. A single result always fits,
// however large it is. The session does not read in the meantime, which applies backpressure to the worker. Storing a
// result always terminates, so the wait does too.
func (b *sessionBudget) acquire(n uint64) {
	b.mu.Lock()
	for b.used > 0 && b.used+n > b.limit && !b.stopped {
		if b.freed == nil {
			b.freed = sync.NewCond(&b.mu)
		}
		b.freed.Wait()
	}
	b.used += n
	b.mu.Unlock()
	b.gateway.acquire(n)
}

// release undoes acquire.
func (b *sessionBudget) release(n uint64) {
	b.gateway.release(n)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	b.wakeLocked()
}

// stop lifts the session's limit, so that a waiting reader can finish.
func (b *sessionBudget) stop() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stopped = true
	b.wakeLocked()
}

func (b *sessionBudget) wakeLocked() {
	if b.freed != nil {
		b.freed.Broadcast()
	}
}
