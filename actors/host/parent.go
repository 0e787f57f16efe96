package host

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// parent is router, supervisor and timer of the entities of its shards. Everybody addresses the parent; whether an entity is
// in memory is its business. Its actor spawns and buries entities; routing itself is done under mu by whoever
// sends, which saves a mailbox on the way.
type parent struct {
	host       *Host
	pid        *actor.PID
	firstShard int          // of its shards; in a cluster the only one
	maxFree    int          // bounds free
	entities   *actor.Props // of every entity: its name tells whose it is
	spawned    int          // actors so far; owned by the parent's actor
	spawning   *entry       // whose actor is made right now; likewise

	mu        sync.Mutex
	children  map[actors.Address]*entry
	byPID     map[string]*entry // free ones too
	free      []*entry          // whose entity has left memory, ready for the next one
	deadlines deadlines
	closed    bool
	owned     bool          // this process has its shards; a host without others has them all
	drained   chan struct{} // closed when closed and the last kid is gone
}

// entry is an actor, and the entity in it. Guarded by the parent's mu, but for the mailbox.
type entry struct {
	addr      actors.Address // zero: it is free
	pid       *actor.PID     // nil while the parent's actor has not spawned it
	pending   int            // orders sent to pid that it has not handled
	stopping  bool           // poisoned: orders wait in buf until it is gone
	buf       []*request     // counts towards the limit of the mailbox
	idleSince time.Time      // when the first sweep after its last order was; zero: there was none
	mailbox   mailbox
}

type spawn struct{ addr actors.Address }

// freePerShard is how many actors may wait for an entity.
const freePerShard = 64

func newParent(h *Host, first, shards int) *parent {
	p := &parent{
		host: h, firstShard: first, maxFree: shards * freePerShard, drained: make(chan struct{}),
		owned: !h.mode.clustered(), children: map[actors.Address]*entry{}, byPID: map[string]*entry{},
	}
	p.deadlines.init(h)
	p.entities = actor.PropsFromProducer(func() actor.Actor { return &entityActor{parent: p} },
		actor.WithMailbox(func() actor.Mailbox { return &p.spawning.mailbox }))
	props := actor.PropsFromProducer(
		func() actor.Actor { return (*parentActor)(p) },
		withMailbox(h.runOnOwnGoroutine),
		actor.WithSupervisor(backoff{parent: p, min: 50 * time.Millisecond, max: 5 * time.Second, window: time.Minute}),
	)
	pid, err := h.system.Root.SpawnNamed(props, shardName(first))
	if err != nil {
		panic(fmt.Errorf("spawn shard: %w", err)) // another host has this actor system
	}
	p.pid = pid
	return p
}

// parentActor is the parent as its actor sees it.
type parentActor parent

func (a *parentActor) Receive(ctx actor.Context) {
	p := (*parent)(a)
	switch m := ctx.Message().(type) {
	case *spawn:
		p.spawn(ctx, m.addr)
	case *claim:
		_ = m.shard.claim() // whoever spawns an entity tries again, and tells
		m.done <- struct{}{}
	case *actor.Terminated:
		p.childStopped(ctx, m.Who)
	case *clusterv1.Order:
		p.host.member.receiveRequest(p.host.shards[p.firstShard], ctx.Sender(), m)
	}
}

// route hands an order to its entity, which is loaded on demand. A full mailbox refuses only orders whose callers wait and
// can retry. All other orders are effects, timers or messages about a task, and their number is bounded by the open slots.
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

// admit makes an entry for an entity that is not in memory: in an actor that is free, or in one to be spawned. The
// caller holds mu.
func (p *parent) addEntry(s *shard, addr actors.Address) *entry {
	if last := len(p.free) - 1; last >= 0 && s.takenAt.Load() > 0 { // spawning takes the shard
		e := p.free[last]
		p.free = p.free[:last]
		return p.register(e, addr)
	}
	p.host.system.Root.Send(p.pid, &spawn{addr})
	return p.register(new(entry), addr)
}

func (p *parent) register(e *entry, addr actors.Address) *entry {
	e.addr, p.children[addr] = addr, e
	return e
}

// send hands an order to an entity's actor. The caller holds mu: no order may be queued behind the poison, nor after
// the actor was set free.
func (p *parent) send(e *entry, req *request) {
	e.pending++
	e.idleSince, req.entry = time.Time{}, e
	e.mailbox.PostUserMessage(req)
}

// spawn brings an entity to life and hands it what waited. It runs in the parent's actor.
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
	p.spawning, e.mailbox.start = e, p.host.runMailbox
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

// retryTake is how long a shard that could not be taken waits, as a log that is away usually comes back.
const retryTake = 250 * time.Millisecond

// postpone tries an entity again later whose shard could not be taken. Who waits for an answer hears why; the others
// wait for the next try.
func (p *parent) retrySpawn(s *shard, addr actors.Address, cause error) {
	if !unavailable(cause) { // an outage is told once
		p.host.cfg.Logger.Error("shard not taken", "shard", s.index, "error", cause)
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

// handled follows every order that an entity's actor has dealt with. An entity that is done, or has not begun, and has no
// more orders leaves memory, and its actor is free for the next one: most entities live for a few milliseconds. A freed actor MUST
// forget its entity before it handles another message: what it knows is soon out of date.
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

// entityOf says whose actor this is.
func (p *parent) entityOf(pid *actor.PID) (actors.Address, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.byPID[pid.Id]
	if e == nil {
		return actors.Address{}, false
	}
	return e.addr, e.addr != actors.Address{}
}

// bury poisons an entity's actor. The caller holds mu.
func (p *parent) stopChild(e *entry) {
	e.stopping = true
	p.host.system.Root.Poison(e.pid)
}

// buried follows the end of an entity's actor: orders that came meanwhile bring it back.
func (p *parent) childStopped(ctx actor.Context, who *actor.PID) {
	p.mu.Lock()
	e := p.byPID[who.Id]
	if e == nil {
		p.mu.Unlock()
		return
	}
	delete(p.byPID, who.Id)
	delete(p.children, e.addr)
	left := e.buf
	e.buf = nil
	again := len(left) > 0 && !p.closed
	if again { // the old mailbox may still be running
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

// sweep lets entities leave that have had no order for IdleAfter, workers already after quiet.
func (p *parent) evictIdle(now time.Time, workerIdleAfter time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.children {
		switch idle := now.Sub(e.idleSince); {
		case e.pid == nil || e.stopping:
		case e.idleSince.IsZero():
			e.idleSince = now
		case idle >= p.host.cfg.IdleAfter, idle >= workerIdleAfter && e.addr.Room == actors.WorkerType:
			p.stopChild(e)
		}
	}
}

// rest lets an entity leave memory that has nothing to do.
func (p *parent) evict(addr actors.Address) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e := p.children[addr]; e != nil && e.pid != nil && !e.stopping && e.pending == 0 && !p.closed {
		p.stopChild(e)
	}
}

// close refuses new orders and poisons every entity.
func (p *parent) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.closed = true
	p.deadlines.stop()
	for _, e := range p.free { // they are waited for like entities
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
	if p.closed && len(p.children) == 0 {
		select {
		case <-p.drained:
		default:
			close(p.drained)
		}
	}
}

// wait returns when the last entity is gone, then ends the parent's actor.
func (p *parent) wait(ctx context.Context) error {
	defer p.host.system.Root.Stop(p.pid)
	select {
	case <-p.drained:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("shard %d: %w", p.firstShard, context.Cause(ctx))
	}
}

// size is the number of entities in memory and of deadlines that are armed.
func (p *parent) size() (entities, armed int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.children), p.deadlines.len()
}

// sweep is the host's one ticker for passivation.
func (h *Host) runIdleEviction() {
	// Of a worker that works something is recorded every CountEvery: it stays. Thousands that only wait do not.
	workerIdleAfter := min(3*h.cfg.CountEvery, h.cfg.IdleAfter)
	t := time.NewTicker(max(workerIdleAfter/4, time.Millisecond))
	defer t.Stop()
	for {
		select {
		case now := <-t.C:
			for _, p := range h.parents {
				p.evictIdle(now, workerIdleAfter)
			}
		case <-h.ctx.Done():
			return
		}
	}
}
