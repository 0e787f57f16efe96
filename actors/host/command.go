package host

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/events"
)

// This file is the command loop. It names no entity type and no mode: see hooks, package declare and committer.

// maxConflicts is how many times a command is decided before revision conflicts make it fail.
const maxConflicts = 5

// handle completes a request, retrying it across outages of the log. A request whose caller can
// retry (see requestKind.failsFast) gets its error at once. Even then, if the outcome of its append
// is unknown, handle searches the stream for the facts after the outage, so that their effects are
// not lost. unconfirmed is nil, or a decision on the request whose append has an unknown outcome.
func (e *entityActor) handle(req *request, unconfirmed *actors.Decision) {
	if req.task != nil {
		e.task = req.task
	}
	defer e.leaveUnconfirmed()
	for try := 0; ; try++ {
		var err error
		if unconfirmed, err = e.attempt(req, unconfirmed); err == nil {
			return
		}
		// Another member has taken the shard. Nothing was written, so the request is passed to the
		// new owner.
		if e.parent.host.clustered() && errors.Is(err, ErrFenced) {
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
		if !req.kind.failsFast() && !catalog.KeepsTime(req.cmd) {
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
	if req.kind == kindQuery {
		return nil, req.query(e, req)
	}
	if req.load == checkDuplicate {
		if duplicate, err := e.replyIfDuplicate(req); duplicate || err != nil {
			return nil, err
		}
	}
	if req.kind == kindReload {
		req.kind = kindInternal
		e.loaded = false
	}
	if e.loaded {
		return e.decide(req, stateInMemory)
	}
	if req.load.guesses() {
		e.entity = e.kind.Open(e.addr.ID)
		e.expect = events.Absent
		e.loaded = true
		return e.decide(req, stateGuessed)
	}
	if err := e.load(nil); err != nil {
		return nil, err
	}
	e.repeatEffectsFor(req)
	// If the command only asks for the effects to be repeated, that has just been done.
	if catalog.Role(req.cmd) == declare.Reopens && e.expect != events.Absent {
		req.reply(nil, nil)
		return nil, nil
	}
	return e.decide(req, stateRead)
}

// resolve reloads the entity after an append with an unknown outcome. It reports whether the request is finished; if
// not, the command must be decided again.
func (e *entityActor) resolve(req *request, d actors.Decision) (finished bool, err error) {
	if err := e.settleInFlight(req.shard); err != nil {
		return false, err
	}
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

// decideCommand completes a request with the rules in force and the host's inputs, and passes it to the entity.
func (e *entityActor) decideCommand(req *request) (actors.Decision, error) {
	req.rules = e.parent.host.Rules()
	e.hooks.prepare(e, req)
	return e.entity.Decide(req.rules, req.cmd)
}

// decide decides a request on the loaded state and appends its facts.
func (e *entityActor) decide(req *request, source stateSource) (*actors.Decision, error) {
	for range maxConflicts {
		d, refusal := e.decideCommand(req)
		lease := e.parent.host.gateLease()
		var leave func()
		if refusal == nil && len(d.Facts) > 0 {
			leave, refusal = e.passGate(d.Facts)
			if unavailable(refusal) { // The gate could not read the log, which says nothing about the command.
				return nil, refusal
			}
		}
		if refusal != nil && source == stateInMemory && req.kind.failsFast() && e.parent.host.clustered() {
			if err := e.refresh(); err != nil {
				return nil, err
			}
			return e.decide(req, stateRead)
		}
		if refusal != nil || len(d.Facts) == 0 {
			if source != stateGuessed {
				return nil, e.replyWithoutFacts(req, d, refusal)
			}
			req.load = loadIfNeeded
			e.loaded = false
			return e.attempt(req, nil)
		}
		source = stateRead // If the append conflicts, the stream is read again.
		commit := &postCommit{host: e.parent.host, entity: e.addr}
		switch outcome, err := e.append(req, d, commit, leave); {
		case outcome == notAttempted:
			return nil, err
		case outcome == streamDropped:
			e.loaded = false
			return nil, e.replyWithoutFacts(req, d, fmt.Errorf("%w: %s", actors.ErrDeleted, err))
		case outcome == unknown:
			return new(d), err
		case outcome == appended:
			commit.confirm(e, lease)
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
		e.hooks.refuse(e, req, refusal)
		return nil
	}
	e.repeatAll(req.id, d.Effects)
	req.reply(d.Reply, nil)
	return nil
}

type appendOutcome int

const (
	appended       appendOutcome = iota
	alreadyWritten               // The stream has the facts of an earlier try of the command. The entity was reloaded.
	conflicted                   // Another writer changed the stream. The entity was reloaded.
	notAttempted                 // An error occurred before the facts were sent to the log.
	unknown                      // The facts may be in the log, or may still arrive there.
	streamDropped                // The log has dropped the stream with old history, and cannot begin it again.
)

var encoders = sync.Pool{New: func() any { return new(events.Encoder) }}

// append writes the facts of one decision at the expected revision. If the outcome is appended,
// commit has adopted the decision, and the log calls commit.synced when the facts are durable. It
// leaves the gate when it returns, unless the facts may still arrive in the log.
func (e *entityActor) append(
	req *request, d actors.Decision, commit *postCommit, leaveGate func(),
) (outcome appendOutcome, err error) {
	defer func() {
		if outcome == unknown {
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
	sent, err := e.parent.host.commits.commit(e, pendingCommit{req: req, decision: d, drafts: drafts, post: commit})
	switch {
	case err == nil:
		return appended, nil
	case !sent:
		return notAttempted, err
	case unavailable(err):
		e.noteInFlight(d.Facts, drafts)
		return unknown, err
	case isNotFound(err) && errors.Is(err, events.ErrDeleted):
		return streamDropped, err
	default:
		return e.examineFailure(req, err)
	}
}

func (e *entityActor) origin(req *request) events.Origin {
	return events.Origin{
		ID:      req.id,
		Command: req.cmd,
		Node:    e.parent.host.cfg.Node,
		Epoch:   req.shard.epoch,
		Rules:   req.rules,
	}
}

// examineFailure finds out what has become of an append that the log has answered with an error.
func (e *entityActor) examineFailure(req *request, err error) (appendOutcome, error) {
	if isConflict(err) {
		e.parent.host.counters.conflicts.Add(1)
	}
	switch written, findErr := e.reloadAndFind(req); {
	case findErr != nil:
		return unknown, errors.Join(err, findErr)
	case written:
		return alreadyWritten, nil
	case errors.Is(err, events.ErrConflict):
		e.repeatEffects()
		return conflicted, nil
	}
	e.loaded = false
	return unknown, err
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
	e.entity = entity
	e.loaded = true
	req.load = loadIfNeeded
	if !wasLoaded {
		e.repeatEffects()
	}
	if !done {
		return false, nil
	}
	if refusal := e.confirmContent(time.Time{}, first.Facts); refusal != nil {
		req.reply(nil, refusal)
	} else {
		req.reply(first.Reply, nil)
	}
	return true, nil
}

// apply evolves the entity by the facts that were just appended, and starts their effects.
func (e *entityActor) apply(req *request, d actors.Decision, commit *postCommit) {
	// The facts become durable even if Evolve or React panics, so the post-commit action must run in any case.
	defer commit.arrive()
	defer func() { e.ticket = nil }()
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
	commit.adopt(req, d, e.task)
	commit.confirm(e, time.Time{})
	defer commit.arrive()
	e.react(req, d, effects, commit)
}

// react starts the internal effects of a decision. It stores the external ones in commit, which
// runs them when the facts are durable.
func (e *entityActor) react(req *request, d actors.Decision, effects []actors.Effect, commit *postCommit) {
	h := e.parent.host
	h.counters.events.Add(int64(len(d.Facts)))
	e.hooks.appended(e, d.Facts)
	h.scans.noteAppend(e.addr)
	commit.effects = e.runInternalEffects(req.id, effects, false)
}
