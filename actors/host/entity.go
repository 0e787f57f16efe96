package host

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/host/internal/ahead"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/events"
)

// errFailed is the reply to a request whose handling panicked.
var errFailed = errors.New("entity panicked")

// restarted is the message that makes an actor load its entity after a panic, so that any effects
// that were lost are repeated.
type restarted struct{ addr actors.Address }

// An entityActor runs one entity at a time, and is reused for another when its entity leaves
// memory. The package comment lists the steps that it takes for a command. It blocks in Receive
// while it loads or appends, and further requests wait in its mailbox.
type entityActor struct {
	parent *parent
	// entry is the parent's record of this actor. It is copied from the current request, because
	// the request may be routed elsewhere before its handling ends.
	entry  *entry
	addr   actors.Address
	kind   actors.Kind
	hooks  hooks
	stream string

	// The actor's goroutine owns the fields below. If loaded is set, entity is the result of
	// applying the stream's facts up to the revision in expect.
	entity   actors.Entity
	expect   events.Expect
	loaded   bool
	task     *taskContext
	ticket   *ahead.Ticket // the append of the current decision, if it is in a chain
	blocking bool          // whether the goroutine has left the host's queue; see mayBlock
	held     *heldRequest  // see commitpaired.go; nil unless a request waits for the next one
	// The deadline that the entity armed last; nil if there is none, or if deadlines.parked holds it.
	deadline *deadline

	leaveGate func()       // set while the outcome of an append is unknown
	inFlight  events.Batch // that append, if it uses content and may still arrive in the log
}

func (e *entityActor) Receive(ctx actor.Context) {
	defer e.logPanic(ctx)
	defer e.rejoin()
	switch m := ctx.Message().(type) {
	case *request:
		e.process(ctx.Self(), m)
	case *heldRequest:
		if e.held == m {
			e.handleHeld()
		}
	case *actor.Stopping:
		e.handleHeld()
	case *actor.Stopped, *actor.Restarting:
		// reset hands the entity's deadline to the parent and frees its state, which would
		// otherwise leak because protoactor-go's list of children retains some stopped actors.
		e.reset()
	case restarted:
		e.bind(m.addr)
		if !e.loaded {
			e.reloadAfterRestart()
		}
	}
}

// reloadAfterRestart loads the entity, waiting for the log if necessary, and repeats its effects.
func (e *entityActor) reloadAfterRestart() {
	for try := 0; ; try++ {
		err := e.load(nil)
		if err == nil {
			e.repeatEffects()
			return
		}
		if !e.waitForLog(err, try) {
			return
		}
	}
}

// waitForLog discards the state and waits for the end of the outage that err reports. It returns
// false if the host closes first. It panics if err is not an outage, so that the supervisor
// restarts the actor.
func (e *entityActor) waitForLog(err error, try int) bool {
	h := e.parent.host
	e.loaded = false
	if h.ctx.Err() != nil {
		return false
	}
	if !unavailable(err) {
		panic(err)
	}
	h.health.beginOutage(err)
	e.mayBlock()
	return h.health.awaitLog(try)
}

// process handles a request, and removes the entity from memory if it is finished and has no
// further requests. An entity without facts is removed too, because it has no state to keep; after
// a restart, every slot that was never dispatched is such an entity.
func (e *entityActor) process(self *actor.PID, req *request) {
	e.bind(req.to)
	e.entry = req.entry
	e.parent.host.commits.accept(e, self, req)
	done := e.loaded && (e.entity.Done() || e.expect == events.Absent)
	// Hand the deadline to the parent first, because another actor may load the entity as soon as
	// this one is free.
	if done {
		e.parkDeadline()
	}
	if e.parent.handled(e.entry, done) {
		e.reset()
	}
}

// reset removes all traces of the current entity from the actor.
func (e *entityActor) reset() {
	e.parkDeadline()
	e.takeHeld() // Only a panic leaves one. The slot repeats its report when the job is reloaded.
	*e = entityActor{parent: e.parent, blocking: e.blocking}
}

func (e *entityActor) parkDeadline() {
	if e.deadline != nil {
		e.parent.deadlines.park(e.deadline)
		e.deadline = nil
	}
}

// bind assigns the actor to an entity, without loading it. If the actor had another entity, that
// one has been released.
func (e *entityActor) bind(addr actors.Address) {
	if e.addr == addr {
		return
	}
	e.reset()
	e.addr, e.stream = addr, addr.Stream()
	e.kind, _ = e.parent.host.cfg.Rooms(addr.Room)
	e.hooks = hooksFor(addr.Room)
}

// logPanic fails the current request and logs the stack, which the supervisor does not do. It then
// panics again.
func (e *entityActor) logPanic(ctx actor.Context) {
	if r := recover(); r != nil {
		if req, ok := ctx.Message().(*request); ok {
			e.parent.handled(e.entry, false)
			req.reply(nil, fmt.Errorf("%w: %v", errFailed, r))
		}
		e.parent.host.counters.panics.Add(1)
		e.parent.host.cfg.Logger.Error("entity panicked", "stream", e.stream, "reason", r, "stack", string(debug.Stack()))
		panic(r)
	}
}

// load rebuilds the entity from its stream. If each is not nil, it is called with every record.
func (e *entityActor) load(each func(events.Record)) error {
	e.loaded = false
	entity := e.kind.Open(e.addr.ID)
	rev, err := e.fold(entity, each)
	switch {
	case errors.Is(err, events.ErrNotFound):
		e.entity = entity
		e.expect = events.Absent
		e.loaded = true
		return nil
	case errors.Is(err, events.ErrDropped) && each == nil:
		return e.load(nil)
	case err != nil:
		return fmt.Errorf("load %s: %w", e.stream, err)
	}
	e.entity = entity
	e.expect = events.At(rev)
	e.loaded = true
	return nil
}

// fold reads the stream into entity, including any facts that were appended but not yet synced at
// the time of the call.
func (e *entityActor) fold(entity actors.Entity, each func(events.Record)) (rev uint64, err error) {
	// If the chain is broken, the stream still has the entity's true state.
	if err := e.awaitDurable(); err != nil && !errors.Is(err, ahead.ErrBroken) {
		return 0, err
	}
	e.mayBlock()
	h := e.parent.host
	if each == nil {
		return foldFromSnapshot(h.ctx, h.cfg.Log, e.addr, entity)
	}
	return fold(h.ctx, h.cfg.Log, e.stream, entity, each)
}

// awaitDurable returns when the entity's facts are durable.
func (e *entityActor) awaitDurable() error {
	return e.parent.host.commits.awaitEntity(e)
}

// repeatEffects runs the pending effects of an entity that was just loaded, because a crash may
// have lost them.
func (e *entityActor) repeatEffects() {
	e.repeatEffectsExcept(func(actors.Effect) bool { return false })
}

// repeatEffectsFor is repeatEffects for an entity that was loaded to handle a request.
//
// A finished entity leaves memory after every request, and reports its outcome to its parent (slot
// to job, job to pipeline) whenever it is loaded. If it also cancelled its children at every load,
// parent and child would load each other for ever. It therefore repeats its cancellations only when
// it is reopened explicitly.
func (e *entityActor) repeatEffectsFor(req *request) {
	switch {
	case !e.entity.Done() || catalog.Role(req.cmd) == declare.Reopens:
		e.repeatEffects()
	case !catalog.RepeatsNoEffects(req.cmd):
		e.repeatEffectsExcept(cancels)
	}
}

func (e *entityActor) repeatEffectsExcept(skip func(actors.Effect) bool) {
	rev, exists := e.expect.Rev()
	if !exists {
		return
	}
	id := events.NewCommandID([]byte("load"), []byte(e.stream), fmt.Append(nil, rev))
	e.repeatAll(id, slices.DeleteFunc(e.entity.React(nil), skip))
}
