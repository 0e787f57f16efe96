package orchestrator

import (
	"context"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// findVerdictsRules is the first rules version whose members look up verdicts for others.
const findVerdictsRules = 7

// verdictFinder returns the function for host.Config.FindVerdicts. An index that lags only costs a computation, but a
// ban that is missed can cause a wrong output. The wait for the bans therefore has no time limit.
func (o *Orchestrator) verdictFinder() func(context.Context, []job.ReuseKey, bool) ([]string, error) {
	find := o.cluster.findVerdicts
	if !o.cfg.lean() {
		find = readmodel.NewVerdictIndex(o.views.model, o.views.runner).FindVerdicts
	}
	return func(ctx context.Context, keys []job.ReuseKey, current bool) ([]string, error) {
		if current {
			if err := o.views.await(ctx, o.views.global.Name()); err != nil {
				return nil, err
			}
		}
		return find(ctx, keys, current)
	}
}

// findVerdicts asks another member, which has a read model.
func (p *clusterNode) findVerdicts(ctx context.Context, keys []job.ReuseKey, current bool) ([]string, error) {
	peers := p.responsivePeers(func(m *eventv1.MemberJoined) bool {
		return !m.GetLean() && m.GetRules() >= findVerdictsRules
	})
	if len(peers) == 0 {
		return nil, operator.ErrNoFullNode
	}
	// Only a pipeline's first lookup waits for the index, so the later ones should reach the same member.
	return p.host.FindVerdictsAt(ctx, peers[0].GetPeerId(), keys, current)
}

// caughtWorkers implements host.Config.Caught.
func (v *views) caughtWorkers(
	ctx context.Context, after events.Position, current bool,
) ([][]byte, events.Position, error) {
	if current {
		if err := v.await(ctx, v.global.Name()); err != nil {
			return nil, 0, err
		}
	}
	workers, until := v.global.Caught(after)
	return workers, until, nil
}

// await waits until a projection has reached the log's present head.
func (v *views) await(ctx context.Context, projection string) error {
	head, err := v.storage.log.Head(ctx)
	if err != nil {
		return err
	}
	return v.runner.WaitFor(ctx, projection, head)
}
