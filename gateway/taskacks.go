package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
)

// ackDelay is how long a task acknowledgement is held back in case the result follows. If the
// result arrives first, the acknowledgement is not recorded separately. This saves an event,
// because most tasks of a busy orchestrator finish within milliseconds and the result carries the
// same information.
const ackDelay = 50 * time.Millisecond

// ackDeadlineMargin is the minimum time that must remain until the slot's acknowledgement deadline
// after ackDelay. With less time, the acknowledgement is forwarded at once.
const ackDeadlineMargin = time.Second

// delayedAck is a task acknowledgement and the time at which it arrived.
type delayedAck struct {
	task actors.Task
	at   time.Time
}

// ackDelayer holds each task acknowledgement for ackDelay and then forwards it, unless the result
// has arrived.
type ackDelayer struct {
	forward func(t actors.Task, at time.Time)

	mu      sync.Mutex // guards the fields below
	pending map[uint64]delayedAck
	queue   []uint64 // tokens, oldest first; may include tokens that are no longer pending
	timer   *time.Timer
}

func newAckDelayer(forward func(actors.Task, time.Time)) *ackDelayer {
	return &ackDelayer{forward: forward, pending: map[uint64]delayedAck{}}
}

// add accepts an acknowledgement that has just arrived.
func (a *ackDelayer) add(t actors.Task) {
	now := time.Now()
	if time.UnixMicro(t.AckDeadlineUs).Sub(now) < ackDelay+ackDeadlineMargin {
		a.forward(t, now)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending[t.Token] = delayedAck{task: t, at: now}
	a.queue = append(a.queue, t.Token)
	if a.timer == nil {
		a.timer = time.AfterFunc(ackDelay, func() { a.flush(time.Now().Add(-ackDelay)) })
	}
}

// cancel withdraws the acknowledgement of a task whose result has arrived. It returns the
// acknowledgement's arrival time, or the zero time if none is pending.
func (a *ackDelayer) cancel(token uint64) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	at := a.pending[token].at
	delete(a.pending, token)
	return at
}

// flush forwards the acknowledgements that arrived no later than until.
func (a *ackDelayer) flush(until time.Time) {
	a.mu.Lock()
	var due []delayedAck
	for len(a.queue) > 0 {
		x, ok := a.pending[a.queue[0]]
		if ok && x.at.After(until) {
			break
		}
		if ok {
			due = append(due, x)
			delete(a.pending, a.queue[0])
		}
		a.queue = a.queue[1:]
	}
	a.timer = nil
	if len(a.queue) > 0 {
		wait := a.pending[a.queue[0]].at.Sub(until)
		a.timer = time.AfterFunc(wait, func() { a.flush(time.Now().Add(-ackDelay)) })
	}
	a.mu.Unlock()
	for _, x := range due {
		a.forward(x.task, x.at)
	}
}

// close forwards all pending acknowledgements.
func (a *ackDelayer) close() {
	a.flush(time.Now().Add(time.Hour))
}
