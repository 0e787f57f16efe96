package orchestrator

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/gateway/operator"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file has both sides of the queries that lean members send to full ones. See lean.go.

// fullMembers sends queries to the other members that follow the whole log. It leaves out those of an earlier release.
type fullMembers struct{ o *Orchestrator }

// addresses returns those members in random order.
func (f fullMembers) addresses() (all []string) {
	if !f.o.hosting.Load() {
		return nil
	}
	peers := f.o.member.Peers()
	answers := func(m *eventv1.MemberJoined) bool {
		peer := peers[m.GetWho().GetNode()]
		return peer.AnswersQueries && peer.LogUnavailable == 0
	}
	for _, m := range f.o.cluster.responsivePeers(answers) {
		all = append(all, m.GetPeerId())
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// absent reports whether the cluster has no such member. One that is merely slow counts until the others remove it,
// because the lean members would otherwise add their reads to the load that has slowed it down.
func (f fullMembers) absent() bool {
	if !f.o.hosting.Load() {
		return true
	}
	state, _ := f.o.member.List()
	return !slices.ContainsFunc(state.Members, func(m cluster.Member) bool {
		return !m.Seat.GetLean() && m.Seat.GetRules() >= horizon.Rules
	})
}

// tryEach calls try with one address after another until it succeeds, and otherwise returns the last error.
func (f fullMembers) tryEach(ctx context.Context, try func(address string) error) error {
	err := operator.ErrNoFullNode
	for _, address := range f.addresses() {
		if err = try(address); err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

func (f fullMembers) query(ctx context.Context, q *clusterv1.Query) (answer *clusterv1.QueryAnswer, err error) {
	err = f.tryEach(ctx, func(address string) (err error) {
		answer, err = f.o.host.QueryAt(ctx, address, q)
		return err
	})
	return answer, err
}

// A copyable is a projection whose state one member can pass to another.
type copyable interface {
	Name() string
	Export() ([]byte, error)
	Import(ctx context.Context, exported []byte) error
}

// copyInto replaces the state of a projection with that of a full member.
func (f fullMembers) copyInto(ctx context.Context, p copyable) error {
	return f.tryEach(ctx, func(address string) error {
		exported, err := fetchState(p.Name(), func(q *clusterv1.StateQuery) (*clusterv1.StatePart, error) {
			answer, err := f.o.host.QueryAt(ctx, address, &clusterv1.Query{Kind: &clusterv1.Query_State{State: q}})
			return answer.GetState(), err
		})
		if err != nil {
			return err
		}
		return p.Import(ctx, exported)
	})
}

const (
	// statePartBytes is the size of the parts in which a state is sent, so that it does not hold up other messages.
	statePartBytes = 512 << 10
	// maxStateBytes is the size of the largest state that is copied. It is that of several million open jobs.
	maxStateBytes = 512 << 20
	// exportLifetime is how long an exported state is given to further members.
	exportLifetime = time.Second
)

var (
	errNoState       = errors.New("the member does not have that state")
	errStateTooLarge = fmt.Errorf("the state is larger than %d bytes", maxStateBytes)
	errLean          = errors.New("it does not follow the whole log")
	errUnknownQuery  = errors.New("the query is malformed or from a later release")
)

// fetchState joins the parts of a projection's exported state.
func fetchState(projection string, ask func(*clusterv1.StateQuery) (*clusterv1.StatePart, error)) ([]byte, error) {
	var state []byte
	for export := uint64(0); ; {
		part, err := ask(&clusterv1.StateQuery{Projection: projection, Export: export, Offset: uint64(len(state))})
		switch {
		case err != nil:
			return nil, err
		case len(part.GetData()) == 0:
			return nil, errNoState
		case part.Size > maxStateBytes:
			return nil, errStateTooLarge
		}
		export = part.Export
		state = append(state, part.Data...)
		if uint64(len(state)) >= part.Size {
			return state, nil
		}
	}
}

// exports holds the last two exported states of a projection, so that a transfer can finish after the next has
// begun. The zero value is ready for concurrent use.
type exports struct {
	mu               sync.Mutex // guards the fields below
	latest, previous export
}

type export struct {
	number uint64 // from 1
	at     time.Time
	data   []byte
}

// part answers a query. It calls current for a new export.
func (x *exports) part(q *clusterv1.StateQuery, current func() ([]byte, error)) (*clusterv1.StatePart, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if q.Export == 0 && time.Since(x.latest.at) >= exportLifetime {
		data, err := current()
		if err != nil {
			return nil, err
		}
		x.previous = x.latest
		x.latest = export{number: x.latest.number + 1, at: time.Now(), data: data}
	}
	e := x.latest
	if q.Export != 0 && q.Export != e.number {
		e = x.previous
	}
	if q.Export != 0 && q.Export != e.number || q.Offset >= uint64(len(e.data)) {
		return nil, errNoState
	}
	rest := e.data[q.Offset:]
	return &clusterv1.StatePart{Export: e.number, Size: uint64(len(e.data)), Data: rest[:min(len(rest), statePartBytes)]}, nil
}

// answer implements host.Cluster.Answer.
func (o *Orchestrator) answer(ctx context.Context, q *clusterv1.Query) (*clusterv1.QueryAnswer, error) {
	switch {
	case q.GetProgress() != nil:
		return o.ownProgress()
	case q.GetSigned() != nil:
		return o.views.signed(ctx, q.GetSigned())
	case q.GetReports() != nil:
		return o.ownReports(q.GetReports()), nil
	case o.cfg.lean():
		return nil, errLean
	}
	return o.views.answer(ctx, q)
}

// answer answers a query that needs a projection of all jobs.
func (v *views) answer(ctx context.Context, q *clusterv1.Query) (a *clusterv1.QueryAnswer, err error) {
	a = new(clusterv1.QueryAnswer)
	switch k := q.Kind.(type) {
	case *clusterv1.Query_State:
		a.State, err = v.statePart(ctx, k.State)
	case *clusterv1.Query_Stored:
		a.StoredBytes, err = v.storedBytes(ctx, k.Stored.GetTenant())
	case *clusterv1.Query_Holds:
		var sums [][32]byte
		for _, sum := range k.Holds.GetSha256() {
			if len(sum) != sha256.Size {
				return nil, errUnknownQuery
			}
			sums = append(sums, [32]byte(sum))
		}
		a.Held, err = v.holdings.Holds(ctx, k.Holds.GetTenant(), sums)
	case *clusterv1.Query_User:
		if len(k.User.GetSha256()) != sha256.Size {
			return nil, errUnknownQuery
		}
		a.User, err = v.holdings.User(ctx, [32]byte(k.User.Sha256), k.User.Tenants)
	default:
		err = errUnknownQuery
	}
	return a, err
}

func (v *views) storedBytes(ctx context.Context, tenant string) (map[string]uint64, error) {
	if tenant == "" {
		return v.holdings.AllStoredBytes(ctx)
	}
	bytes, err := v.holdings.StoredBytes(ctx, tenant)
	return map[string]uint64{tenant: bytes}, err
}

// statePart fails while the projection is behind the log. The lean member then follows the log itself, instead of
// falling behind with this one.
func (v *views) statePart(ctx context.Context, q *clusterv1.StateQuery) (*clusterv1.StatePart, error) {
	var p copyable
	var exported *exports
	switch q.GetProjection() {
	case v.open.Name():
		p = v.open
		exported = &v.openExports
	case v.quotas.Usage.Name():
		p = v.quotas.Usage
		exported = &v.usageExports
	default:
		return nil, errUnknownQuery
	}
	return exported.part(q, func() ([]byte, error) {
		if err := v.await(ctx, p.Name()); err != nil {
			return nil, err
		}
		return p.Export()
	})
}
