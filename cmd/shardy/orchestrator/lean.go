package orchestrator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/projections"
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
//	holdings    a full member answers in its place during an upgrade, if deletions fall to this member
//
// Each of them also follows the log while there is no full member, so a lean member depends on none. The holdings can
// be far behind by then, so deletions and questions go to a full member as soon as there is one again.
//
// The host receives the verdicts of other members only while they are watched (host.Cluster.WatchedVerdictsOnly).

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

// deletionLeader implements deleter.Config.Leader.
func (o *Orchestrator) deletionLeader() string {
	state, _ := o.member.List()
	return deletionLeader(state)
}

// deletionLeader returns the oldest full member of a cluster that also has lean ones, whose holdings rest. Otherwise
// it returns "". It also does that while a member of an earlier release would not follow this choice.
func deletionLeader(s cluster.State) string {
	isLean := func(m cluster.Member) bool { return m.Seat.GetLean() }
	if s.Rules() < horizon.Rules || !slices.ContainsFunc(s.Members, isLean) {
		return ""
	}
	for _, m := range s.Members {
		if !isLean(m) {
			return m.Node
		}
	}
	return ""
}

// An answerFunc answers a query.
type answerFunc func(context.Context, *clusterv1.Query) (*clusterv1.QueryAnswer, error)

// leanHoldings answers the questions of clients' requests about content. Each answer reflects everything that was in
// the log when it was asked for, whichever member gives it.
type leanHoldings struct {
	full, own answerFunc
	ownIsLive func() bool // reports whether this member's index follows the log anyway
}

func (o *Orchestrator) leanHoldings() leanHoldings {
	return leanHoldings{full: fullMembers{o}.query, own: o.views.answer, ownIsLive: func() bool {
		return slices.ContainsFunc(o.views.runner.Status(), func(s projections.Status) bool {
			return s.Name == holdingsProjection && s.Live
		})
	}}
}

// ask returns the answer of a full member, or that of this member's index. The index may have weeks of events to
// read, and continues where it was interrupted. So ask tries both in turn, and gives the index twice as long each time.
func (h leanHoldings) ask(ctx context.Context, q *clusterv1.Query) (*clusterv1.QueryAnswer, error) {
	for timeout := time.Second; !h.ownIsLive(); timeout *= 2 {
		if answer, err := h.full(ctx, q); err == nil {
			return answer, nil
		}
		limited, cancel := context.WithTimeout(ctx, timeout)
		answer, err := h.own(limited, q)
		timedOut := err != nil && limited.Err() != nil && ctx.Err() == nil
		cancel()
		if !timedOut {
			return answer, err
		}
	}
	return h.own(ctx, q)
}

func (h leanHoldings) StoredBytes(ctx context.Context, tenant string) (uint64, error) {
	a, err := h.ask(ctx, storedQuery(tenant))
	return a.GetStoredBytes()[tenant], err
}

func (h leanHoldings) AllStoredBytes(ctx context.Context) (map[string]uint64, error) {
	a, err := h.ask(ctx, storedQuery(""))
	if a.GetStoredBytes() == nil {
		return map[string]uint64{}, err
	}
	return a.StoredBytes, err
}

// maxHoldsSums is the number of blobs in one query, which keeps it below 1 MiB.
const maxHoldsSums = 1 << 14

func (h leanHoldings) Holds(ctx context.Context, tenant string, sums [][32]byte) (held []bool, err error) {
	for part := range slices.Chunk(sums, maxHoldsSums) {
		a, err := h.ask(ctx, holdsQuery(tenant, part))
		if err != nil {
			return nil, err
		}
		if len(a.Held) != len(part) {
			return nil, fmt.Errorf("a cluster member has given %d answers about %d blobs", len(a.Held), len(part))
		}
		held = append(held, a.Held...)
	}
	return held, nil
}

func (h leanHoldings) User(ctx context.Context, sum [32]byte, tenants []string) (string, error) {
	a, err := h.ask(ctx, &clusterv1.Query{Kind: &clusterv1.Query_User{User: &clusterv1.UserQuery{Sha256: sum[:], Tenants: tenants}}})
	return a.GetUser(), err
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
