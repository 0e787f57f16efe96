package gateway

import (
	"sync"
	"sync/atomic"
)

// budget bounds the bytes of results that are being checked and staged, over all sessions.
type budget struct {
	mu    sync.Mutex
	freed sync.Cond // of mu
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

// try takes n if half of the limit stays free: what may stay for a while is no burden to what goes on.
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

// reserve waits until the session and the door have room for n more bytes: the worker's socket fills meanwhile. What
// is being staged always comes to an end, so this does too.
func (s *session) acquireBytes(n uint64) {
	s.mu.Lock()
	for s.inFlight > 0 && s.inFlight+n > s.gw.cfg.SessionBytesInFlight && !s.ended {
		if s.freed == nil {
			s.freed = sync.NewCond(&s.mu)
		}
		s.freed.Wait()
	}
	s.inFlight += n
	s.mu.Unlock()
	s.gw.budget.acquire(n)
}

func (s *session) releaseBytes(n uint64) {
	s.gw.budget.release(n)
	s.mu.Lock()
	s.inFlight -= n
	if s.freed != nil {
		s.freed.Broadcast()
	}
	s.mu.Unlock()
}

// counters are what the door saw. They are for people: nothing is decided by them.
type counters struct {
	refused, delivered, stripped, recorded, rejected, stale, replaced, benchmarked, receipts atomic.Uint64
	closed                                                                                   [16]atomic.Uint64 // by error code
}

// Stats is a moment of the door.
type Stats struct {
	Connections int    // upgraded sockets
	Sessions    int    // with a proven key
	Waiting     int    // tasks of workers that are away and may come back: since a restart, or since their connection broke
	Refused     uint64 // before the upgrade
	Delivered   uint64 // tasks sent
	Stripped    uint64
	Recorded    uint64            // results thanked for
	Rejected    uint64            // results refused by the door's checks
	Stale       uint64            // messages about tokens that no longer count
	Replaced    uint64            // sessions whose key connected again
	Tested      uint64            // workers measured
	Receipts    uint64            // signed for recorded results
	Closed      map[string]uint64 // sessions closed by the door, by error code
}

// Stats counts.
func (g *Gateway) Stats() Stats {
	s := Stats{
		Connections: g.limiter.connections(), Sessions: g.sessions.len(), Waiting: g.disconnected.taskCount(),
		Refused: g.count.refused.Load(), Delivered: g.count.delivered.Load(), Stripped: g.count.stripped.Load(),
		Recorded: g.count.recorded.Load(), Rejected: g.count.rejected.Load(), Stale: g.count.stale.Load(),
		Replaced: g.count.replaced.Load(), Tested: g.count.benchmarked.Load(), Receipts: g.count.receipts.Load(), Closed: make(map[string]uint64),
	}
	for code := range g.count.closed {
		if n := g.count.closed[code].Load(); n > 0 {
			s.Closed[codeName(code)] = n
		}
	}
	return s
}
