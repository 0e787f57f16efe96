package host

import (
	"context"

	"github.com/shardy-network/orchestrator/events"
)

// A ContentGate keeps facts that use content out of the log while that content may be erased. The
// host calls leave once it has passed the admitted facts to the log, or has given up. After an append
// with an unknown outcome, it first reads the stream again.
type ContentGate interface {
	// Enter admits the facts of a decision, or returns nil if they need Check. It MUST NOT block.
	Enter(stream string, facts []events.Fact) (leave func())
	// Check admits the facts or returns the refusal. It may read from the log and the blob store.
	Check(ctx context.Context, stream string, facts []events.Fact) (leave func(), err error)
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
	}
}
