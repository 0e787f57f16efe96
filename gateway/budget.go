package gateway

import (
	"sync"
	"sync/atomic"
)

// budget limits the memory of all sessions' payloads. It distinguishes two kinds of use:
//
//   - A result that has arrived is held briefly, while it is checked and stored. Its session waits for that memory.
//   - A payload that is crossing a link is held for as long as its worker takes. Nothing waits for such a reservation,
//     and all of them together get at most half of the budget. A payload without one stays on the disk.
//
// Slow workers therefore cannot keep others from sending or receiving.
type budget struct {
	limit uint64
	// queued is the number of bytes in the write queues of all connections. They count as reserved.
	queued atomic.Int64

	mu    sync.Mutex
	freed sync.Cond // uses mu
	// small and large are the bytes that are held briefly, by payloads of up to maxDirectPayload and by the others.
	small, large uint64 // guarded by mu
	reserved     uint64 // guarded by mu
	// Large payloads are served in the order of their tickets, so that none starves.
	nextTicket, served uint64 // guarded by mu
}

func newBudget(limit uint64) *budget {
	b := &budget{limit: limit}
	b.freed.L = &b.mu
	return b
}

// smallShare is the inverse of the part of the budget that small results may take. They never wait for large ones.
const smallShare = 8

// acquire blocks until n more bytes fit. It waits only for results of the same class, so any size is accepted while none
// of those is being stored.
func (b *budget) acquire(n uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n <= maxDirectPayload {
		for b.small > 0 && b.small+n > b.limit/smallShare {
			b.freed.Wait()
		}
		b.small += n
		return
	}
	ticket := b.nextTicket
	b.nextTicket++
	for ticket != b.served || b.large > 0 && b.small+b.large+min(b.lasting(), b.limit/2)+n > b.limit {
		b.freed.Wait()
	}
	b.large += n
	b.served++
	if b.served != b.nextTicket {
		b.freed.Broadcast()
	}
}

// release undoes acquire.
func (b *budget) release(n uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n > maxDirectPayload {
		b.large -= n
		b.freed.Broadcast()
		return
	}
	if b.small+maxDirectPayload > b.limit/smallShare { // Otherwise no small result waits.
		b.freed.Broadcast()
	}
	b.small -= n
}

// lasting returns the bytes that are held for an unknown time. The caller holds mu.
func (b *budget) lasting() uint64 { return b.reserved + uint64(b.queued.Load()) }

// TryReserve reserves n bytes for an unknown time, and reports whether they fitted.
func (b *budget) TryReserve(n uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if lasting := b.lasting() + n; lasting > b.limit/2 || lasting+b.small+b.large > b.limit {
		return false
	}
	b.reserved += n
	return true
}

// Unreserve undoes TryReserve.
func (b *budget) Unreserve(n uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reserved -= n
}

// used returns the number of bytes in use.
func (b *budget) used() uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.small + b.large + b.lasting()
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
