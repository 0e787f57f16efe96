package host

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/internal/ahead"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// A parent routes requests to the entities of one or more shards, supervises their actors and keeps
// their deadlines. Senders need not know whether an entity is in memory. The parent's own actor
// spawns the entities' actors, takes shards and receives the requests that other members forward.
// Local requests are routed on the sender's goroutine under mu, which saves a pass through the
// parent's mailbox.
type parent struct {
	host       *Host
	pid        *actor.PID
	firstShard int          // the index of its first shard, which in a cluster is its only one
	maxFree    int          // the limit on len(free)
	entities   *actor.Props // shared by all entity actors
	spawned    int          // the number of actors spawned; owned by the parent's actor

	mu        sync.Mutex
	children  map[actors.Address]*entry
	byPID     map[string]*entry // includes the free entries
	free      []*entry          // actors without an entity, ready for reuse
	deadlines deadlines
	closed    bool
	owned     bool          // this process owns the parent's shards; always true outside a cluster
	draining  bool          // closed is set and children is empty
	drained   chan struct{} // closed when draining is set and the chain has no append in flight
	// chain holds the appends that the current ownership of the shard makes ahead. It is set only by a chainCommitter, and
	// only while no entity is in memory, so entities may read it without mu.
	chain *ahead.Chain
}

// An entry is the parent's record of an actor and its current entity. The parent's mu guards all
// fields.
type entry struct {
	addr      actors.Address // zero if the actor is free
	pid       *actor.PID     // nil until the parent's actor has spawned it
	pending   int            // the requests in the mailbox or being handled
	stopping  bool           // the actor has been sent a poison pill; requests wait in buf until it has stopped
	buf       []*request     // requests that wait for an actor; they count towards Config.EntityMailbox
	idleSince time.Time      // when evictIdle first saw the entity after its latest request; zero if it has not yet
	working   bool           // the entity is a worker whose latest request counted its results
	// emptySlots is used for a job by a chainCommitter. Bit n is set if slot n is known to have no stream.
	emptySlots uint64
}

type spawn struct{ addr actors.Address }

// freePerShard is the most free actors that are kept for each shard.
const freePerShard = 64

func newParent(h *Host, first, shards int) *parent {
	p := &parent{
		host: h, firstShard: first, maxFree: shards * freePerShard, drained: make(chan struct{}),
		owned: !h.clustered(), children: map[actors.Address]*entry{}, byPID: map[string]*entry{},
	}
	p.deadlines.init(h)
	p.entities = actor.PropsFromProducer(func() actor.Actor {
		return &entityActor{parent: p}
	}, withMailbox(h.scheduler.run))
	props := actor.PropsFromProducer(
		func() actor.Actor { return (*parentActor)(p) },
		withMailbox(h.scheduler.runAlone),
		actor.WithSupervisor(delayedRestart{
			parent: p,
			min:    50 * time.Millisecond,
			max:    5 * time.Second,
			window: time.Minute,
		}),
	)
	pid, err := h.system.Root.SpawnNamed(props, shardName(first))
	if err != nil {
		panic(fmt.Errorf("spawn shard: %w", err)) // Another host is using this actor system.
	}
	p.pid = pid
	return p
}

// parentActor gives a parent the Receive method of an actor.
type parentActor parent

func (a *parentActor) Receive(ctx actor.Context) {
	p := (*parent)(a)
	switch m := ctx.Message().(type) {
	case *spawn:
		p.spawn(ctx, m.addr)
	case *claim:
		_ = m.shard.claim() // After a failure, the next spawn tries again and reports the error.
		m.done <- struct{}{}
	case *actor.Terminated:
		p.childStopped(ctx, m.Who)
	case *clusterv1.Order:
		p.host.member.receiveRequest(p.host.shards[p.firstShard], ctx.Sender(), m)
	}
}

// route passes a request to its entity, which is loaded on demand. A full mailbox refuses only
// requests whose callers wait and can retry. All other requests are effects, timers or messages
// about a task, and their number is bounded by the open slots.
func (s *shard) route(req *request) {
	p := s.parent
	req.shard = s
	p.mu.Lock()
	if p.closed || !p.owned {
		p.mu.Unlock()
		s.redirect(req)
		return
	}
	e := p.children[req.to]
	if e == nil {
		e = p.addEntry(s, req.to)
	}
	switch {
	case req.kind.failsFast() && e.pending+len(e.buf) >= p.host.cfg.EntityMailbox:
		p.mu.Unlock()
		req.reply(nil, ErrBusy)
		return
	case e.pid == nil || e.stopping:
		e.buf = append(e.buf, req)
	default:
		p.send(e, req)
	}
	p.mu.Unlock()
}

// addEntry creates the entry for an entity that is not in memory. It reuses a free actor, or has a
// new one spawned. The caller holds mu.
func (p *parent) addEntry(s *shard, addr actors.Address) *entry {
	// A free actor may be reused only if this process has recorded its ownership of the shard.
	// Otherwise parent.spawn must run, which records it.
	if last := len(p.free) - 1; last >= 0 && s.takenAt.Load() > 0 {
		e := p.free[last]
		p.free = p.free[:last]
		return p.register(e, addr)
	}
	p.host.system.Root.Send(p.pid, &spawn{addr})
	return p.register(new(entry), addr)
}

func (p *parent) register(e *entry, addr actors.Address) *entry {
	e.addr = addr
	e.emptySlots = 0
	p.children[addr] = e
	return e
}

// send puts a request in an actor's mailbox. The caller holds mu, which ensures that no request is
// queued behind a poison pill, or after the actor was freed.
func (p *parent) send(e *entry, req *request) {
	e.pending++
	e.idleSince = time.Time{}
	e.working = req.cmd.GetRecordWork() != nil
	req.entry = e
	p.host.system.Root.Send(e.pid, req)
}

// spawn takes the entity's shard if necessary, starts an actor for the entity and sends it the
// buffered requests. It runs on the parent's actor.
func (p *parent) spawn(ctx actor.Context, addr actors.Address) {
	s := p.host.shardOf(addr)
	if err := s.claim(); err != nil {
		if unavailable(err) {
			p.host.health.beginOutage(err)
		}
		p.retrySpawn(s, addr, fmt.Errorf("take shard %d: %w", s.index, err))
		return
	}
	p.mu.Lock()
	e := p.children[addr]
	p.mu.Unlock()
	p.spawned++
	pid, err := ctx.SpawnNamed(p.entities, strconv.Itoa(p.spawned))
	if err != nil {
		panic(fmt.Errorf("spawn for %s: %w", addr.Stream(), err))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	e.pid, p.byPID[pid.Id] = pid, e
	for _, req := range e.buf {
		p.send(e, req)
	}
	e.buf = nil
	if p.closed {
		p.stopChild(e)
	}
}

// retryTake is the wait before another try to take a shard. The usual cause of a failure is a
// temporary outage of the log.
const retryTake = 250 * time.Millisecond

// retrySpawn schedules another spawn for an entity whose shard could not be taken. Requests from
// external callers get the error; the others keep waiting.
func (p *parent) retrySpawn(s *shard, addr actors.Address, cause error) {
	if !unavailable(cause) { // Outages are logged once, by the probe.
		p.host.cfg.Logger.Error("cannot take shard", "shard", s.index, "error", cause)
	}
	p.mu.Lock()
	e := p.children[addr]
	var rejected []*request
	kept := e.buf[:0:0]
	for _, req := range e.buf {
		if req.kind.failsFast() || p.closed {
			rejected = append(rejected, req)
		} else {
			kept = append(kept, req)
		}
	}
	e.buf = kept
	if len(kept) == 0 {
		delete(p.children, addr)
		p.checkDrained()
	}
	p.mu.Unlock()
	for _, req := range rejected {
		if p.isClosed() {
			s.redirect(req)
			continue
		}
		req.reply(nil, cause)
	}
	if len(kept) > 0 {
		time.AfterFunc(retryTake, func() { p.host.system.Root.Send(p.pid, &spawn{addr}) })
	}
}

// handled is called after each request that an actor has handled. If done is set and no request is
// pending, the entity leaves memory and its actor is freed for reuse. Reuse is worthwhile because
// most entities live for only a few milliseconds. A freed actor MUST discard its entity before it
// handles another message, because that state will become stale.
func (p *parent) handled(e *entry, done bool) (freed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.pending--
	if !done || e.pending > 0 || e.stopping || p.closed {
		return false
	}
	if len(p.free) >= p.maxFree {
		p.stopChild(e)
		return false
	}
	delete(p.children, e.addr)
	e.addr, p.free = actors.Address{}, append(p.free, e)
	return true
}

// entityOf returns the address of an actor's current entity, if it has one.
func (p *parent) entityOf(pid *actor.PID) (actors.Address, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.byPID[pid.Id]
	if e == nil {
		return actors.Address{}, false
	}
	return e.addr, e.addr != actors.Address{}
}

// stopChild sends a poison pill to an entity's actor. The caller holds mu.
func (p *parent) stopChild(e *entry) {
	e.stopping = true
	p.host.system.Root.Poison(e.pid)
}

// childStopped removes the entry of an actor that has stopped. If requests have arrived meanwhile,
// it spawns a new actor for them.
func (p *parent) childStopped(ctx actor.Context, pid *actor.PID) {
	p.mu.Lock()
	e := p.byPID[pid.Id]
	if e == nil {
		p.mu.Unlock()
		return
	}
	delete(p.byPID, pid.Id)
	delete(p.children, e.addr)
	left := e.buf
	e.buf = nil
	again := len(left) > 0 && !p.closed
	if again {
		p.register(&entry{buf: left}, e.addr)
	}
	p.checkDrained()
	p.mu.Unlock()
	if again {
		p.spawn(ctx, e.addr)
		return
	}
	for _, req := range left {
		req.shard.redirect(req)
	}
}

// idleLimit returns how long an entity stays in memory without requests.
//
// A worker's stream grows with its results, so loading it for each result would take time that is
// quadratic in their number. A worker that returns results therefore stays for longer than a task
// takes. Other workers, of which there may be thousands, are evicted early. A worker that
// disconnects leaves memory at once, like any finished entity.
func (c *Config) idleLimit(e *entry) time.Duration {
	switch {
	case e.working:
		return c.WorkingIdleAfter
	case e.addr.Room == actors.WorkerType:
		return c.workerIdleAfter()
	}
	return c.IdleAfter
}

func (c *Config) workerIdleAfter() time.Duration { return min(3*c.CountEvery, c.IdleAfter) }

// evictIdle stops the entities that have had no request for their idle limit.
func (p *parent) evictIdle(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.children {
		switch {
		case e.pid == nil || e.stopping:
		case e.idleSince.IsZero():
			e.idleSince = now
		case now.Sub(e.idleSince) >= p.host.cfg.idleLimit(e):
			p.stopChild(e)
		}
	}
}

// evict stops an entity unless it has requests pending.
func (p *parent) evict(addr actors.Address) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.children[addr]; e != nil && e.pid != nil && !e.stopping && e.pending == 0 && !p.closed {
		p.stopChild(e)
	}
}

// close stops all actors after their queued requests, and refuses new requests.
func (p *parent) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.closed = true
	p.deadlines.stop()
	// Register the free actors as children, so that the drained channel is closed only after they
	// have stopped too.
	for _, e := range p.free {
		p.register(e, actors.Address{ID: e.pid.Id})
	}
	p.free = nil
	for _, e := range p.children {
		if e.pid != nil && !e.stopping {
			p.stopChild(e)
		}
	}
	p.checkDrained()
}

func (p *parent) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.closed
}

func (p *parent) checkDrained() {
	if !p.closed || len(p.children) > 0 || p.draining {
		return
	}
	p.draining = true
	drained := p.drained
	p.host.commits.afterAppendsOf(p, func() { close(drained) })
}

// wait returns when the last entity has stopped, and then stops the parent's actor.
func (p *parent) wait(ctx context.Context) error {
	defer p.host.system.Root.Stop(p.pid)
	select {
	case <-p.drained:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("shard %d: %w", p.firstShard, context.Cause(ctx))
	}
}

// size returns the number of entities in memory and the number of armed deadlines.
func (p *parent) size() (entities, armed int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.children), p.deadlines.len()
}

// runIdleEviction periodically evicts the idle entities of all parents, until the host is closed.
func (h *Host) runIdleEviction() {
	t := time.NewTicker(max(h.cfg.workerIdleAfter()/4, time.Millisecond))
	defer t.Stop()
	for {
		select {
		case now := <-t.C:
			for _, p := range h.parents {
				p.evictIdle(now)
			}
		case <-h.ctx.Done():
			return
		}
	}
}
