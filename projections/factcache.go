package projections

import (
	"sync"

	"github.com/shardy-network/orchestrator/events"
)

// factCache keeps the facts that this process has appended until the shared feed reads their
// records from the log, which then need no decoding. It is a fixed array indexed by position. If a
// later fact has overwritten an entry, the record is decoded as usual, like those that other
// processes append.
type factCache struct {
	mu    sync.Mutex
	slots [1 << 13]cachedFact // guarded by mu
}

type cachedFact struct {
	pos  events.Position
	fact events.Fact // nil once the feed has used it
}

// slot returns the cache slot for pos. w.mu must be held.
func (w *factCache) slot(pos events.Position) *cachedFact {
	return &w.slots[uint64(pos)%uint64(len(w.slots))]
}

// Written passes the runner a fact that this process has appended, to save decoding it. The fact
// must not be modified afterwards. Projections still receive it only when its record is read from
// the log.
func (r *Runner) Written(pos events.Position, fact events.Fact) {
	if r.feed == nil {
		return
	}
	w := &r.feed.facts
	w.mu.Lock()
	defer w.mu.Unlock()
	// A retried append returns the position of the first attempt, whose fact may differ.
	if s := w.slot(pos); pos > s.pos {
		*s = cachedFact{pos, fact}
	}
}

// factOf returns the fact of a record, from the cache if possible. It returns nil if the record
// does not decode; a projection that needs the fact then decodes it again and gets the error.
func (w *factCache) factOf(r *events.Record) (fact events.Fact) {
	w.mu.Lock()
	if s := w.slot(r.Pos); s.pos == r.Pos {
		fact, s.fact = s.fact, nil
	}
	w.mu.Unlock()
	if fact == nil {
		fact, _ = events.Decode(*r)
	}
	return fact
}
