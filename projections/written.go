package projections

import (
	"encoding/binary"
	"sync"

	"github.com/shardy-network/orchestrator/events"
)

// written keeps facts from their append until the feed reads their records, which then need no decoding. A fact that
// another one has pushed out is decoded like those of other processes.
type written struct {
	mu    sync.Mutex
	slots [1 << 13]writtenFact // guarded by mu
}

type writtenFact struct {
	id     events.ID
	stream string
	rev    uint64
	fact   events.Fact
}

// slot must be called with the lock held.
func (w *written) slot(id events.ID, rev uint64) *writtenFact {
	return &w.slots[(binary.LittleEndian.Uint64(id[:])+rev)%uint64(len(w.slots))]
}

// Written tells the runner of a fact that this process has appended, and that nobody changes any more. Projections still
// get it only when its record comes out of the log.
func (r *Runner) Written(id events.ID, stream string, rev uint64, fact events.Fact) {
	if r.feed == nil {
		return
	}
	w := &r.feed.written
	w.mu.Lock()
	defer w.mu.Unlock()
	*w.slot(id, rev) = writtenFact{id, stream, rev, fact}
}

// factOf returns a record's fact, or nil if it does not decode: who needs it decodes it again, and has the error.
func (w *written) factOf(r *events.Record) (fact events.Fact) {
	w.mu.Lock()
	if s := w.slot(r.ID, r.Rev); s.id == r.ID && s.rev == r.Rev && s.stream == r.Stream {
		fact, *s = s.fact, writtenFact{}
	}
	w.mu.Unlock()
	if fact == nil {
		fact, _ = events.Decode(*r)
	}
	return fact
}
