package projections

import (
	"sync"

	"github.com/shardy-network/orchestrator/events"
)

// written keeps facts from their append until the feed reads their records, which then need no decoding. A fact that
// another one has pushed out is decoded like those of other processes.
type factCache struct {
	mu    sync.Mutex
	slots [1 << 13]cachedFact // guarded by mu
}

type cachedFact struct {
	pos  events.Position
	fact events.Fact // nil: it was taken
}

// slot must be called with the lock held.
func (w *factCache) slot(pos events.Position) *cachedFact {
	return &w.slots[uint64(pos)%uint64(len(w.slots))]
}

// Written tells the runner of a fact that this process has appended, and that nobody changes any more. Projections still
// get it only when its record comes out of the log.
func (r *Runner) Written(pos events.Position, fact events.Fact) {
	if r.feed == nil {
		return
	}
	w := &r.feed.facts
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.slot(pos); pos > s.pos { // a repeated append is told the position of the first, whose fact may differ
		*s = cachedFact{pos, fact}
	}
}

// factOf returns a record's fact, or nil if it does not decode: who needs it decodes it again, and has the error.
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
