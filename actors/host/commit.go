package host

import (
	"context"
	"runtime"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
)

// A committer writes the facts of decisions to the log. It is the only part of the host that depends on the mode: on
// whether an append waits for the sync, and on how other writers are kept out. The package comment describes the modes.
//
// The methods that take an entityActor run on that actor's goroutine. The others are safe for concurrent use.
type committer interface {
	// accept has the entity handle a request. It may delay that, to commit the request together with the next one.
	accept(e *entityActor, self *actor.PID, req *request)
	// commit appends a decision at the entity's expected revision, and advances that revision. If it succeeds, c.post
	// has adopted the decision, and learns when the facts are durable. If it fails, sent reports whether the facts may
	// have reached the log.
	commit(e *entityActor, c pendingCommit) (sent bool, err error)
	// awaitEntity returns when all facts on which the entity's state depends are durable.
	awaitEntity(e *entityActor) error
	// complete runs or queues a post-commit action whose facts are durable.
	complete(post *postCommit)

	// takeShard appends the fact that makes this process the owner of a shard. No fence applies to it.
	takeShard(stream string, want events.Expect, drafts []events.Draft) (events.Appended, error)
	// openShard begins an ownership of a shard by a cluster member. The caller holds the mutex of the shard's parent.
	openShard(s *shard)
	// afterAppendsOf calls f when the appends of a parent's entities, which have all stopped, can no longer be
	// overtaken. The caller holds the parent's mutex, and f MUST NOT block.
	afterAppendsOf(p *parent, f func())

	// afterAppends calls f when no append so far can be ordered after a later one. f MUST NOT block.
	afterAppends(f func())
	// flush returns when a reader of the log sees every append so far that will ever be written.
	flush()
	// close waits for the post-commit actions, after all entities have stopped.
	close(ctx context.Context)
}

// A pendingCommit is a decision on its way to the log.
type pendingCommit struct {
	req      *request
	decision actors.Decision
	drafts   []events.Draft // the encoded facts; the memory is reused when commit returns
	post     *postCommit
}

// newCommitter returns the committer that the configuration selects, and the scheduler that suits it.
func newCommitter(h *Host) (committer, scheduler) {
	log, appendsAhead := h.cfg.Log.(events.Ahead)
	chainer, chains := h.cfg.Fence.(events.Chainer)
	actors := scheduler{pool: h.pool, parents: h.cfg.Shards}
	switch {
	case h.clustered() && chains:
		actors.queue = h.pool.Queue(runtime.GOMAXPROCS(0) / 2)
		actors.remoteLog = true
		return newChainCommitter(h, chainer), actors
	case !h.clustered() && h.cfg.Fence == nil && appendsAhead:
		actors.queue = h.pool.Queue(runtime.GOMAXPROCS(0) / 2)
		// A shard normally has its own parent, so that it can move, or wait for the log, independently. Neither
		// happens here, and one parent per CPU keeps the parents' maps and free actors in the CPU cache.
		actors.parents = min(h.cfg.Shards, runtime.GOMAXPROCS(0))
		return newAheadCommitter(h, log), actors
	}
	return &syncCommitter{host: h}, actors
}

// appendContext returns the context for one append of an entity.
func (h *Host) appendContext() (context.Context, context.CancelFunc) {
	if h.cfg.AppendTimeout > 0 {
		return context.WithTimeout(h.ctx, h.cfg.AppendTimeout)
	}
	return h.ctx, func() {}
}

// written records that the log has accepted the facts of a decision.
func (e *entityActor) written(c pendingCommit, at events.Appended) {
	e.expect = events.At(at.Rev)
	e.parent.host.advanceHead(at.Pos)
	c.post.adopt(c.req, c.decision, e.task)
}

// shareFacts passes facts to Config.Written, which saves the log's readers from decoding them. last is the position of
// the last one.
func (h *Host) shareFacts(entity actors.Address, last events.Position, facts []events.Fact) {
	if h.cfg.Written == nil || catalog.Entity(entity.Room).LargeFacts {
		return
	}
	for i, f := range facts {
		h.cfg.Written(last-events.Position(len(facts)-1-i), f)
	}
}

// advanceHead raises head to the position of an append.
func (h *Host) advanceHead(at events.Position) {
	for {
		old := h.head.Load()
		if uint64(at) <= old || h.head.CompareAndSwap(old, uint64(at)) {
			return
		}
	}
}

// AwaitAppends returns when no fact that the host has passed to the log can be ordered after one
// that it passes later.
func (h *Host) AwaitAppends(ctx context.Context) error {
	done := make(chan struct{})
	h.commits.afterAppends(func() { close(done) })
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
