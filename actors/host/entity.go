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
type restarted struct{ addr actors.Address }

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
	case *request:
		e.process(m)
	case *actor.Stopped, *actor.Restarting:
		e.reset() // for its deadline, and since the actor library's list of children keeps some of the dead
	case restarted:
		e.bind(m.addr)
		if !e.loaded {
			e.reloadAfterRestart()
		}
	}
}

// revive loads the entity, when the log is there, and repeats its effects.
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

// outlast waits until the log is back. It reports false when the host closes, and panics when the error is no outage.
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
	return h.health.awaitLog(try)
}

// take handles an order as the shell of its entity, and forgets the entity when the parent has set the actor free. Nothing
// is lost with an entity that has no facts: after a start there are two slots a job that nobody has had yet.
func (e *entityActor) process(req *request) {
	e.bind(req.to)
	e.entry = req.entry
	e.handle(req)
	done := e.loaded && (e.entity.Done() || e.expect == events.Absent)
	if done { // first: once this actor is free, another may have the entity
		e.parkDeadline()
	}
	if e.parent.handled(e.entry, done) {
		e.reset()
	}
}

// forget leaves nothing of the entity in the actor.
func (e *entityActor) reset() {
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
func (e *entityActor) bind(addr actors.Address) {
	if e.addr == addr {
		return
	}
	e.reset()
	e.addr, e.stream = addr, addr.Stream()
	e.kind, _ = e.parent.host.cfg.Rooms(addr.Room)
}

// logPanic keeps the stack that the supervisor does not log.
func (e *entityActor) logPanic(ctx actor.Context) {
	if r := recover(); r != nil {
		if req, ok := ctx.Message().(*request); ok {
			e.parent.handled(e.entry, false)
			req.reply(nil, fmt.Errorf("%w: %v", errFailed, r))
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
	if err := e.awaitDurable(); err != nil {
		return 0, err
	}
	h := e.parent.host
	return fold(h.ctx, h.cfg.Log, e.stream, entity, each)
}

// synced returns when the entity's facts are durable.
func (e *entityActor) awaitDurable() error {
	h := e.parent.host
	return h.log.StreamSynced(h.ctx, e.stream)
}

// repeat carries out the open effects of an entity that was loaded, because a crash may have lost them.
func (e *entityActor) repeatEffects() {
	e.repeatEffectsExcept(func(actors.Effect) bool { return false })
}

// resume is repeat for an entity that was loaded to handle an order.
//
// A finished entity leaves memory after every order, and reports its end to its parent (slot to job, job to pipeline)
// whenever it is loaded. If it also cancelled its children at every load, parent and child would load each other for ever.
// It therefore repeats its cancellations only when it is reopened explicitly.
func (e *entityActor) repeatEffectsFor(req *request) {
	if !e.entity.Done() || reopens(req.cmd) {
		e.repeatEffects()
		return
	}
	e.repeatEffectsExcept(cancels)
}

func (e *entityActor) repeatEffectsExcept(skip func(actors.Effect) bool) {
	rev, exists := e.expect.Rev()
	if !exists {
		return
	}
	id := events.NewCommandID([]byte("load"), []byte(e.stream), fmt.Append(nil, rev))
	e.repeatAll(id, slices.DeleteFunc(e.entity.React(nil), skip))
}

// handle sees an order through: to its end, or, when the log goes away meanwhile, to the answer that it did. What
// became of an append without an answer is looked up when the log is back.
func (e *entityActor) handle(req *request) {
	if req.job != nil {
		e.job = req.job
	}
	var unconfirmed *actors.Decision // not nil: appended, but nobody knows whether it was written
	for try := 0; ; try++ {
		var err error
		if unconfirmed, err = e.attempt(req, unconfirmed); err == nil {
			return
		}
		if e.parent.host.mode.clustered() && errors.Is(err, ErrFenced) { // nothing was written: it is the new owner's
			e.loaded = false
			if req.kind != kindTimer {
				req.shard.redirect(req)
			}
			return
		}
		if req.kind.failsFast() && unavailable(err) || !unavailable(err) && e.parent.host.ctx.Err() == nil {
			req.reply(nil, err)
		}
		if req.kind.failsFast() && unconfirmed == nil && unavailable(err) { // nothing was begun
			e.loaded = false
			e.parent.host.health.beginOutage(err)
			return
		}
		if !e.waitForLog(err, try) {
			req.reply(nil, ErrStopped)
			return
		}
		if req.kind == kindTimer && unconfirmed == nil {
			e.postponeTimer(req)
			return
		}
		if !req.kind.failsFast() { // else the command is the sender's again
			req.cmd.AtUs = e.parent.host.wallUs() // the outage is not held against anybody
		}
	}
}

// putOff gives a deadline that fell into an outage the time that is granted after one.
func (e *entityActor) postponeTimer(req *request) {
	e.parent.deadlines.postpone(e, req, e.parent.host.health.graceUntil())
}

// attempt tries once to complete a request. If it fails in or after the append, it returns the decision with the error.
// The caller passes that decision to the next attempt, which first checks whether it was written.
func (e *entityActor) attempt(req *request, unconfirmed *actors.Decision) (*actors.Decision, error) {
	if unconfirmed != nil {
		if finished, err := e.resolve(req, *unconfirmed); err != nil {
			return unconfirmed, err
		} else if finished {
			return nil, nil
		}
	}
	if req.kind == kindJobContext {
		return nil, e.replyWithJobContext(req)
	}
	if req.load == checkDuplicate {
		if duplicate, err := e.replyIfDuplicate(req); duplicate || err != nil {
			return nil, err
		}
	}
	if req.kind == kindReload {
		req.kind, e.loaded = kindInternal, false
	}
	if e.loaded {
		return e.decide(req, false)
	}
	if req.load == assumeEmpty {
		e.entity, e.expect, e.loaded = e.kind.Open(e.addr.ID), events.Absent, true
		return e.decide(req, true)
	}
	if err := e.load(nil); err != nil {
		return nil, err
	}
	e.repeatEffectsFor(req)
	if reopens(req.cmd) && e.expect != events.Absent { // Loading has done all that the command asks for.
		req.reply(nil, nil)
		return nil, nil
	}
	return e.decide(req, false)
}

// resolve reloads the entity after an append with an unknown outcome. It reports whether the request is finished; if
// not, the command must be decided again.
func (e *entityActor) resolve(req *request, d actors.Decision) (finished bool, err error) {
	written, err := e.reloadAndFind(req)
	if err != nil {
		return false, err
	}
	if written {
		e.completeWritten(req, d)
		return true, nil
	}
	if req.load == assumeEmpty { // The stream may have had facts after all, whose effects were not repeated.
		e.repeatEffects()
	}
	if req.kind == kindTimer {
		e.postponeTimer(req)
		return true, nil
	}
	return req.kind.failsFast(), nil // Such a caller has been given the error already.
}

// decide decides an order on the loaded state and appends its facts. guessed says that the stream was assumed to be empty
// without reading it. Only an append can confirm that guess, so a decision without facts is made again on the real state.
func (e *entityActor) decide(req *request, guessed bool) (*actors.Decision, error) {
	for range maxConflicts {
		e.parent.host.checks.Allowances.Draw(e.entity, req.cmd)
		d, refusal := e.entity.Decide(actors.Rules, req.cmd)
		if refusal != nil || len(d.Facts) == 0 {
			if !guessed {
				return nil, e.replyWithoutFacts(req, d, refusal)
			}
			req.load, e.loaded = loadIfNeeded, false
			return e.attempt(req, nil)
		}
		guessed = false
		e.parent.host.postCommits.awaitCapacity()
		commit := &postCommit{host: e.parent.host, entity: e.addr}
		switch outcome, err := e.append(req, d.Facts, commit); {
		case err != nil:
			return new(d), err
		case outcome == appended:
			e.apply(req, d, commit)
			return nil, nil
		case outcome == alreadyWritten:
			e.completeWritten(req, d)
			return nil, nil
		}
	}
	return nil, fmt.Errorf("%s: lost %d races: %w", e.stream, maxConflicts, events.ErrConflict)
}

// answerUnchanged answers an order that writes nothing: a refusal or a repeat. The answer rests on earlier facts, so it
// waits until they are durable.
func (e *entityActor) replyWithoutFacts(req *request, d actors.Decision, refusal error) error {
	if err := e.awaitDurable(); err != nil {
		return err
	}
	if refusal != nil {
		req.reply(nil, refusal)
		return nil
	}
	e.repeatAll(req.id, d.Effects)
	req.reply(d.Reply, nil)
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

type appendOutcome int

const (
	appended       appendOutcome = iota
	alreadyWritten               // an earlier try of the same command is in the stream, which is loaded anew
	conflicted                   // somebody else wrote; the stream is loaded anew
)

var encoders = sync.Pool{New: func() any { return new(events.Encoder) }}

// append writes the facts of one decision under the expected revision. With an ending it does not wait until they are durable.
func (e *entityActor) append(req *request, facts []events.Fact, commit *postCommit) (appendOutcome, error) {
	h := e.parent.host
	encoder := encoders.Get().(*events.Encoder)
	defer encoders.Put(encoder)
	drafts, err := encoder.Encode(events.Origin{
		ID: req.id, Command: req.cmd, Node: h.cfg.Node, Epoch: req.shard.epoch, Rules: actors.Rules,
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
	at, err := req.shard.log.AppendAhead(ctx, e.stream, e.expect, commit.synced, drafts...)
	if err == nil {
		e.expect = events.At(at.Rev)
		h.advanceHead(at.Pos)
		if h.cfg.Written != nil && e.addr.Room != actors.PipelineType { // whose facts may be large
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
	switch written, findErr := e.reloadAndFind(req); {
	case findErr != nil:
		return 0, errors.Join(err, findErr)
	case written:
		return alreadyWritten, nil
	case errors.Is(err, events.ErrConflict):
		e.repeatEffects()
		return conflicted, nil
	}
	e.loaded = false
	return 0, err
}

// find loads the entity anew and says whether the order's facts are in its stream: an append that failed may have been
// written, now or by an earlier try whose answer was lost.
func (e *entityActor) reloadAndFind(req *request) (written bool, err error) {
	err = e.load(func(r events.Record) { written = written || r.ID.Command() == req.id })
	return written, err
}

// lookFor answers an order that was carried out before, by this process or by the one that had the shard: decided once more
// on the state of that moment, the answer is the same.
func (e *entityActor) replyIfDuplicate(req *request) (done bool, err error) {
	wasLoaded := e.loaded
	e.loaded = false
	entity := e.kind.Open(e.addr.ID)
	var first actors.Decision
	rev, err := e.fold(entity, func(r events.Record) {
		if !done && r.ID.Command() == req.id {
			done = true
			first, _ = entity.Decide(actors.Rules, req.cmd)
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
	e.entity, e.loaded, req.load = entity, true, loadIfNeeded
	if !wasLoaded {
		e.repeatEffects()
	}
	if done {
		req.reply(first.Reply, nil)
	}
	return done, nil
}

// apply evolves the entity by the facts that were just appended, and starts their effects.
func (e *entityActor) apply(req *request, d actors.Decision, commit *postCommit) {
	// The facts become durable even if Evolve or React panics, so the post-commit action must run in any case.
	commit.adopt(req, d, e.job)
	defer commit.arrive()
	for _, f := range d.Facts {
		if err := e.entity.Evolve(f); err != nil {
			e.loaded = false
			panic(fmt.Errorf("evolve %s: %w", e.stream, err))
		}
	}
	e.react(req, d, commit)
}

// completeWritten completes a request whose append reported an error, but whose facts were found when the entity was
// reloaded. They are durable, and the state includes them.
func (e *entityActor) completeWritten(req *request, d actors.Decision) {
	commit := &postCommit{host: e.parent.host, entity: e.addr}
	commit.synced(nil)
	commit.adopt(req, d, e.job)
	defer commit.arrive()
	e.react(req, d, commit)
}

// react starts the internal effects of a decision, and leaves the external ones to the post-commit action.
func (e *entityActor) react(req *request, d actors.Decision, commit *postCommit) {
	h := e.parent.host
	h.counters.events.Add(int64(len(d.Facts)))
	h.checks.Allowances.Appended(e.entity, d.Facts)
	h.scans.noteAppend(e.addr)
	commit.effects = e.runInternalEffects(req.id, e.entity.React(d.Facts), false)
}
