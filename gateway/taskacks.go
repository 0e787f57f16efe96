package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ackPause is how long an acknowledgement waits for the result. One that is overtaken is not recorded: most tasks of a busy
// orchestrator end within milliseconds, and what is known of them is in their results.
const ackDelay = 50 * time.Millisecond

// ackSpare is what a slot has left until it gives up on an acknowledgement that may wait.
const ackDeadlineMargin = time.Second

// heldAck is an acknowledgement that waits.
type delayedAck struct {
	task actors.Task
	at   time.Time
}

// acks are the acknowledgements that wait for their results, each for the same time.
type ackDelayer struct {
	forward func(t actors.Task, at time.Time)

	mu      sync.Mutex // guards what follows
	pending map[uint64]delayedAck
	queue   []uint64 // tokens, the oldest first; some are no longer held
	timer   *time.Timer
}

func newAckDelayer(forward func(actors.Task, time.Time)) *ackDelayer {
	return &ackDelayer{forward: forward, pending: map[uint64]delayedAck{}}
}

// add takes an acknowledgement that came just now.
func (a *ackDelayer) add(t actors.Task) {
	now := time.Now()
	if time.UnixMicro(t.AckDeadlineUs).Sub(now) < ackDelay+ackDeadlineMargin {
		a.forward(t, now)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending[t.Token] = delayedAck{t, now}
	a.queue = append(a.queue, t.Token)
	if a.timer == nil {
		a.timer = time.AfterFunc(ackDelay, func() { a.flush(time.Now().Add(-ackDelay)) })
	}
}

// overtaken takes back an acknowledgement whose result has come. It returns when it came, or zero if it does not wait.
func (a *ackDelayer) cancel(token uint64) time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	at := a.pending[token].at
	delete(a.pending, token)
	return at
}

// pass tells those that came up to a time.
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

// close tells those that still wait.
func (a *ackDelayer) close() {
	a.flush(time.Now().Add(time.Hour))
}

// acknowledge tells a slot since when its worker has the task.
func (g *Gateway) recordTaskAck(t actors.Task, since time.Time) {
	g.sendCommand(actors.SlotAddress(t.Job, t.Slot), &eventv1.Command{
		AtUs: since.UnixMicro(), Kind: &eventv1.Command_AckTask{AckTask: &eventv1.AckTask{Token: t.Token}},
	}, 0)
}
