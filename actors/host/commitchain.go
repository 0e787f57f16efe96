package host

import (
	"errors"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/internal/ahead"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A chainCommitter lets jobs and slots continue before a remote log has confirmed their appends. It serves the mode
// pipelined. The appends that cannot join their shard's chain are made as in a fenced cluster.
type chainCommitter struct {
	syncCommitter
	writer *ahead.Writer
}

func newChainCommitter(h *Host, log events.Chainer) *chainCommitter {
	m := &chainCommitter{syncCommitter: syncCommitter{host: h}, writer: ahead.NewWriter(log)}
	h.wg.Go(func() { m.writer.Run(h.ctx, m.awaitLog) })
	return m
}

// awaitLog waits for the end of an outage on behalf of the writer, and reports whether it should try again.
func (m *chainCommitter) awaitLog(err error, try int) bool {
	m.host.health.beginOutage(err)
	if m.host.health.awaitLog(try) {
		return true
	}
	m.host.stop() // The host is closing, and the appends in flight cannot be finished.
	return false
}

// accept holds no request back, because the writer already sends many appends in one call.
func (*chainCommitter) accept(e *entityActor, _ *actor.PID, req *request) { e.handle(req, nil) }

func (m *chainCommitter) commit(e *entityActor, c pendingCommit) (sent bool, err error) {
	sent, err = m.queueOrAppend(e, c)
	if _, submitted := c.decision.Facts[0].(*eventv1.JobSubmitted); submitted && err == nil {
		e.parent.noteSubmitted(e.entry)
	}
	return sent, err
}

func (m *chainCommitter) queueOrAppend(e *entityActor, c pendingCommit) (sent bool, err error) {
	if mayRunAhead(e, c.req) {
		if err := m.queue(e, c); !errors.Is(err, ahead.ErrNoSpace) {
			return err == nil, err
		}
	}
	// The decision may depend on facts that are still in the chain, so a synchronous append must not overtake them.
	if err := m.awaitEntity(e); err != nil {
		return false, err
	}
	last, err := m.appendAndAdopt(e, c)
	if err == nil {
		m.host.shareFacts(e.addr, last, c.decision.Facts)
	}
	return true, err
}

func (m *chainCommitter) openShard(s *shard) {
	s.chain = m.writer.NewChain(s.stillOwner(), func() { m.host.member.fenced(s) })
}

func (*chainCommitter) afterAppendsOf(p *parent, f func()) {
	if p.chain == nil { // The shard was never owned.
		f()
		return
	}
	p.chain.Then(func(error) { f() })
}

func (m *chainCommitter) afterAppends(f func()) { m.writer.Then(f) }

func (m *chainCommitter) flush() {
	finished := make(chan struct{})
	m.writer.Then(func() { close(finished) })
	<-finished
}

// inChain reports whether an entity is of a type that appends to chains. Other entities get few commands, in batches.
func inChain(a actors.Address) bool {
	return a.Room == actors.JobType || a.Room == actors.AssignmentType
}

// mayRunAhead reports whether the entity may continue before the facts of its decision are durable. If the append
// fails, the whole shard must be reloaded, so a guess that the stream is empty is left to a synchronous append.
func mayRunAhead(e *entityActor, req *request) bool {
	if !inChain(e.addr) {
		return false
	}
	if e.expect == events.Absent && !e.parent.noteCreation(e) && req.load == assumeEmpty {
		return false
	}
	// The accounts of allowances change as soon as a job has decided, and could not be changed back.
	s, ok := e.entity.Look().(*job.State)
	return !ok || s.Policy.GetMaxWrongPerMillion() == 0
}

// noteCreation records that an entity is about to create its stream. It reports whether the entity is a slot whose
// stream is certain not to exist: its job has been in memory since it was submitted, and the slot has not tried to
// append before.
func (p *parent) noteCreation(e *entityActor) (certain bool) {
	if e.addr.Room == actors.JobType {
		return false
	}
	id, slot, err := actors.ParseSlotID(e.addr.ID)
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.children[actors.JobAddress(id)]
	if err != nil || j == nil || slot >= 64 {
		return false
	}
	certain = j.emptySlots&(1<<slot) != 0
	j.emptySlots &^= 1 << slot
	return certain
}

// noteSubmitted records that the job of an entry has just been created, and so has no slots in the log.
func (p *parent) noteSubmitted(e *entry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.emptySlots = 1<<64 - 1
}

// queue adds the facts of a decision to the shard's chain, after which c.post is responsible for the request.
func (m *chainCommitter) queue(e *entityActor, c pendingCommit) error {
	if m.host.health.inOutage() {
		return errOutage
	}
	// The writer may report the outcome before Append returns, so the action must be complete before the call.
	c.post.adopt(c.req, c.decision, e.task)
	c.post.request = c.req
	batch := events.Batch{Stream: e.stream, Want: e.expect, Events: cloneDrafts(c.drafts)}
	ticket, err := e.parent.chain.Append(batch, c.post)
	if err != nil {
		c.req.onReply = c.post.onReply
		c.post.onReply = nil
		c.post.request = nil
		return err
	}
	next := uint64(0)
	if rev, exists := e.expect.Rev(); exists {
		next = rev + 1
	}
	e.expect = events.At(next + uint64(len(c.drafts)) - 1)
	e.ticket = ticket
	return nil
}

// awaitEntity returns when the appends that the entity's shard has made ahead are durable. Its state and its current
// request may both derive from them. It fails with ErrFenced if they were not written.
func (m *chainCommitter) awaitEntity(e *entityActor) error {
	if !inChain(e.addr) {
		return nil
	}
	if m.host.health.inOutage() { // The chain reports an outage only to those who already wait.
		return errOutage
	}
	e.mayBlock()
	return e.parent.chain.Wait()
}

// Delayed implements ahead.Owner. A caller that can retry does not wait for the end of an outage.
func (c *postCommit) Delayed(err error) {
	if c.request.kind.failsFast() {
		c.contain(func() { c.reply(nil, err) })
	}
}

// Finished implements ahead.Owner.
func (c *postCommit) Finished(at events.Appended, err error) {
	if err == nil {
		c.host.advanceHead(at.Pos)
		c.host.shareFacts(c.entity, at.Pos, c.facts)
	}
	c.synced(err)
}

// retry handles a request whose facts were not written because its chain is broken. The shard has been released, so the
// request goes to the next owner, which may be this process again.
func (c *postCommit) retry() {
	again := c.request.retried()
	again.onReply, c.onReply = c.onReply, nil
	switch {
	case !errors.Is(c.err, ahead.ErrBroken) && !isConflict(c.err):
		if !errors.Is(c.err, ErrStopped) {
			c.host.cfg.Logger.Error("the log refused an append", "stream", c.entity.Stream(), "error", c.err)
		}
		again.reply(nil, c.err)
	case again.kind.failsFast() && again.onReply == nil: // The caller was told of an outage, and may have retried.
	default:
		again.shard.redirect(again)
	}
}

// retried returns a copy of the request, without its callback, for another try on an entity that may already have
// facts.
func (req *request) retried() *request {
	return &request{
		to:    req.to,
		id:    req.id,
		cmd:   req.cmd,
		kind:  req.kind,
		load:  checkDuplicate,
		task:  req.task,
		shard: req.shard,
		cause: req.cause,
	}
}

// redirectAfterCause redirects a request that is the effect of an append in a chain, if that append is written.
// Otherwise the request must not be applied anywhere.
func (s *shard) redirectAfterCause(req *request) {
	req.cause.Then(func(err error) {
		if err != nil {
			req.reply(nil, ErrFenced)
			return
		}
		req.cause = nil
		s.redirect(req)
	})
}

// routeEffect routes a command that follows from the entity's latest decision. If that decision is in a chain, it may
// yet be lost. Only a later append of the same chain would be lost with it, so any other receiver has to wait.
func (e *entityActor) routeEffect(req *request) {
	h := e.parent.host
	if e.ticket == nil || inChain(req.to) && h.shardOf(req.to).parent == e.parent {
		req.cause = e.ticket
		h.route(req)
		return
	}
	e.ticket.Then(func(err error) {
		if err != nil {
			req.reply(nil, ErrFenced)
			return
		}
		h.route(req)
	})
}
