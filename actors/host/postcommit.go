package host

import (
	"runtime/debug"
	"sync/atomic"
	"time"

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
	refusal  error // see confirm
	facts    []events.Fact
	task     *taskContext
	effects  []actors.Effect
	err      error         // the result of the sync
	arrivals atomic.Uint32 // counts to 2: once when the entity has finished, and once when the log has synced
}

// adopt stores a decision whose facts have been appended, and moves the request's reply callback to
// c.
func (c *postCommit) adopt(req *request, d actors.Decision, task *taskContext) {
	c.facts = d.Facts
	c.result = d.Reply
	c.task = task
	c.onReply, req.onReply = req.onReply, nil
}

// confirm replaces the reply with a refusal if the facts may have lost their content. Their effects run in any case.
func (c *postCommit) confirm(e *entityActor, lease time.Time) {
	if e.parent.host.leasedGate == nil || c.onReply == nil {
		return
	}
	c.refusal = e.confirmContent(lease, c.facts)
	if c.refusal != nil {
		c.result = nil
	}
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
		c.host.commits.complete(c)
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
	c.contain(func() {
		c.host.checks.Ringers.Committed(c.entity, c.facts)
		c.host.observers.notify(c.entity, c.facts)
	})
	c.contain(func() { c.reply(c.result, c.refusal) })
	c.contain(func() { c.host.runExternalEffects(c.effects, c.task) })
}

// contain runs one step and logs a panic in it. Observers and reply callbacks come from other
// packages. Their panics must not prevent the entity's external effects, which would be repeated
// only when the entity is next loaded.
func (c *postCommit) contain(step func()) {
	defer func() {
		if r := recover(); r != nil {
			c.host.counters.panics.Add(1)
			c.host.cfg.Logger.Error("post-commit action panicked",
				"stream", c.entity.Stream(), "reason", r, "stack", string(debug.Stack()))
		}
	}()
	step()
}
