package host

import (
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
)

// A postCommit holds the work that must wait until the facts of a decision are durable: notifying
// the observers, replying to the caller and starting the external effects. The entity and its
// internal effects do not wait for it; the package comment explains why that is safe.
type postCommit struct {
	host     *Host
	entity   actors.Address
	onReply  func(reply any, err error) // nil if no caller waits, or if the reply has been sent
	request  *request                   // set if the facts are appended to a chain
	result   any
	facts    []events.Fact
	job      *jobContext
	effects  []actors.Effect
	err      error         // the result of the sync
	arrivals atomic.Uint32 // counts to 2: once when the entity has finished, and once when the log has synced
}

// adopt stores a decision whose facts have been appended, and moves the request's reply callback to
// c.
func (c *postCommit) adopt(req *request, d actors.Decision, job *jobContext) {
	c.facts, c.result, c.job = d.Facts, d.Reply, job
	c.onReply, req.onReply = req.onReply, nil
}

// synced is the log's callback. It records the outcome of the sync.
func (c *postCommit) synced(err error) {
	c.err = err
	c.arrive()
}

// arrive is called once by the entity's actor, and once by the log after the sync. The second call
// runs or queues c.
func (c *postCommit) arrive() {
	if c.arrivals.Add(1) == 2 {
		c.host.postCommits.add(c)
	}
}

func (c *postCommit) reply(reply any, err error) {
	if onReply := c.onReply; onReply != nil {
		c.onReply = nil
		onReply(reply, err)
	}
}

func (c *postCommit) run() {
	if c.err != nil && c.request != nil {
		c.contain(c.retry)
		return
	}
	if c.err != nil {
		c.contain(func() { c.reply(nil, c.err) })
		return
	}
	c.contain(func() { c.host.notify(c.entity, c.facts) })
	c.contain(func() { c.reply(c.result, nil) })
	c.contain(func() { c.host.runExternalEffects(c.effects, c.job) })
}

// contain runs one step and logs a panic in it. Observers and reply callbacks come from other
// packages. Their panics must not prevent the entity's external effects, which would be repeated
// only when the entity is next loaded.
func (c *postCommit) contain(step func()) {
	defer func() {
		if r := recover(); r != nil {
			c.host.counters.panics.Add(1)
			c.host.cfg.Logger.Error("post-commit action panicked", "stream", c.entity.Stream(), "reason", r, "stack", string(debug.Stack()))
		}
	}()
	step()
}

// maxPostCommits is the length of the queue at which entities stop appending. The queue can exceed
// it by the appends that the log has not synced yet.
const maxPostCommits = 1 << 16

// A postCommitQueue runs post-commit actions one at a time, in the order in which they become
// ready. It is used only in append-ahead mode, in which the log reports a sync on a goroutine that
// must not be delayed (see the package comment).
type postCommitQueue struct {
	host *Host
	full atomic.Bool // the queue has reached maxPostCommits; written under mu

	mu      sync.Mutex // guards the fields below
	changed sync.Cond  // signalled when the goroutine in work takes a batch or stops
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

// add runs or queues an action whose facts are durable. In append-ahead mode it may be called on
// the goroutine that syncs the log, and so MUST NOT block. In the other modes it is called on the
// goroutine of the entity or of the chains' writer, and runs the action there.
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

// close waits until the queue is empty. Actions that are added later run on the goroutine that adds
// them.
func (q *postCommitQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	for q.busy {
		q.changed.Wait()
	}
}
