package orchestrator

import (
	"context"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/holdings"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// This file keeps the facts of other members' jobs away from a lean member.
//
// A log cannot filter by shard, which is a hash of a stream's name. A lean member therefore subscribes to event types
// only, and the three projections that read the facts of every job are on standby (projections.Standby):
//
//	projection  while it rests                     follows the log
//	open work   copies a full member's state       for a takeover
//	usage       copies a full member's state       while a tenant has a quota, and for a report
//	holdings    a full member answers in its place while this member carries out deletions
//
// Each of them also follows the log while no full member answers, so a lean member depends on none.

// A standby is a projection of a lean member. It implements projections.Standby.
type standby struct {
	projections.Projection
	projections.Batcher
	needed  func() bool
	refresh func(context.Context) error
}

func (s standby) Needed() bool                      { return s.needed() }
func (s standby) Refresh(ctx context.Context) error { return s.refresh(ctx) }

// putOnStandby returns the form in which a lean member runs a projection.
func (o *Orchestrator) putOnStandby(p projections.Projection) projections.Projection {
	full := fullMembers{o}
	s := standby{Projection: p, needed: full.absent}
	s.Batcher, _ = p.(projections.Batcher)
	switch p.Name() {
	case o.views.open.Name():
		s.refresh = func(ctx context.Context) error { return full.copyInto(ctx, o.views.open) }
	case o.views.quotas.Usage.Name():
		s.needed = func() bool { return full.absent() || o.views.quotas.Usage.HasQuotas() }
		s.refresh = func(ctx context.Context) error { return full.copyInto(ctx, o.views.quotas.Usage) }
	case holdingsProjection:
		s.needed = func() bool { return full.absent() || o.deleter.Leads() }
		s.refresh = func(context.Context) error { return nil } // The index is too large to copy.
	default:
		return p
	}
	return s
}

// followTenantChanges brings the usage up to date after each change of a tenant, until ctx is done. A resting
// projection would pass a new weight or quota to the dispatcher only after its next refresh.
func (o *Orchestrator) followTenantChanges(ctx context.Context) {
	changed := make(chan struct{}, 1)
	defer o.host.Observe(func(to actors.Address, _ []events.Fact) {
		if to.Room == actors.TenantType {
			select {
			case changed <- struct{}{}:
			default:
			}
		}
	})()
	for ctx.Err() == nil { // The first round covers the changes before the observer.
		if o.views.quotas.CatchUp(ctx) != nil {
			_ = ctxtime.Sleep(ctx, time.Second)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// holdingsProjection is the name of the projection that advances the holdings.
const holdingsProjection = "holdings"

// leanHoldings answers the questions of clients' requests about content. Each answer reflects everything that was in
// the log when it was asked for, whichever member gives it.
type leanHoldings struct {
	own  *holdings.Index
	full fullMembers
}

func (o *Orchestrator) leanHoldings() leanHoldings {
	return leanHoldings{own: o.views.holdings, full: fullMembers{o}}
}

// ask returns the answer of a full member, or nil if this member's index has to answer. That is also the case while
// the index follows the log anyway.
func (h leanHoldings) ask(ctx context.Context, q *clusterv1.Query) *clusterv1.QueryAnswer {
	for _, s := range h.full.o.views.runner.Status() {
		if s.Name == holdingsProjection && s.Live {
			return nil
		}
	}
	answer, _ := h.full.query(ctx, q)
	return answer
}

func (h leanHoldings) StoredBytes(ctx context.Context, tenant string) (uint64, error) {
	if a := h.ask(ctx, storedQuery(tenant)); a != nil {
		return a.StoredBytes[tenant], nil
	}
	return h.own.StoredBytes(ctx, tenant)
}

func (h leanHoldings) AllStoredBytes(ctx context.Context) (map[string]uint64, error) {
	a := h.ask(ctx, storedQuery(""))
	switch {
	case a == nil:
		return h.own.AllStoredBytes(ctx)
	case a.StoredBytes == nil:
		return map[string]uint64{}, nil
	}
	return a.StoredBytes, nil
}

// maxHoldsSums is the number of blobs in one query, which keeps it below 1 MiB.
const maxHoldsSums = 1 << 14

func (h leanHoldings) Holds(ctx context.Context, tenant string, sums [][32]byte) (held []bool, err error) {
	for part := range slices.Chunk(sums, maxHoldsSums) {
		a := h.ask(ctx, holdsQuery(tenant, part))
		if len(a.GetHeld()) != len(part) {
			return h.own.Holds(ctx, tenant, sums)
		}
		held = append(held, a.Held...)
	}
	return held, nil
}

func (h leanHoldings) User(ctx context.Context, sum [32]byte, tenants []string) (string, error) {
	q := &clusterv1.Query{Kind: &clusterv1.Query_User{User: &clusterv1.UserQuery{Sha256: sum[:], Tenants: tenants}}}
	if a := h.ask(ctx, q); a != nil {
		return a.User, nil
	}
	return h.own.User(ctx, sum, tenants)
}

func storedQuery(tenant string) *clusterv1.Query {
	return &clusterv1.Query{Kind: &clusterv1.Query_Stored{Stored: &clusterv1.StoredQuery{Tenant: tenant}}}
}

func holdsQuery(tenant string, sums [][32]byte) *clusterv1.Query {
	q := &clusterv1.HoldsQuery{Tenant: tenant}
	for i := range sums {
		q.Sha256 = append(q.Sha256, sums[i][:])
	}
	return &clusterv1.Query{Kind: &clusterv1.Query_Holds{Holds: q}}
}
