package host

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// shard is parent, router, supervisor and timer of its entities. Everybody addresses the shard; whether an entity is
// in memory is the shard's business. Its actor spawns and buries entities; routing itself is done under mu by whoever
// sends, which saves a mailbox on the way.
type shard struct {
	host     *Host
	index    int
	pid      *actor.PID
	entities *actor.Props  // of every entity: its name tells whose it is
	spawned  int           // actors so far; owned by the shard's actor
	spawning *entry        // whose actor is made right now; likewise
	epoch    uint64        // revision of this shard's newest ShardTaken, plus one; set before an entity is spawned
	taken    atomic.Uint64 // position of that ShardTaken

	mu        sync.Mutex
	kids      map[actors.Address]*entry
	byPID     map[string]*entry // free ones too
	free      []*entry          // whose entity has left memory, ready for the next one; at most maxFree
	deadlines deadlines
	closed    bool
	mine      bool          // this process has the shard; a host without others has them all
	drained   chan struct{} // closed when closed and the last kid is gone
}

// entry is an actor, and the entity in it. Guarded by the shard's mu, but for the mailbox.
type entry struct {
	addr     actors.Address // zero: it is free
	pid      *actor.PID     // nil while the shard's actor has not spawned it
	pending  int            // orders sent to pid that it has not handled
	stopping bool           // poisoned: orders wait in buf until it is gone
	buf      []*order       // limited like a mailbox
	idle     time.Time      // when the first sweep after its last order was; zero: there was none
	mailbox  mailbox
}

type spawn struct{ addr actors.Address }

func newShard(h *Host, index int) *shard {
	s := &shard{
		host: h, index: index, drained: make(chan struct{}),
		mine: h.cfg.Cluster == nil, kids: map[actors.Address]*entry{}, byPID: map[string]*entry{},
	}
	s.deadlines.init(s)
	s.entities = actor.PropsFromProducer(func() actor.Actor { return &entityActor{shard: s} },
		actor.WithMailbox(func() actor.Mailbox { return &s.spawning.mailbox }))
	props := actor.PropsFromProducer(
		func() actor.Actor { return (*shardActor)(s) },
		withMailbox(h.runAlone),
		actor.WithSupervisor(backoff{shard: s, min: 50 * time.Millisecond, max: 5 * time.Second, window: time.Minute}),
	)
	pid, err := h.system.Root.SpawnNamed(props, shardName(index))
	if err != nil {
		panic(fmt.Errorf("spawn shard: %w", err)) // another host has this actor system
	}
	s.pid = pid
	return s
}

// shardName is the name under which other processes reach a shard.
func shardName(index int) string { return "shard-" + strconv.Itoa(index) }

// shardActor is the shard as its actor sees it.
type shardActor shard

func (a *shardActor) Receive(ctx actor.Context) {
	s := (*shard)(a)
	switch m := ctx.Message().(type) {
	case *spawn:
		s.spawn(ctx, m.addr)
	case *claim:
		_ = s.claim() // whoever spawns an entity tries again, and tells
		m.done <- struct{}{}
	case *actor.Terminated:
		s.buried(ctx, m.Who)
	case *clusterv1.Order:
		s.ordered(ctx.Sender(), m)
	}
}

// route hands an order to its entity, which is loaded on demand.
func (s *shard) route(o *order) {
	s.mu.Lock()
	if s.closed || !s.mine {
		s.mu.Unlock()
		s.refuse(o)
		return
	}
	e := s.kids[o.to]
	if e == nil {
		e = s.admit(o.to)
	}
	switch {
	case e.pid == nil || e.stopping:
		if len(e.buf) >= s.host.cfg.EntityMailbox {
			s.mu.Unlock()
			o.answer(nil, ErrBusy)
			return
		}
		e.buf = append(e.buf, o)
	case e.pending >= s.host.cfg.EntityMailbox:
		s.mu.Unlock()
		o.answer(nil, ErrBusy)
		return
	default:
		s.send(e, o)
	}
	s.mu.Unlock()
}

// admit makes an entry for an entity that is not in memory: in an actor that is free, or in one to be spawned. The
// caller holds mu.
func (s *shard) admit(addr actors.Address) *entry {
	if last := len(s.free) - 1; last >= 0 {
		e := s.free[last]
		s.free = s.free[:last]
		return s.enter(e, addr)
	}
	s.host.system.Root.Send(s.pid, &spawn{addr})
	return s.enter(new(entry), addr)
}

func (s *shard) enter(e *entry, addr actors.Address) *entry {
	e.addr, s.kids[addr] = addr, e
	return e
}

// send hands an order to an entity's actor. The caller holds mu: no order may be queued behind the poison, nor after
// the actor was set free.
func (s *shard) send(e *entry, o *order) {
	e.pending++
	e.idle, o.entry = time.Time{}, e
	e.mailbox.PostUserMessage(o)
}

// spawn brings an entity to life and hands it what waited. It runs in the shard's actor.
func (s *shard) spawn(ctx actor.Context, addr actors.Address) {
	if err := s.claim(); err != nil {
		if unavailable(err) {
			s.host.gate.lost(err)
		}
		s.postpone(addr, fmt.Errorf("take shard %d: %w", s.index, err))
		return
	}
	s.mu.Lock()
	e := s.kids[addr]
	s.mu.Unlock()
	s.spawning, e.mailbox.start = e, s.host.mailboxes
	s.spawned++
	pid, err := ctx.SpawnNamed(s.entities, strconv.Itoa(s.spawned))
	if err != nil {
		panic(fmt.Errorf("spawn for %s: %w", addr.Stream(), err))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e.pid, s.byPID[pid.Id] = pid, e
	for _, o := range e.buf {
		s.send(e, o)
	}
	e.buf = nil
	if s.closed {
		s.bury(e)
	}
}

// claim takes the shard unless it was taken. It runs in the shard's actor.
func (s *shard) claim() error {
	switch {
	case s.epoch > 0:
		return nil
	case s.host.gate.away():
		return errAway
	}
	return s.take()
}

// retryTake is how long a shard that could not be taken waits, as a log that is away usually comes back.
const retryTake = 250 * time.Millisecond

// postpone tries an entity again later whose shard could not be taken. Who waits for an answer hears why; the others
// wait for the next try.
func (s *shard) postpone(addr actors.Address, cause error) {
	if !unavailable(cause) { // an outage is told once
		s.host.cfg.Logger.Error("shard not taken", "shard", s.index, "error", cause)
	}
	s.mu.Lock()
	e := s.kids[addr]
	var told []*order
	kept := e.buf[:0:0]
	for _, o := range e.buf {
		if o.prompt || s.closed {
			told = append(told, o)
		} else {
			kept = append(kept, o)
		}
	}
	e.buf = kept
	if len(kept) == 0 {
		delete(s.kids, addr)
		s.checkDrained()
	}
	s.mu.Unlock()
	for _, o := range told {
		if s.isClosed() {
			s.refuse(o)
			continue
		}
		o.answer(nil, cause)
	}
	if len(kept) > 0 {
		time.AfterFunc(retryTake, func() { s.host.system.Root.Send(s.pid, &spawn{addr}) })
	}
}

func (s *shard) id() string { return strconv.Itoa(s.index) }

// take records that this process owns the shard from here on. The fact's revision plus one is the epoch.
func (s *shard) take() error {
	h := s.host
	addr := actors.Address{Room: actors.ShardRoom, ID: s.id()}
	kind, ok := h.cfg.Rooms(addr.Room)
	if !ok {
		return fmt.Errorf("%w: %q", ErrUnknownRoom, addr.Room)
	}
	for {
		entity := kind.Open(addr.ID)
		want := events.Absent
		if rev, err := fold(h.ctx, h.cfg.Log, addr.Stream(), entity, nil); err == nil {
			want = events.At(rev)
		} else if !isNotFound(err) {
			return err
		}
		cmd := &eventv1.Command{
			AtUs: h.wallUs(),
			Kind: &eventv1.Command_TakeShard{TakeShard: &eventv1.TakeShard{Node: h.cfg.Node}},
		}
		d, err := entity.Decide(actors.Rules, cmd)
		if err != nil {
			return err
		}
		drafts, err := events.Encode(events.Origin{ID: randomCommandID(), Command: cmd, Node: h.cfg.Node, Rules: actors.Rules}, d.Facts)
		if err != nil {
			return err
		}
		at, err := h.cfg.Log.Append(h.ctx, addr.Stream(), want, drafts...)
		if isConflict(err) {
			continue
		}
		if err != nil {
			return err
		}
		s.host.wrote(at.Pos)
		s.epoch = at.Rev + 1
		s.taken.Store(uint64(at.Pos))
		return nil
	}
}

// maxFree bounds the actors that wait for an entity.
const maxFree = 64

// handled follows every order that an entity's actor has dealt with. An entity that is done, or has not begun, and has no
// more orders leaves memory, and its actor is free for the next one: most entities live for a few milliseconds. A freed actor MUST
// forget its entity before it handles another message: what it knows is soon out of date.
func (s *shard) handled(e *entry, done bool) (freed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.pending--
	if !done || e.pending > 0 || e.stopping || s.closed {
		return false
	}
	if len(s.free) >= maxFree {
		s.bury(e)
		return false
	}
	delete(s.kids, e.addr)
	e.addr, s.free = actors.Address{}, append(s.free, e)
	return true
}

// entityOf says whose actor this is.
func (s *shard) entityOf(pid *actor.PID) (actors.Address, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.byPID[pid.Id]
	if e == nil {
		return actors.Address{}, false
	}
	return e.addr, e.addr != actors.Address{}
}

// bury poisons an entity's actor. The caller holds mu.
func (s *shard) bury(e *entry) {
	e.stopping = true
	s.host.system.Root.Poison(e.pid)
}

// buried follows the end of an entity's actor: orders that came meanwhile bring it back.
func (s *shard) buried(ctx actor.Context, who *actor.PID) {
	s.mu.Lock()
	e := s.byPID[who.Id]
	if e == nil {
		s.mu.Unlock()
		return
	}
	delete(s.byPID, who.Id)
	delete(s.kids, e.addr)
	left := e.buf
	e.buf = nil
	again := len(left) > 0 && !s.closed
	if again { // the old mailbox may still be running
		s.enter(&entry{buf: left}, e.addr)
	}
	s.checkDrained()
	s.mu.Unlock()
	if again {
		s.spawn(ctx, e.addr)
		return
	}
	for _, o := range left {
		s.refuse(o)
	}
}

// sweep lets entities leave that have had no order for IdleAfter, workers already after quiet.
func (s *shard) sweep(now time.Time, quiet time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.kids {
		switch idle := now.Sub(e.idle); {
		case e.pid == nil || e.stopping:
		case e.idle.IsZero():
			e.idle = now
		case idle >= s.host.cfg.IdleAfter, idle >= quiet && e.addr.Room == actors.WorkerRoom:
			s.bury(e)
		}
	}
}

// close refuses new orders and poisons every entity.
func (s *shard) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	s.deadlines.stop()
	for _, e := range s.free { // they are waited for like entities
		s.enter(e, actors.Address{ID: e.pid.Id})
	}
	s.free = nil
	for _, e := range s.kids {
		if e.pid != nil && !e.stopping {
			s.bury(e)
		}
	}
	s.checkDrained()
}

func (s *shard) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

func (s *shard) checkDrained() {
	if s.closed && len(s.kids) == 0 {
		select {
		case <-s.drained:
		default:
			close(s.drained)
		}
	}
}

// wait returns when the last entity is gone, then ends the shard's actor.
func (s *shard) wait(ctx context.Context) error {
	defer s.host.system.Root.Stop(s.pid)
	select {
	case <-s.drained:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("shard %d: %w", s.index, context.Cause(ctx))
	}
}

// size is the number of entities in memory and of deadlines that are armed.
func (s *shard) size() (entities, armed int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.kids), s.deadlines.len()
}

// sweep is the host's one ticker for passivation.
func (h *Host) sweep() {
	// Of a worker that works something is recorded every CountEvery: it stays. Thousands that only wait do not.
	quiet := min(3*h.cfg.CountEvery, h.cfg.IdleAfter)
	t := time.NewTicker(max(quiet/4, time.Millisecond))
	defer t.Stop()
	for {
		select {
		case now := <-t.C:
			for _, s := range h.shards {
				s.sweep(now, quiet)
			}
		case <-h.ctx.Done():
			return
		}
	}
}
