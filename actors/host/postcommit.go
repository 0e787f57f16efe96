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
type postCommit struct {
	host     *Host
	entity   actors.Address
	onReply  func(reply any, err error) // nil: nobody waits, or the answer has been given
	result   any
	facts    []events.Fact
	job      *jobContext
	effects  []actors.Effect
	err      error         // of the log
	arrivals atomic.Uint32 // of two who have to be through with it: the entity and the log
}

// adopt takes over the reply to a request whose facts have been appended.
func (c *postCommit) adopt(req *request, d actors.Decision, job *jobContext) {
	c.facts, c.result, c.job = d.Facts, d.Reply, job
	c.onReply, req.onReply = req.onReply, nil
}

// synced is the log's callback. It records the outcome of the sync.
func (c *postCommit) synced(err error) {
	c.err = err
	c.arrive()
}

// arrive is called once by the entity and once by the log. The second call releases the action.
func (c *postCommit) arrive() {
	if c.arrivals.Add(1) == 2 {
		c.host.postCommits.add(c)
	}
}

func (c *postCommit) reply(reply any, err error) {
	if sender := c.onReply; sender != nil {
		c.onReply = nil
		sender(reply, err)
	}
}

func (c *postCommit) run() {
	defer func() {
		if r := recover(); r != nil {
			c.host.counters.panics.Add(1)
			c.host.cfg.Logger.Error("ending failed", "stream", c.entity.Stream(), "reason", r, "stack", string(debug.Stack()))
			c.reply(nil, fmt.Errorf("%w: %v", errFailed, r))
		}
	}()
	if c.err != nil {
		c.reply(nil, c.err)
		return
	}
	c.host.notify(c.entity, c.facts)
	c.reply(c.result, nil)
	c.host.runExternalEffects(c.effects, c.job)
}

// maxEndings is the length of the queue at which entities stop appending. The queue can exceed it by the appends that the
// log has not synced yet.
const maxPostCommits = 1 << 16

// endings are carried out one after the other, in the order in which they became durable.
type postCommitQueue struct {
	host *Host
	full atomic.Bool // the queue has reached maxEndings; written under mu

	mu      sync.Mutex // guards what follows
	changed sync.Cond  // of mu: the line is shorter, or nobody is at work any more
	actions []*postCommit
	busy    bool
	closed  bool
}

func (q *postCommitQueue) init(h *Host) {
	q.host, q.changed.L = h, &q.mu
}

// awaitCapacity blocks while the queue is full. Entities call it before they append.
func (q *postCommitQueue) awaitCapacity() {
	if !q.full.Load() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.full.Load() {
		q.changed.Wait()
	}
}

// add queues an ending. It runs on the log's committer, and so MUST NOT block.
func (q *postCommitQueue) add(c *postCommit) {
	if q.host.mode.waitsForSync() {
		c.run()
		return
	}
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		c.run()
		return
	}
	q.actions = append(q.actions, c)
	if len(q.actions) == maxPostCommits {
		q.full.Store(true)
	}
	idle := !q.busy
	q.busy = true
	q.mu.Unlock()
	if idle {
		q.host.pool.Go(q.work)
	}
}

func (q *postCommitQueue) work() {
	var spare []*postCommit
	for {
		q.mu.Lock()
		batch := q.actions
		q.actions = spare[:0]
		q.busy = len(batch) > 0
		q.full.Store(false)
		q.changed.Broadcast()
		q.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		for i, c := range batch {
			batch[i] = nil
			c.run()
		}
		spare = batch
	}
}

// close returns when all endings have been carried out. One that comes later runs where it comes from.
func (q *postCommitQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	for q.busy {
		q.changed.Wait()
	}
}
