package kurrent

import (
	"sync"
	"sync/atomic"
	"time"
)

// desk knows who waits for an answer on one long call, by the numbers that it gave them.
type pendingCalls[P any] struct {
	lastResponse atomic.Int64 // when the server last answered, unix ns

	mu      sync.Mutex // guards what follows
	waiting map[uint64]P
	last    uint64 // number given out
	err     error  // not nil: the call has ended
}

func (d *pendingCalls[P]) init() {
	d.waiting = make(map[uint64]P)
	d.noteResponse()
}

func (d *pendingCalls[P]) noteResponse() { d.lastResponse.Store(time.Now().UnixNano()) }

// silent says whether the server has said nothing for longer than that.
func (d *pendingCalls[P]) silentFor(timeout time.Duration) bool {
	return time.Since(time.Unix(0, d.lastResponse.Load())) > timeout
}

// add gives somebody a number, unless the call has ended.
func (d *pendingCalls[P]) add(p P) (uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err != nil {
		return 0, d.err
	}
	d.last++
	d.waiting[d.last] = p
	return d.last, nil
}

// take returns who has a number, if he still waits, and forgets him.
func (d *pendingCalls[P]) remove(n uint64) (P, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, ok := d.waiting[n]
	delete(d.waiting, n)
	return p, ok
}

// end returns all who wait. Nobody else gets a number: they hear why.
func (d *pendingCalls[P]) close(err error) map[uint64]P {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.waiting
	d.err, d.waiting = err, nil
	return all
}
