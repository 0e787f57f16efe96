package pebblelog

import (
	"cmp"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	maxIdleIterators = 8
	// iteratorLifetime is how long an iterator may be reused. An open iterator prevents Pebble from
	// deleting the tables that it has compacted since.
	iteratorLifetime = time.Second
)

// An iteratorPool reuses Pebble iterators. Creating an iterator costs more than a lookup, and the
// cost grows with the number of levels. Each iterator sees the index as it was when the iterator
// was created.
type iteratorPool struct {
	mu      sync.Mutex // guards the fields below
	idle    []*pebble.Iterator
	version uint64      // number of calls of expire
	timer   *time.Timer // calls expire; nil if no iterator was returned since the last call
}

// withIterator calls f with an iterator over the index keys in [lower, upper).
func (x *diskIndex) withIterator(lower, upper []byte, f func(*pebble.Iterator) error) (err error) {
	it, version := x.iterators.get()
	if it == nil {
		if it, err = x.db.NewIter(nil); err != nil {
			return wrapCorruption(err)
		}
	}
	it.SetBounds(lower, upper)
	if err = f(it); it.Error() == nil && x.iterators.put(it, version) {
		return err
	}
	return cmp.Or(wrapCorruption(it.Error()), wrapCorruption(it.Close()), err)
}

// get returns an idle iterator, or nil, and the version to pass to put. A new iterator must be
// created after this call, so that it is at least as new as the version.
func (p *iteratorPool) get() (it *pebble.Iterator, version uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		it = p.idle[last]
		p.idle = p.idle[:last]
	}
	return it, p.version
}

// put offers an iterator for reuse. If expire has run since get, the iterator may lack entries that
// are no longer in memory, and is refused. The caller must close a refused iterator.
func (p *iteratorPool) put(it *pebble.Iterator, version uint64) (kept bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if version != p.version || len(p.idle) == maxIdleIterators {
		return false
	}
	if p.timer == nil {
		p.timer = time.AfterFunc(iteratorLifetime, p.expire)
	}
	p.idle = append(p.idle, it)
	return true
}

// expire discards the pooled iterators so that later lookups see the current index. After a write
// to the index, it MUST be called before the written entries are dropped from memory.
func (p *iteratorPool) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, it := range p.idle {
		_ = it.Close() // Only iterators without an error are pooled.
	}
	if p.timer != nil {
		p.timer.Stop()
	}
	p.idle = nil
	p.timer = nil
	p.version++
}
