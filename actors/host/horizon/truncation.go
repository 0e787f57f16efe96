package horizon

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// truncate adds the revisions of a stream that precede first to the drop. That revision has a fact of the given type.
func (c *chooser) truncate(ctx context.Context, at actors.Address, first uint64, factType string) error {
	if start, _ := catalog.TruncatedBefore(at.Stream()); start != factType { // A restore or an audit would fail.
		return fmt.Errorf("%s is not declared to be truncated before a %s", at.Stream(), factType)
	}
	u := c.truncations[at]
	if u == nil {
		u = newTruncation(at.Stream())
	}
	before := len(u.positions)
	if err := u.extendTruncation(ctx, c.horizon.log, first); err != nil || len(u.positions) == before {
		return err
	}
	if before > 0 {
		c.records += len(u.positions) - before
		return nil
	}
	c.truncations[at] = u
	c.add(u)
	return nil
}

// truncateWorker drops the revisions of a worker that precede a snapshot.
func (c *chooser) truncateWorker(ctx context.Context, r *events.Record) error {
	fact, err := events.Decode(*r)
	// A snapshot does not say who has banned the worker, or why.
	if snapshot, _ := fact.(*eventv1.WorkerSnapshotTaken); err != nil || snapshot.Banned {
		return err
	}
	return c.truncate(ctx, addressOf(r.Stream), r.Rev, r.Type)
}

// truncateBalances drops a node's records of balances, up to the last before the horizon that lists all its accounts.
func (c *chooser) truncateBalances(ctx context.Context, node string) error {
	at := actors.Address{Room: actors.AllowanceType, ID: node + allowance.BalancesSuffix}
	var state allowance.State
	var first uint64
	for e, err := range logread.Optional(c.horizon.log, at.Stream()).Facts(ctx, events.Span{}) {
		if err != nil {
			return err
		}
		if _, noted := e.Fact.(*eventv1.AllowanceNoted); !noted || e.Pos > c.horizon.survey.end.pos {
			break
		}
		state, _ = allowance.Evolve(state, e.Fact) // It fails only for other facts.
		alone, _ := allowance.Evolve(allowance.State{}, e.Fact)
		if slices.EqualFunc(state.Accounts, alone.Accounts, func(a, b *eventv1.Allowance) bool { return proto.Equal(a, b) }) {
			first = e.Rev
		}
	}
	return c.truncate(ctx, at, first, typeAllowanceNoted)
}

// addAnnouncements adds the earlier facts of the horizon. They go only along with other events, because each drop adds one.
func (c *chooser) addAnnouncements(ctx context.Context) error {
	return c.truncate(ctx, actors.HorizonAddress, c.horizon.survey.lastMove, typeHorizonMoved)
}
