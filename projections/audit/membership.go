package audit

import (
	"context"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// revocationDelay is how long after the end of a membership a dispatch to that worker is not a divergence. The
// dispatcher learns of the end asynchronously, and the members of a cluster have separate clocks.
const revocationDelay = time.Minute

// poolHistory holds the memberships of one pool over time.
type poolHistory struct {
	next         uint64                   // the revision at which reading continues
	byWorker     map[string][]*membership // in the order of the log
	byInvitation map[string][]*membership
}

// A membership lasts from an enrolment until the worker's next enrolment, its removal or the invitation's revocation.
type membership struct {
	from, until events.Position // until is 0 while the membership lasts
	untilUs     int64
}

// verifyMembership checks that a slot of a job with a pool was dispatched to a member of that pool.
func (x *evidenceVerifier) verifyMembership(
	ctx context.Context, r *events.Record, name string, f *eventv1.AssignmentDispatched,
) error {
	if name == "" || x.pools == nil {
		return nil
	}
	h := x.pools[name]
	if h == nil {
		h = &poolHistory{byWorker: map[string][]*membership{}, byInvitation: map[string][]*membership{}}
		x.pools[name] = h
	}
	envelope, _ := events.DecodeEnvelope(*r) // The first pass has reported a malformed one.
	if h.covers(f.GetWorker(), r.Pos, envelope.GetCommand().GetAtUs()) {
		return nil
	}
	if err := h.read(ctx, x.log, name); err != nil { // The log may have grown since the last read.
		return err
	}
	if !h.covers(f.GetWorker(), r.Pos, envelope.GetCommand().GetAtUs()) {
		x.found.add(r, Membership,
			"the job is restricted to pool %q, but the slot was assigned to worker %x, which was not a member",
			name, f.GetWorker())
	}
	return nil
}

func (h *poolHistory) covers(worker []byte, at events.Position, atUs int64) bool {
	for _, m := range h.byWorker[string(worker)] {
		if m.from < at && (m.until == 0 || at < m.until || atUs < m.untilUs+revocationDelay.Microseconds()) {
			return true
		}
	}
	return false
}

// read adds the rest of the pool's stream.
func (h *poolHistory) read(ctx context.Context, log Streams, name string) error {
	stream := pool.Address(name).Stream()
	for r, err := range logread.Deletable(log, stream).Entries(ctx, events.Span{From: h.next}) {
		if err != nil {
			return fmt.Errorf("read %s: %w", stream, err)
		}
		h.next = r.Rev + 1
		switch f := r.Fact.(type) { // The first pass has reported a malformed record.
		case *eventv1.PoolWorkerEnrolled:
			endMemberships(h.byWorker[string(f.Worker)], r.Pos, f.AtUs)
			m := &membership{from: r.Pos}
			h.byWorker[string(f.Worker)] = append(h.byWorker[string(f.Worker)], m)
			h.byInvitation[f.Invitation] = append(h.byInvitation[f.Invitation], m)
		case *eventv1.PoolWorkerRemoved:
			endMemberships(h.byWorker[string(f.Worker)], r.Pos, f.AtUs)
		case *eventv1.PoolInvitationRevoked:
			endMemberships(h.byInvitation[f.Id], r.Pos, f.AtUs)
		}
	}
	return nil
}

func endMemberships(list []*membership, at events.Position, atUs int64) {
	for _, m := range list {
		if m.until == 0 {
			m.until = at
			m.untilUs = atUs
		}
	}
}
