package host

import (
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

// ending is what has to wait until an order's facts are durable: observers and the sender hear of them, and what goes out of
// the process begins. The entity itself goes on before, and so does what only leads to more appends: they become durable
// later than these facts, or not at all.
type ending struct {
	host    *Host
	of      actors.Address
	sender  func(reply any, err error) // nil: nobody waits, or the answer has been given
	reply   any
	facts   []events.Fact
	job     *jobContext
	effects []actors.Effect
	err     error         // of the log
	ready   atomic.Uint32 // of two who have to be through with it: the entity and the log
}

func (x *ending) synced(err error) {
	x.err = err
	x.done()
}

func (x *ending) done() {
	if x.ready.Add(1) == 2 {
		x.host.endings.add(x)
	}
}

func (x *ending) answer(reply any, err error) {
	if sender := x.sender; sender != nil {
		x.sender = nil
		sender(reply, err)
	}
}

func (x *ending) run() {
	defer func() {
		if r := recover(); r != nil {
			x.host.counters.panics.Add(1)
			x.host.cfg.Logger.Error("ending failed", "stream", x.of.Stream(), "reason", r, "stack", string(debug.Stack()))
			x.answer(nil, fmt.Errorf("%w: %v", errFailed, r))
		}
	}()
	if x.err != nil {
		x.answer(nil, x.err)
		return
	}
	x.host.notify(x.of, x.facts)
	x.answer(x.reply, nil)
	for _, effect := range x.effects {
		x.host.sendOut(effect, x.job)
	}
}

// maxEndings is the length of the queue at which entities stop appending. The queue can exceed it by the appends that the
// log has not synced yet.
const maxEndings = 1 << 16

// endings are carried out one after the other, in the order in which they became durable.
type endings struct {
	host *Host
	full atomic.Bool // the queue has reached maxEndings; written under mu

	mu     sync.Mutex // guards what follows
	moved  sync.Cond  // of mu: the line is shorter, or nobody is at work any more
	line   []*ending
	busy   bool
	closed bool
}

// awaitCapacity blocks while the queue is full. Entities call it before they append.
func (q *endings) awaitCapacity() {
	if !q.full.Load() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.full.Load() {
		q.moved.Wait()
	}
}

// add queues an ending. It runs on the log's committer, and so MUST NOT block.
func (q *endings) add(x *ending) {
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		x.run()
		return
	}
	q.line = append(q.line, x)
	if len(q.line) == maxEndings {
		q.full.Store(true)
	}
	idle := !q.busy
	q.busy = true
	q.mu.Unlock()
	if idle {
		q.host.crew.Go(q.work)
	}
}

func (q *endings) work() {
	var spare []*ending
	for {
		q.mu.Lock()
		line := q.line
		q.line = spare[:0]
		q.busy = len(line) > 0
		q.full.Store(false)
		q.moved.Broadcast()
		q.mu.Unlock()
		if len(line) == 0 {
			return
		}
		for i, x := range line {
			line[i] = nil
			x.run()
		}
		spare = line
	}
}

// close returns when all endings have been carried out. One that comes later runs where it comes from.
func (q *endings) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	for q.busy {
		q.moved.Wait()
	}
}
