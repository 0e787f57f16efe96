package kurrent

import (
	"sync"
	"sync/atomic"
	"time"
)

// pendingCalls tracks the requests that await a response on one long-lived gRPC stream, by sequence
// number.
type pendingCalls[P any] struct {
	lastResponse atomic.Int64 // the time of the last response, in Unix nanoseconds

	mu      sync.Mutex // guards the following fields
	waiting map[uint64]P
	last    uint64 // the last sequence number assigned
	err     error  // set when the stream has ended
}

func (d *pendingCalls[P]) init() {
	d.waiting = make(map[uint64]P)
	d.noteResponse()
}

func (d *pendingCalls[P]) noteResponse() { d.lastResponse.Store(time.Now().UnixNano()) }

// silentFor reports whether the server has sent nothing for longer than timeout.
func (d *pendingCalls[P]) silentFor(timeout time.Duration) bool {
	return time.Since(time.Unix(0, d.lastResponse.Load())) > timeout
}

// add registers requests under consecutive sequence numbers, and returns the first. It fails if the
// stream has ended.
func (d *pendingCalls[P]) add(ps ...P) (uint64, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.err != nil {
		return 0, d.err
	}
	first := d.last + 1
	for _, p := range ps {
		d.last++
		d.waiting[d.last] = p
	}
	return first, nil
}

// remove removes and returns the request with the given number, if it is still pending.
func (d *pendingCalls[P]) remove(n uint64) (P, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p, ok := d.waiting[n]
	delete(d.waiting, n)
	return p, ok
}

// close removes and returns all pending requests. Later calls of add fail with err.
func (d *pendingCalls[P]) close(err error) map[uint64]P {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := d.waiting
	d.err, d.waiting = err, nil
	return all
}
