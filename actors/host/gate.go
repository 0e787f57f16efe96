package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// A ContentGate keeps facts that use content out of the log while that content may be erased. The
// host calls leave once it has passed the admitted facts to the log, or has given up. After an append
// with an unknown outcome, it first makes sure that facts which use content can no longer arrive.
type ContentGate interface {
	// Enter admits the facts of a decision, or returns nil if they need Check. It MUST NOT block.
	Enter(stream string, facts []events.Fact) (leave func())
	// Check admits the facts or returns the refusal. It may read from the log and the blob store.
	Check(ctx context.Context, stream string, facts []events.Fact) (leave func(), err error)
}

// A leasedGate is a ContentGate that also serves logs that cannot fence. Erasures do not wait for a process that was
// replaced, and such a log accepts its facts even after their content has been erased.
type leasedGate interface {
	// Lease returns the time before which facts that are admitted from now on must be in the log. It MUST NOT block.
	Lease() time.Time
	// Confirm returns a refusal if facts that are in the log may have lost their content. lease is the result of Lease
	// from before their admission, or zero if that is unknown. Confirm may read from the log and the blob store.
	Confirm(ctx context.Context, lease time.Time, stream string, facts []events.Fact) error
}

// leasedGateOf returns the host's gate if its appends need confirmation, and otherwise nil.
func leasedGateOf(h *Host) leasedGate {
	if _, embedded := h.commits.(*aheadCommitter); embedded || h.cfg.Fence != nil {
		return nil
	}
	gate, _ := h.cfg.Gate.(leasedGate)
	return gate
}

// gateLease returns the argument of confirmContent for the facts that pass the gate next.
func (h *Host) gateLease() time.Time {
	if h.leasedGate == nil {
		return time.Time{}
	}
	return h.leasedGate.Lease()
}

// confirmContent returns an error if durable facts must not be acknowledged, because their sender has to store their
// content again. Besides actors.ErrErasing, the error matches ErrFenced, which tells it from a refusal without effect.
func (e *entityActor) confirmContent(lease time.Time, facts []events.Fact) error {
	h := e.parent.host
	if h.leasedGate == nil || !slices.ContainsFunc(facts, e.usesContent) {
		return nil
	}
	if err := h.leasedGate.Confirm(h.ctx, lease, e.stream, facts); err != nil {
		return fmt.Errorf("the command was recorded late, possibly because %w: %w", ErrFenced, err)
	}
	return nil
}

func (e *entityActor) usesContent(fact events.Fact) bool {
	content := catalog.Content(e.stream, fact)
	return len(content.Blobs) > 0 || content.Manifest != nil
}

// passGate returns the function to call after the append of the facts, or their refusal.
func (e *entityActor) passGate(facts []events.Fact) (leave func(), refusal error) {
	h := e.parent.host
	if h.cfg.Gate == nil {
		return func() {}, nil
	}
	if leave := h.cfg.Gate.Enter(e.stream, facts); leave != nil {
		return leave, nil
	}
	e.mayBlock()
	return h.cfg.Gate.Check(h.ctx, e.stream, facts)
}

// leaveUnconfirmed leaves the gate for an append whose outcome was unknown, if there is one.
func (e *entityActor) leaveUnconfirmed() {
	if e.leaveGate != nil {
		e.leaveGate()
		e.leaveGate = nil
		e.inFlight = events.Batch{}
	}
}

// noteInFlight keeps an append that a remote log has not answered, if the gate protects its content.
func (e *entityActor) noteInFlight(facts []events.Fact, drafts []events.Draft) {
	h := e.parent.host
	_, embedded := h.commits.(*aheadCommitter)
	if h.cfg.Gate != nil && !embedded && slices.ContainsFunc(facts, e.usesContent) {
		e.inFlight = events.Batch{Stream: e.stream, Want: e.expect, Events: cloneDrafts(drafts)}
	}
}

// settleInFlight repeats the append that noteInFlight has kept. A read that misses it proves nothing: it could arrive
// later, after its content was erased. Once the log has answered the repetition, the stream has left the expected
// revision, or the log refuses both appends. The caller must then load the entity again.
func (e *entityActor) settleInFlight(owner *shard) error {
	h := e.parent.host
	if len(e.inFlight.Events) == 0 {
		return nil
	}
	e.mayBlock()
	if h.clustered() && h.cfg.Fence == nil { // If this member was replaced meanwhile, erasures have not waited for it.
		stillOwner := owner.stillOwner()
		last, _, err := logread.Optional(h.cfg.Log, stillOwner.Stream).Last(h.ctx)
		if err != nil || events.At(last.Rev) != stillOwner.Want {
			return err
		}
	}
	e.expect = e.inFlight.Want
	direct := syncCommitter{host: h}
	if _, err := direct.append(e, owner, e.inFlight.Events); unavailable(err) {
		return err
	}
	e.inFlight = events.Batch{}
	return nil
}
