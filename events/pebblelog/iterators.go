package pebblelog

import (
	"cmp"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	maxIdleIterators = 8
	// cursorLife is how long one is used again: it keeps the engine from deleting the tables that it has merged since.
	iteratorLifetime = time.Second
)

// cursors are iterators of the engine that are used again: making one costs more than a look, and more with every layer.
// Each sees the index as it was when it was made.
type iteratorPool struct {
	mu      sync.Mutex // guards what follows
	idle    []*pebble.Iterator
	version uint64      // counts the calls of expire
	timer   *time.Timer // calls it; nil: none was put back since
}

// look calls f with an iterator over a range of the index.
func (l *Log) withIterator(lower, upper []byte, f func(*pebble.Iterator) error) (err error) {
	it, version := l.iterators.get()
	if it == nil {
		if it, err = l.db.NewIter(nil); err != nil {
			return wrapCorruption(err)
		}
	}
	it.SetBounds(lower, upper)
	if err = f(it); it.Error() == nil && l.iterators.put(it, version) {
		return err
	}
	return cmp.Or(wrapCorruption(it.Error()), wrapCorruption(it.Close()), err)
}

func (p *iteratorPool) get() (it *pebble.Iterator, version uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		it, p.idle = p.idle[last], p.idle[:last]
	}
	return it, p.version
}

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

// expire makes every later look see the index as it is now. It MUST follow a write before memory forgets what was written.
func (p *iteratorPool) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, it := range p.idle {
		_ = it.Close() // it has no error, or it would not be here
	}
	if p.timer != nil {
		p.timer.Stop()
	}
	p.idle, p.timer = nil, nil
	p.version++
}
