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
	"github.com/shardy-network/orchestrator/actors/host/internal/ahead"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// errFailed is the reply to a request whose handling panicked.
var errFailed = errors.New("entity panicked")

// restarted is the message that makes an actor load its entity after a panic, so that any effects
// that were lost are repeated.
type restarted struct{ addr actors.Address }

// maxConflicts is how many times a command is decided before revision conflicts make it fail.
const maxConflicts = 5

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
	stream string

	// The actor's goroutine owns the fields below. If loaded is set, entity is the result of
	// applying the stream's facts up to the revision in expect.
	entity   actors.Entity
	expect   events.Expect
	loaded   bool
	job      *jobContext
	ticket   *ahead.Ticket // the append of the current decision, if it is in a chain
	blocking bool          // whether the goroutine has left the host's queue; see mayBlock
	held     *heldResult   // see paired.go; nil unless a request waits for the next one
	deadline *deadline     // the deadline that the entity armed last; nil if there is none, or if deadlines.parked holds it

	leaveGate func() // set while the outcome of an append is unknown
}

func (e *entityActor) Receive(ctx actor.Context) {
	defer e.logPanic(ctx)
	defer e.rejoin()
	switch m := ctx.Message().(type) {
	case *request:
		e.process(ctx.Self(), m)
	case *heldResult:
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

// mayBlock must be called before the actor waits for a remote log. In modePipelined the actors share a few goroutines, and
// the others then continue on another one.
func (e *entityActor) mayBlock() {
	if h := e.parent.host; h.mode == modePipelined && !e.blocking {
		e.blocking = true
		h.queue.Leave()
	}
}

func (e *entityActor) rejoin() {
	if e.blocking {
		e.blocking = false
		e.parent.host.queue.Rejoin()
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
	e.handleOrHold(self, req)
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
		e.entity, e.expect, e.loaded = entity, events.Absent, true
		return nil
	case err != nil:
		return fmt.Errorf("load %s: %w", e.stream, err)
	}
	e.entity, e.expect, e.loaded = entity, events.At(rev), true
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
	if e.addr.Room == actors.WorkerType && each == nil {
		return foldWorker(h.ctx, h.cfg.Log, e.stream, entity)
	}
	return fold(h.ctx, h.cfg.Log, e.stream, entity, each)
}

// awaitDurable returns when the entity's facts are durable.
func (e *entityActor) awaitDurable() error {
	if e.chained() {
		return e.awaitChain()
	}
	h := e.parent.host
	return h.log.StreamSynced(h.ctx, e.stream)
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
// it is reopened explicitly. A job whose verdict is reused or sampled, or whose content is deleted, repeats
// nothing, because its report would load its own pipeline again for every batch of such commands.
// Neither does a job whose correction is confirmed, because the pipelines have just handled its report.
func (e *entityActor) repeatEffectsFor(req *request) {
	switch {
	case !e.entity.Done() || reopens(req.cmd):
		e.repeatEffects()
	case !repeatsNothing(req.cmd):
		e.repeatEffectsExcept(cancels)
	}
}

// repeatsNothing reports whether a finished job that is loaded for the command repeats no effects.
func repeatsNothing(c *eventv1.Command) bool {
	return c.GetReuseVerdict() != nil || c.GetReviewJob().GetSample() != "" || c.GetDeleteContent() != nil || c.GetConfirmCorrection() != nil
}

func (e *entityActor) repeatEffectsExcept(skip func(actors.Effect) bool) {
	rev, exists := e.expect.Rev()
	if !exists {
		return
	}
	id := events.NewCommandID([]byte("load"), []byte(e.stream), fmt.Append(nil, rev))
	e.repeatAll(id, slices.DeleteFunc(e.entity.React(nil), skip))
}

// handle completes a request, retrying it across outages of the log. A request whose caller can
// retry (see requestKind.failsFast) gets its error at once. Even then, if the outcome of its append
// is unknown, handle searches the stream for the facts after the outage, so that their effects are
// not lost. unconfirmed is nil, or a decision on the request whose append has an unknown outcome.
func (e *entityActor) handle(req *request, unconfirmed *actors.Decision) {
	if req.job != nil {
		e.job = req.job
	}
	defer e.leaveUnconfirmed()
	for try := 0; ; try++ {
		var err error
		if unconfirmed, err = e.attempt(req, unconfirmed); err == nil {
			return
		}
		// Another member has taken the shard. Nothing was written, so the request is passed to the
		// new owner.
		if e.parent.host.mode.clustered() && errors.Is(err, ErrFenced) {
			e.loaded = false
			if req.kind != kindTimer {
				req.shard.redirect(req)
			}
			return
		}
		if req.kind.failsFast() && unavailable(err) || !unavailable(err) && e.parent.host.ctx.Err() == nil {
			req.reply(nil, err)
		}
		// The caller has its error and no append was attempted, so there is no outcome to find out
		// after the outage.
		if req.kind.failsFast() && unconfirmed == nil && unavailable(err) {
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
		// Leave the command of a fail-fast request alone. That request has been answered already,
		// so the command belongs to the caller again.
		if !req.kind.failsFast() {
			req.cmd.AtUs = e.parent.host.wallUs() // The duration of the outage must not count against any deadline.
		}
	}
}

// postponeTimer moves a deadline that expired during an outage to the end of the grace period after
// it.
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
		e.leaveUnconfirmed()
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
		return e.decide(req, stateInMemory)
	}
	if req.load.guesses() {
		e.entity, e.expect, e.loaded = e.kind.Open(e.addr.ID), events.Absent, true
		return e.decide(req, stateGuessed)
	}
	if err := e.load(nil); err != nil {
		return nil, err
	}
	e.repeatEffectsFor(req)
	// If the command only asks for the effects to be repeated, that has just been done.
	if reopens(req.cmd) && e.expect != events.Absent {
		req.reply(nil, nil)
		return nil, nil
	}
	return e.decide(req, stateRead)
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
	// A stream that was assumed to be empty may have had earlier facts, whose effects were never
	// repeated.
	if req.load.guesses() {
		e.repeatEffects()
	}
	if req.kind == kindTimer {
		e.postponeTimer(req)
		return true, nil
	}
	// A fail-fast caller has been given the error already, so its command is not decided again.
	return req.kind.failsFast(), nil
}

// A stateSource says where the state for a decision comes from.
type stateSource uint8

const (
	// stateRead was read from the stream for this request.
	stateRead stateSource = iota
	// stateInMemory remains from earlier requests. In a cluster, another member may have appended
	// since, which only an append would reveal. An external caller is therefore refused only after
	// the stream has been read again.
	stateInMemory
	// stateGuessed assumes that the stream is empty. Only an append can confirm that guess, so a
	// decision without facts is made again on the real state.
	stateGuessed
)

// decide decides a request on the loaded state and appends its facts.
func (e *entityActor) decide(req *request, source stateSource) (*actors.Decision, error) {
	for range maxConflicts {
		e.parent.host.checks.Allowances.Draw(e.entity, req.cmd)
		req.rules = e.parent.host.Rules()
		d, refusal := e.entity.Decide(req.rules, req.cmd)
		var leave func()
		if refusal == nil && len(d.Facts) > 0 {
			leave, refusal = e.passGate(d.Facts)
			if unavailable(refusal) { // The gate could not read the log, which says nothing about the command.
				return nil, refusal
			}
		}
		if refusal != nil && source == stateInMemory && req.kind.failsFast() && e.parent.host.mode.clustered() {
			if err := e.refresh(); err != nil {
				return nil, err
			}
			return e.decide(req, stateRead)
		}
		if refusal != nil || len(d.Facts) == 0 {
			if source != stateGuessed {
				return nil, e.replyWithoutFacts(req, d, refusal)
			}
			req.load, e.loaded = loadIfNeeded, false
			return e.attempt(req, nil)
		}
		source = stateRead // If the append conflicts, the stream is read again.
		e.parent.host.postCommits.awaitCapacity()
		commit := &postCommit{host: e.parent.host, entity: e.addr}
		switch outcome, err := e.append(req, d, commit, leave); {
		case outcome == notAttempted:
			return nil, err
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
	return nil, fmt.Errorf("%s: gave up after %d concurrent writes: %w", e.stream, maxConflicts, events.ErrConflict)
}

// refresh loads the entity again, and repeats its effects if another member has appended to it.
func (e *entityActor) refresh() error {
	before := e.expect
	err := e.load(nil)
	if err == nil && e.expect != before {
		e.repeatEffects()
	}
	return err
}

// replyWithoutFacts answers a request that writes nothing: a refusal or a duplicate. The reply
// depends on earlier facts, so it waits until they are durable.
func (e *entityActor) replyWithoutFacts(req *request, d actors.Decision, refusal error) error {
	if err := e.awaitDurable(); err != nil {
		return err
	}
	if refusal != nil {
		e.parent.host.refuse(req, refusal)
		return nil
	}
	e.repeatAll(req.id, d.Effects)
	req.reply(d.Reply, nil)
	return nil
}

// reopens reports whether a command asks only for the repetition of effects, which loading an
// entity does anyway.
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
	alreadyWritten               // The stream has the facts of an earlier try of the command. The entity was reloaded.
	conflicted                   // Another writer changed the stream. The entity was reloaded.
	notAttempted                 // An error occurred before the facts were sent to the log.
)

var encoders = sync.Pool{New: func() any { return new(events.Encoder) }}

// append writes the facts of one decision at the expected revision. If the outcome is appended,
// commit has adopted the decision, and the log calls commit.synced when the facts are durable. It
// leaves the gate when it returns, unless the facts may still arrive in the log.
func (e *entityActor) append(req *request, d actors.Decision, commit *postCommit, leaveGate func()) (outcome appendOutcome, err error) {
	defer func() {
		if err != nil && outcome != notAttempted {
			e.leaveGate = leaveGate
		} else {
			leaveGate()
		}
	}()
	encoder := encoders.Get().(*events.Encoder)
	defer encoders.Put(encoder)
	drafts, err := encoder.Encode(e.origin(req), d.Facts)
	if err != nil {
		return notAttempted, err
	}
	if e.mayRunAhead(req) {
		switch err := e.appendToChain(req, d, drafts, commit); {
		case err == nil:
			return appended, nil
		case !errors.Is(err, ahead.ErrNoSpace):
			return notAttempted, err
		}
	}
	if e.chained() { // A synchronous append must not overtake the chain.
		if err := e.awaitChain(); err != nil {
			return notAttempted, err
		}
	}
	return e.appendDirectly(req, d, drafts, commit)
}

func (e *entityActor) origin(req *request) events.Origin {
	return events.Origin{ID: req.id, Command: req.cmd, Node: e.parent.host.cfg.Node, Epoch: req.shard.epoch, Rules: req.rules}
}

// write appends drafts to the entity's stream at the expected revision, through the log of its shard.
func (e *entityActor) write(s *shard, synced func(error), drafts []events.Draft) (events.Appended, error) {
	e.mayBlock()
	h := e.parent.host
	ctx := h.ctx
	if h.cfg.AppendTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, h.cfg.AppendTimeout)
		defer cancel()
	}
	return s.log.AppendAhead(ctx, e.stream, e.expect, synced, drafts...)
}

// appendDirectly is append for facts that are not in a chain.
func (e *entityActor) appendDirectly(req *request, d actors.Decision, drafts []events.Draft, commit *postCommit) (appendOutcome, error) {
	h := e.parent.host
	at, err := e.write(req.shard, commit.synced, drafts)
	if err == nil {
		e.expect = events.At(at.Rev)
		h.appended(e.addr, at.Pos, d.Facts)
		commit.adopt(req, d, e.job)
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

// reloadAndFind reloads the entity and reports whether its stream has the request's facts. An
// append that returned an error may have been written, by this try or by an earlier one whose reply
// was lost.
func (e *entityActor) reloadAndFind(req *request) (written bool, err error) {
	err = e.load(func(r events.Record) { written = written || r.ID.Command() == req.id })
	return written, err
}

// replyIfDuplicate reloads the entity and answers the request if it has been applied before, by
// this process or by a previous owner of the shard. It obtains the original reply by deciding the
// command again on the state that preceded its facts.
func (e *entityActor) replyIfDuplicate(req *request) (done bool, err error) {
	wasLoaded := e.loaded
	e.loaded = false
	entity := e.kind.Open(e.addr.ID)
	var first actors.Decision
	rev, err := e.fold(entity, func(r events.Record) {
		if !done && r.ID.Command() == req.id {
			done = true
			first, _ = entity.Decide(e.parent.host.Rules(), req.cmd)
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
	defer commit.arrive()
	defer func() { e.ticket = nil }()
	if _, submitted := d.Facts[0].(*eventv1.JobSubmitted); submitted && e.chained() {
		e.parent.noteSubmitted(e.entry)
	}
	e.evolve(d.Facts)
	e.react(req, d, e.entity.React(d.Facts), commit)
}

func (e *entityActor) evolve(facts []events.Fact) {
	for _, f := range facts {
		if err := e.entity.Evolve(f); err != nil {
			e.loaded = false
			panic(fmt.Errorf("evolve %s: %w", e.stream, err))
		}
	}
}

// completeWritten completes a request whose append reported an error, but whose facts were found when the entity was
// reloaded.
func (e *entityActor) completeWritten(req *request, d actors.Decision) {
	e.completeDurable(req, d, e.entity.React(d.Facts))
}

// completeDurable completes a request whose facts are durable, and are included in the state.
func (e *entityActor) completeDurable(req *request, d actors.Decision, effects []actors.Effect) {
	commit := &postCommit{host: e.parent.host, entity: e.addr}
	commit.synced(nil)
	commit.adopt(req, d, e.job)
	defer commit.arrive()
	e.react(req, d, effects, commit)
}

// react starts the internal effects of a decision. It stores the external ones in commit, which
// runs them when the facts are durable.
func (e *entityActor) react(req *request, d actors.Decision, effects []actors.Effect, commit *postCommit) {
	h := e.parent.host
	h.counters.events.Add(int64(len(d.Facts)))
	h.checks.Allowances.Appended(e.entity, d.Facts)
	h.scans.noteAppend(e.addr)
	commit.effects = e.runInternalEffects(req.id, effects, false)
}
