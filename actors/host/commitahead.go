package host

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/events"
)

// An aheadCommitter returns from an append as soon as the facts have their positions. It serves the mode append-ahead,
// in which one process has the log to itself.
type aheadCommitter struct {
	host  *Host
	log   events.Ahead
	queue postCommitQueue
}

func newAheadCommitter(h *Host, log events.Ahead) *aheadCommitter {
	a := &aheadCommitter{host: h, log: log, queue: postCommitQueue{pool: h.pool}}
	a.queue.changed.L = &a.queue.mu
	return a
}

func (*aheadCommitter) accept(e *entityActor, _ *actor.PID, req *request) { e.handle(req, nil) }

func (a *aheadCommitter) commit(e *entityActor, c pendingCommit) (sent bool, err error) {
	a.queue.awaitCapacity()
	ctx, cancel := a.host.appendContext()
	defer cancel()
	at, err := a.log.AppendAhead(ctx, e.stream, e.expect, c.post.synced, c.drafts...)
	if err != nil {
		return true, err
	}
	e.written(c, at)
	a.host.shareFacts(e.addr, at.Pos, c.decision.Facts)
	return true, nil
}

func (a *aheadCommitter) awaitEntity(e *entityActor) error {
	return a.log.StreamSynced(a.host.ctx, e.stream)
}

func (a *aheadCommitter) complete(post *postCommit) { a.queue.add(post) }

// takeShard does not wait for the sync, which would stall the parent's other shards. Every fact that depends on this
// one has a later position, so it cannot become durable earlier.
func (a *aheadCommitter) takeShard(stream string, want events.Expect, drafts []events.Draft) (events.Appended, error) {
	return a.log.AppendAhead(a.host.ctx, stream, want, func(error) {}, drafts...)
}

// An append has its position when it returns, so it cannot be overtaken.
func (*aheadCommitter) afterAppends(f func())              { f() }
func (*aheadCommitter) afterAppendsOf(_ *parent, f func()) { f() }
func (*aheadCommitter) openShard(*shard)                   {}

func (a *aheadCommitter) flush() {
	_ = a.log.Synced(a.host.ctx) // If the sync fails, the caller's reads fail too.
}

func (a *aheadCommitter) close(ctx context.Context) {
	_ = a.log.Synced(ctx) // If the sync fails, the log reports that to every pending post-commit action.
	a.queue.close()
}

// maxPostCommits is the length of the queue at which entities stop appending. The queue can exceed
// it by the appends that the log has not synced yet.
const maxPostCommits = 1 << 16

// A postCommitQueue runs post-commit actions one at a time, in the order in which they become
// ready. The log reports a sync on a goroutine that must not be delayed, so they cannot run there.
type postCommitQueue struct {
	pool *crew.Pool
	full atomic.Bool // the queue has reached maxPostCommits; written under mu

	mu      sync.Mutex // guards the fields below
	changed sync.Cond  // signalled when the goroutine in work takes a batch or stops
	actions []*postCommit
	busy    bool
	closed  bool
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

// add queues an action. It may be called on the goroutine that syncs the log, and so MUST NOT block.
func (q *postCommitQueue) add(c *postCommit) {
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
		q.pool.Go(q.work)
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
