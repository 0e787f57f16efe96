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

// sessionBudget counts the bytes of one session's results that are being checked and stored. The
// session's mu guards all fields.
type sessionBudget struct {
	used  uint64
	freed *sync.Cond // signalled when used decreases or the session ends; nil until first needed
}

// fits reports whether n more bytes stay within limit. A single result always fits, however large it is.
func (b *sessionBudget) fits(n, limit uint64) bool { return b.used == 0 || b.used+n <= limit }

// wait blocks until wakeWaiters is called. The caller holds mu, which is released while waiting.
func (b *sessionBudget) wait(mu *sync.Mutex) {
	if b.freed == nil {
		b.freed = sync.NewCond(mu)
	}
	b.freed.Wait()
}

func (b *sessionBudget) acquire(n uint64) { b.used += n }

func (b *sessionBudget) release(n uint64) {
	b.used -= n
	b.wakeWaiters()
}

func (b *sessionBudget) wakeWaiters() {
	if b.freed != nil {
		b.freed.Broadcast()
	}
}

// acquireBytes blocks until both the session and the gateway have capacity for n more bytes. The session does not read
// in the meantime, which applies backpressure to the worker. Storing a result always terminates, so
// the wait does too.
func (s *session) acquireBytes(n uint64) {
	s.mu.Lock()
	for !s.bytes.fits(n, s.gw.cfg.SessionBytesInFlight) && !s.ended {
		s.bytes.wait(&s.mu)
	}
	s.bytes.acquire(n)
	s.mu.Unlock()
	s.gw.budget.acquire(n)
}

// releaseBytes undoes acquireBytes.
func (s *session) releaseBytes(n uint64) {
	s.gw.budget.release(n)
	s.mu.Lock()
	s.bytes.release(n)
	s.mu.Unlock()
}
