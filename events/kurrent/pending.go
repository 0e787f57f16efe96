package kurrent

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events"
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

// registerAttempts limits the streams that register tries.
const registerAttempts = 3

// register adds requests to the pending calls of the stream that open returns. It returns that stream
// and the sequence number of the first request.
//
// A stream can end before it has taken the requests. Nothing has been sent then, so register opens
// another one, unless the server has refused the stream and would refuse the next one too.
func register[P any, S interface{ add(...P) (uint64, error) }](open func() (S, error), requests ...P) (S, uint64, error) {
	for attempt := 1; ; attempt++ {
		stream, err := open()
		if err != nil {
			return stream, 0, err
		}
		first, err := stream.add(requests...)
		if err == nil || refusesStream(err) || attempt == registerAttempts {
			return stream, first, err
		}
	}
}

// refusesStream reports whether the node takes no stream of this kind: it lacks the method, or is not
// the leader.
func refusesStream(err error) bool {
	_, redirect := errors.AsType[*notLeaderError](err)
	return redirect || errors.Is(err, events.ErrUnsupported)
}
