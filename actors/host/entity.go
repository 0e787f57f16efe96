package host

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// errFailed answers an order that its entity did not survive.
var errFailed = errors.New("entity failed")

// wake makes a restarted entity load its stream, so that effects which were lost with it are repeated.
type wake struct{ addr actors.Address }

// maxConflicts bounds the lost races absorbed for one command.
const maxConflicts = 5

// entityActor is the shell around one entity: load, decide, append, evolve, answer, effects, in that order. It blocks
// in Receive while the log appends: the mailbox is the stash.
type entityActor struct {
	parent *parent
	entry  *entry // of the order in hand, which may be sent on before it is handled
	addr   actors.Address
	kind   actors.Kind
	stream string

	// Owned by the actor's goroutine. Invariant: when loaded, entity is the fold of the stream up to expect.
	entity   actors.Entity
	expect   events.Expect
	loaded   bool
	job      *jobContext
	deadline *deadline // that it has armed last; nil: none, or one that is parked
}

func (e *entityActor) Receive(ctx actor.Context) {
	defer e.logPanic(ctx)
	switch m := ctx.Message().(type) {
	case *order:
		e.take(m)
	case *actor.Stopped, *actor.Restarting:
		e.forget() // for its deadline, and since the actor library's list of children keeps some of the dead
	case wake:
		e.become(m.addr)
		if !e.loaded {
			e.revive()
		}
	}
}

// revive loads the entity, when the log is there, and repeats its effects.
func (e *entityActor) revive() {
	for try := 0; ; try++ {
		err := e.load(nil)
		if err == nil {
			e.repeat()
			return
		}
		if !e.outlast(err, try) {
			return
		}
	}
}

// outlast waits until the log is back. It reports false when the host closes, and panics when the error is no outage.
func (e *entityActor) outlast(err error, try int) bool {
	h := e.parent.host
	e.loaded = false
	if h.ctx.Err() != nil {
		return false
	}
	if !unavailable(err) {
		panic(err)
	}
	h.gate.lost(err)
	return h.gate.wait(try)
}

// take handles an order as the shell of its entity, and forgets the entity when the parent has set the actor free. Nothing
// is lost with an entity that has no facts: after a start there are two slots a job that nobody has had yet.
func (e *entityActor) take(o *order) {
	e.become(o.to)
	e.entry = o.entry
	e.handle(o)
	done := e.loaded && (e.entity.Done() || e.expect == events.Absent)
	if done { // first: once this actor is free, another may have the entity
		e.parkDeadline()
	}
	if e.parent.handled(e.entry, done) {
		e.forget()
	}
}

// forget leaves nothing of the entity in the actor.
func (e *entityActor) forget() {
	e.parkDeadline()
	*e = entityActor{parent: e.parent}
}

func (e *entityActor) parkDeadline() {
	if e.deadline != nil {
		e.parent.deadlines.park(e.deadline)
		e.deadline = nil
	}
}

// become makes the actor the shell of this entity, which is not loaded yet; the one before has left memory.
func (e *entityActor) become(addr actors.Address) {
	if e.addr == addr {
		return
	}
	e.forget()
	e.addr, e.stream = addr, addr.Stream()
	e.kind, _ = e.parent.host.cfg.Rooms(addr.Room)
}

// logPanic keeps the stack that the supervisor does not log.
func (e *entityActor) logPanic(ctx actor.Context) {
	if r := recover(); r != nil {
		if o, ok := ctx.Message().(*order); ok {
			e.parent.handled(e.entry, false)
			o.answer(nil, fmt.Errorf("%w: %v", errFailed, r))
		}
		e.parent.host.counters.panics.Add(1)
		e.parent.host.cfg.Logger.Error("entity failed", "stream", e.stream, "reason", r, "stack", string(debug.Stack()))
		panic(r)
	}
}

// load rebuilds the entity from its stream. each sees the records.
func (e *entityActor) load(each func(events.Record)) error {
	e.loaded = false
	entity := e.kind.Open(e.addr.ID)
	rev, err := e.fold(entity, each)
	switch {
	case errors.Is(err, events.ErrNotFound):
		e.entity, e.expect, e.loaded = entity, events.Absent, true
		return nil
	case err != nil:
		return fmt.Errorf("load %s: %w", e.stream, err)
	}
	e.entity, e.expect, e.loaded = entity, events.At(rev), true
	return nil
}

// fold reads the stream, with what this process has written to it just now.
func (e *entityActor) fold(entity actors.Entity, each func(events.Record)) (rev uint64, err error) {
	if err := e.synced(); err != nil {
		return 0, err
	}
	h := e.parent.host
	return fold(h.ctx, h.cfg.Log, e.stream, entity, each)
}

// synced returns when the entity's facts are durable.
func (e *entityActor) synced() error {
	if h := e.parent.host; h.ahead != nil {
		return h.ahead.StreamSynced(h.ctx, e.stream)
	}
	return nil
}

// repeat carries out the open effects of an entity that was loaded, because a crash may have lost them.
func (e *entityActor) repeat() { e.repeatExcept(func(actors.Effect) bool { return false }) }

// resume is repeat for an entity that was loaded to handle an order.
//
// A finished entity leaves memory after every order, and reports its end to its parent (slot to job, job to pipeline)
// whenever it is loaded. If it also cancelled its children at every load, parent and child would load each other for ever.
// It therefore repeats its cancellations only when it is reopened explicitly.
func (e *entityActor) resume(o *order) {
	if !e.entity.Done() || reopens(o.cmd) {
		e.repeat()
		return
	}
	e.repeatExcept(cancels)
}

func (e *entityActor) repeatExcept(skip func(actors.Effect) bool) {
	rev, exists := e.expect.Rev()
	if !exists {
		return
	}
	id := events.NewCommandID([]byte("load"), []byte(e.stream), fmt.Append(nil, rev))
	e.carryOut(id, slices.DeleteFunc(e.entity.React(nil), skip), true, nil)
}

// handle sees an order through: to its end, or, when the log goes away meanwhile, to the answer that it did. What
// became of an append without an answer is looked up when the log is back.
func (e *entityActor) handle(o *order) {
	if o.job != nil {
		e.job = o.job
	}
	var sent *actors.Decision // not nil: appended, but nobody knows whether it was written
	for try := 0; ; try++ {
		var err error
		if sent, err = e.attempt(o, sent); err == nil {
			return
		}
		if e.parent.host.cfg.Cluster != nil && errors.Is(err, ErrFenced) { // nothing was written: it is the new owner's
			e.loaded = false
			if !o.due {
				o.shard.refuse(o)
			}
			return
		}
		if o.prompt && unavailable(err) || !unavailable(err) && e.parent.host.ctx.Err() == nil {
			o.answer(nil, err)
		}
		if o.prompt && sent == nil && unavailable(err) { // nothing was begun
			e.loaded = false
			e.parent.host.gate.lost(err)
			return
		}
		if !e.outlast(err, try) {
			o.answer(nil, ErrStopped)
			return
		}
		if o.due && sent == nil {
			e.putOff(o)
			return
		}
		if !o.prompt { // else the command is the sender's again
			o.cmd.AtUs = e.parent.host.wallUs() // the outage is not held against anybody
		}
	}
}

// putOff gives a deadline that fell into an outage the time that is granted after one.
func (e *entityActor) putOff(o *order) {
	e.parent.deadlines.putOff(e, o, e.parent.host.gate.graceUntil())
}

// attempt carries an order out. An error comes with the decision whose append it left open, if there is one; then the
// next attempt looks for it first.
func (e *entityActor) attempt(o *order, sent *actors.Decision) (*actors.Decision, error) {
	if sent != nil {
		mine, err := e.find(o)
		switch {
		case err != nil:
			return sent, err
		case mine:
			e.follow(o, *sent, nil)
			return nil, nil
		}
		if o.fresh { // what was taken for empty may not have been
			e.repeat()
		}
		if o.due {
			e.putOff(o)
		}
		if o.due || o.prompt { // who sent it heard that it failed
			return nil, nil
		}
	}
	if o.called {
		return nil, e.called(o)
	}
	if o.again {
		if done, err := e.lookFor(o); done || err != nil {
			return nil, err
		}
	}
	if o.anew {
		o.anew, e.loaded = false, false
	}
	guessed := !e.loaded && o.fresh
	if guessed {
		e.entity, e.expect, e.loaded = e.kind.Open(e.addr.ID), events.Absent, true
	} else if !e.loaded {
		if err := e.load(nil); err != nil {
			return nil, err
		}
		e.resume(o)
		if reopens(o.cmd) && e.expect != events.Absent { // loading did it
			o.answer(nil, nil)
			return nil, nil
		}
	}
	return e.decide(o, guessed)
}

// decide decides an order on the loaded state and appends its facts. guessed says that the stream was assumed to be empty
// without reading it. Only an append can confirm that guess, so a decision without facts is made again on the real state.
func (e *entityActor) decide(o *order, guessed bool) (*actors.Decision, error) {
	for range maxConflicts {
		e.parent.host.allowed.draw(e.entity, o.cmd)
		d, refusal := e.entity.Decide(actors.Rules, o.cmd)
		if refusal != nil || len(d.Facts) == 0 {
			if !guessed {
				return nil, e.answerUnchanged(o, d, refusal)
			}
			o.fresh, e.loaded = false, false
			return e.attempt(o, nil)
		}
		guessed = false
		var later *ending
		if h := e.parent.host; h.ahead != nil {
			h.endings.awaitCapacity()
			later = &ending{host: h, of: e.addr}
		}
		switch outcome, err := e.append(o, d.Facts, later); {
		case err != nil:
			return new(d), err
		case outcome == appended:
			e.apply(o, d, later)
			return nil, nil
		case outcome == found:
			e.follow(o, d, nil)
			return nil, nil
		}
	}
	return nil, fmt.Errorf("%s: lost %d races: %w", e.stream, maxConflicts, events.ErrConflict)
}

// answerUnchanged answers an order that writes nothing: a refusal or a repeat. The answer rests on earlier facts, so it
// waits until they are durable.
func (e *entityActor) answerUnchanged(o *order, d actors.Decision, refusal error) error {
	if err := e.synced(); err != nil {
		return err
	}
	if refusal != nil {
		o.answer(nil, refusal)
		return nil
	}
	e.carryOut(o.id, d.Effects, true, nil)
	o.answer(d.Reply, nil)
	return nil
}

// reopens reports whether a command asks for nothing but what loading an entity does anyway.
func reopens(cmd *eventv1.Command) bool {
	switch cmd.Kind.(type) {
	case *eventv1.Command_ReopenJob, *eventv1.Command_ReopenPipeline, *eventv1.Command_OpenSlot:
		return true
	}
	return false
}

type outcome int

const (
	appended  outcome = iota
	found             // an earlier try of the same command is in the stream, which is loaded anew
	decideNew         // somebody else wrote; the stream is loaded anew
)

var encoders = sync.Pool{New: func() any { return new(events.Encoder) }}

// append writes the facts of one decision under the expected revision. With an ending it does not wait until they are durable.
func (e *entityActor) append(o *order, facts []events.Fact, later *ending) (outcome, error) {
	h := e.parent.host
	encode := events.Encode
	if later != nil {
		encoder := encoders.Get().(*events.Encoder)
		defer encoders.Put(encoder)
		encode = encoder.Encode
	}
	drafts, err := encode(events.Origin{
		ID: o.id, Command: o.cmd, Node: h.cfg.Node, Epoch: o.shard.epoch, Rules: actors.Rules,
	}, facts)
	if err != nil {
		return 0, err
	}
	ctx := h.ctx
	if h.cfg.AppendTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, h.cfg.AppendTimeout)
		defer cancel()
	}
	at, err := o.shard.write(ctx, e.stream, e.expect, drafts, later)
	if err == nil {
		e.expect = events.At(at.Rev)
		h.wrote(at.Pos)
		if later != nil && h.cfg.Written != nil && e.addr.Room != actors.PipelineType { // whose facts may be large
			for i, f := range facts {
				h.cfg.Written(at.Pos-events.Position(len(facts)-1-i), f)
			}
		}
		return appended, nil
	}
	if unavailable(err) {
		return 0, err
	}
	if isConflict(err) {
		h.counters.conflicts.Add(1)
	}
	switch mine, findErr := e.find(o); {
	case findErr != nil:
		return 0, errors.Join(err, findErr)
	case mine:
		return found, nil
	case errors.Is(err, events.ErrConflict):
		e.repeat()
		return decideNew, nil
	}
	e.loaded = false
	return 0, err
}

// find loads the entity anew and says whether the order's facts are in its stream: an append that failed may have been
// written, now or by an earlier try whose answer was lost.
func (e *entityActor) find(o *order) (mine bool, err error) {
	err = e.load(func(r events.Record) { mine = mine || r.ID.Command() == o.id })
	return mine, err
}

// lookFor answers an order that was carried out before, by this process or by the one that had the shard: decided once more
// on the state of that moment, the answer is the same.
func (e *entityActor) lookFor(o *order) (done bool, err error) {
	was := e.loaded
	e.loaded = false
	entity := e.kind.Open(e.addr.ID)
	var first actors.Decision
	rev, err := e.fold(entity, func(r events.Record) {
		if !done && r.ID.Command() == o.id {
			done = true
			first, _ = entity.Decide(actors.Rules, o.cmd)
		}
	})
	switch {
	case errors.Is(err, events.ErrNotFound):
		e.expect = events.Absent
	case err != nil:
		return false, fmt.Errorf("load %s: %w", e.stream, err)
	default:
		e.expect = events.At(rev)
	}
	e.entity, e.loaded, o.again, o.fresh = entity, true, false, false
	if !was {
		e.repeat()
	}
	if done {
		o.answer(first.Reply, nil)
	}
	return done, nil
}

// apply evolves the entity by the facts that were just appended, and carries out what follows from them.
func (e *entityActor) apply(o *order, d actors.Decision, later *ending) {
	if later != nil {
		// The facts become durable even if Evolve or React panics below, so the sender and the observers must hear of them.
		later.facts, later.reply, later.job = d.Facts, d.Reply, e.job
		later.sender, o.done = o.done, nil
		defer later.done()
	}
	for _, f := range d.Facts {
		if err := e.entity.Evolve(f); err != nil {
			e.loaded = false
			o.answer(nil, err)
			panic(fmt.Errorf("evolve %s: %w", e.stream, err))
		}
	}
	e.follow(o, d, later)
}

// follow notifies observers of a decision's facts, answers the sender and starts the effects. With an ending, everything
// that must wait until the facts are durable is left to it.
func (e *entityActor) follow(o *order, d actors.Decision, later *ending) {
	h := e.parent.host
	h.counters.events.Add(int64(len(d.Facts)))
	h.allowed.see(e.entity, d.Facts)
	h.surveys.see(e.addr)
	if later == nil {
		h.notify(e.addr, d.Facts)
		o.answer(d.Reply, nil)
	}
	e.carryOut(o.id, e.entity.React(d.Facts), false, later)
}
