package pebblelog

import (
	"cmp"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	maxIdleCursors = 8
	// cursorLife is how long one is used again: it keeps the engine from deleting the tables that it has merged since.
	cursorLife = time.Second
)

// cursors are iterators of the engine that are used again: making one costs more than a look, and more with every layer.
// Each sees the index as it was when it was made.
type cursors struct {
	mu      sync.Mutex // guards what follows
	idle    []*pebble.Iterator
	version uint64      // counts the calls of expire
	timer   *time.Timer // calls it; nil: none was put back since
}

// look calls f with an iterator over a range of the index.
func (l *Log) look(lower, upper []byte, f func(*pebble.Iterator) error) (err error) {
	it, version := l.cursors.take()
	if it == nil {
		if it, err = l.db.NewIter(nil); err != nil {
			return typed(err)
		}
	}
	it.SetBounds(lower, upper)
	if err = f(it); it.Error() == nil && l.cursors.put(it, version) {
		return err
	}
	return cmp.Or(typed(it.Error()), typed(it.Close()), err)
}

func (c *cursors) take() (it *pebble.Iterator, version uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := len(c.idle) - 1; last >= 0 {
		it, c.idle = c.idle[last], c.idle[:last]
	}
	return it, c.version
}

func (c *cursors) put(it *pebble.Iterator, version uint64) (kept bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if version != c.version || len(c.idle) == maxIdleCursors {
		return false
	}
	if c.timer == nil {
		c.timer = time.AfterFunc(cursorLife, c.expire)
	}
	c.idle = append(c.idle, it)
	return true
}

// expire makes every later look see the index as it is now. It MUST follow a write before memory forgets what was written.
func (c *cursors) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, it := range c.idle {
		_ = it.Close() // it has no error, or it would not be here
	}
	if c.timer != nil {
		c.timer.Stop()
	}
	c.idle, c.timer = nil, nil
	c.version++
}
