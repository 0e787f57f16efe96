package host

import (
	"errors"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/internal/ahead"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file holds the parts of the host that are specific to modePipelined. The package comment explains that mode.

// TellNew is Tell for the submission of a job whose ID the caller has just drawn at random. A cluster member then need not
// wait for the log to confirm that the job is new. If it is not, the outcome is the same as with Tell, but the job's shard
// pauses for a second.
func (h *Host) TellNew(to actors.Address, cmd *eventv1.Command, done func(reply any, err error)) {
	h.route(&request{to: to, id: randomCommandID(), cmd: cmd, kind: kindExternal, load: knownEmpty, onReply: done})
}

// runWriter sends the appends of all chains to the log, until the host is closed.
func (h *Host) runWriter() {
	h.writer.Run(h.ctx, func(err error, try int) bool {
		h.health.beginOutage(err)
		if h.health.awaitLog(try) {
			return true
		}
		h.stop() // The host is closing, and the appends in flight cannot be finished.
		return false
	})
}

// afterAppends calls f when all appends that were made ahead so far have an outcome. f MUST NOT block.
func (h *Host) afterAppends(f func()) {
	if h.mode == modePipelined {
		h.writer.Then(f)
		return
	}
	f()
}

// chained reports whether the entity's facts may be in its shard's chain.
func (e *entityActor) chained() bool { return e.parent.host.mode == modePipelined && inChain(e.addr) }

// inChain reports whether an entity is of a type that appends to chains. Other entities get few commands, in batches.
func inChain(a actors.Address) bool {
	return a.Room == actors.JobType || a.Room == actors.AssignmentType
}

// mayRunAhead reports whether the entity may continue before the facts of its decision are durable. If the append fails,
// the whole shard must be reloaded, so a guess that the stream is empty is left to a synchronous append.
func (e *entityActor) mayRunAhead(req *request) bool {
	if !e.chained() {
		return false
	}
	if e.expect == events.Absent && !e.parent.noteCreation(e) && req.load == assumeEmpty {
		return false
	}
	// The accounts of allowances change as soon as a job has decided, and could not be changed back.
	s, ok := e.entity.Look().(*job.State)
	return !ok || s.Policy.GetMaxWrongPerMillion() == 0
}

// noteCreation records that an entity is about to create its stream. It reports whether the entity is a slot whose stream
// is certain not to exist: its job has been in memory since it was submitted, and the slot has not tried to append before.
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

// appendToChain queues the facts of a decision, after which commit is responsible for the request.
func (e *entityActor) appendToChain(req *request, d actors.Decision, drafts []events.Draft, commit *postCommit) error {
	if e.parent.host.health.inOutage() {
		return errOutage
	}
	commit.adopt(req, d, e.job)
	commit.request = req
	ticket, err := e.parent.chain.Append(events.Batch{Stream: e.stream, Want: e.expect, Events: cloneDrafts(drafts)}, commit)
	if err != nil {
		req.onReply, commit.onReply, commit.request = commit.onReply, nil, nil
		return err
	}
	next := uint64(0)
	if rev, exists := e.expect.Rev(); exists {
		next = rev + 1
	}
	e.expect, e.ticket = events.At(next+uint64(len(drafts))-1), ticket
	return nil
}

// awaitChain returns when the appends that the entity's shard has made ahead are durable. Its state and its current request
// may both derive from them. It fails with ErrFenced if they were not written.
func (e *entityActor) awaitChain() error {
	if e.parent.host.health.inOutage() { // The chain reports an outage only to those who already wait.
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
		c.host.appended(c.entity, at.Pos, c.facts)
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

// retried returns a copy of the request, without its callback, for another try on an entity that may already have facts.
func (req *request) retried() *request {
	return &request{to: req.to, id: req.id, cmd: req.cmd, kind: req.kind, load: checkDuplicate, job: req.job, shard: req.shard, cause: req.cause}
}

// redirectAfterCause redirects a request that is the effect of an append in a chain, if that append is written. Otherwise
// the request must not be applied anywhere.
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
