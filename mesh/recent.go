package mesh

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
)

// recentIDs is a set of recently seen IDs, kept in two generations. An ID stays at least until half
// of the limit has been added after it or half of the retention time has passed, and for about
// twice that at most.
type recentIDs struct {
	limit int
	keep  time.Duration

	mu                sync.Mutex
	current, previous map[seal.Hash]struct{}
	rotated           time.Time
}

func newRecentIDs(limit int, keep time.Duration) *recentIDs {
	return &recentIDs{limit: max(limit/2, 1), keep: keep / 2, current: map[seal.Hash]struct{}{}, rotated: time.Now()}
}

func (r *recentIDs) has(id seal.Hash) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotate()
	_, a := r.current[id]
	_, b := r.previous[id]
	return a || b
}

// add adds id and reports whether it was new.
func (r *recentIDs) add(id seal.Hash) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rotate()
	_, a := r.current[id]
	_, b := r.previous[id]
	r.current[id] = struct{}{}
	return !a && !b
}

func (r *recentIDs) forget(id seal.Hash) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.current, id)
	delete(r.previous, id)
}

func (r *recentIDs) rotate() {
	since := time.Since(r.rotated)
	if len(r.current) < r.limit && since < r.keep {
		return
	}
	r.previous, r.current = r.current, map[seal.Hash]struct{}{}
	if since >= 2*r.keep {
		r.previous = nil
	}
	r.rotated = time.Now()
}
