package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/projections/pools"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// buildPools loads the pools and keeps them up to date. The host must exist, so that its observers receive every fact
// after those that are loaded here.
func (o *Orchestrator) buildPools(ctx context.Context) error {
	o.pools = pools.New(o.storage.log)
	stopObserving := o.host.Observe(o.pools.Observe)
	work, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { o.pools.Run(work, o.cfg.Logger) })
	o.closers.add(func() error {
		stopObserving()
		stop()
		running.Wait()
		return nil
	})
	if err := o.views.await(ctx, o.views.global.Name()); err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	return o.pools.Load(ctx, o.views.global.Pools()...)
}

// enforcePolicy disconnects the uninvited or outdated workers that a new policy refuses. It must observe after
// currentPolicy.observe.
func (o *Orchestrator) enforcePolicy(to actors.Address, _ []events.Fact) {
	if to == policyAddress {
		o.gateway.ReviewMemberships()
	}
}

// applyRequireInvitation records Config.RequireInvitation in the policy, and returns once this process enforces it. It
// waits while the log is unavailable.
func (o *Orchestrator) applyRequireInvitation(ctx context.Context) error {
	for o.cfg.RequireInvitation && !o.policy.requiresInvitation() {
		_, err := o.host.Do(ctx, policyAddress, &eventv1.Command{Kind: &eventv1.Command_RequireInvitation{
			RequireInvitation: &eventv1.RequireInvitation{Required: true, By: "configuration", Reason: "configured at startup"},
		}})
		if err != nil && !errors.Is(err, events.ErrUnavailable) {
			return fmt.Errorf("require invitations: %w", err)
		}
		if err := ctxtime.Sleep(ctx, 20*time.Millisecond); err != nil { // Another member may have recorded it.
			return err
		}
	}
	return nil
}

// servesModule reports whether anyone may download an admitted module. Workers outside pools have no tickets, so a
// module is public once it can be sent to them. Without pools that holds for every module.
func (o *Orchestrator) servesModule(ctx context.Context, sum [32]byte) bool {
	switch {
	case o.policy.requiresInvitation():
		return false
	case o.pools.Empty() || o.views.open.UsedWithoutPool(sum):
		return true
	case o.cfg.lean(): // The projection may have rested, and then needs longer than a list may wait.
		return o.views.await(ctx, o.views.open.Name()) == nil && o.views.open.UsedWithoutPool(sum)
	}
	return catalogue{views: &o.views}.awaitProjection(ctx, o.views.open.Name()) == nil && o.views.open.UsedWithoutPool(sum)
}

// dashboardPools implements dashboard.Pools by calling the API on behalf of the logged-in user.
type dashboardPools struct {
	actions
	directory *pools.Directory
}

func (p dashboardPools) PoolOf(worker []byte) string { return p.directory.Latest(worker).Pool }

func (p dashboardPools) List(ctx context.Context, by string) (*operatorv1.ListPoolsResponse, error) {
	return act(ctx, p.actions, by, op.PoolServiceListPoolsProcedure, p.api.ListPools, &operatorv1.ListPoolsRequest{})
}

func (p dashboardPools) Get(ctx context.Context, by, name string) (*operatorv1.GetPoolResponse, error) {
	return act(ctx, p.actions, by, op.PoolServiceGetPoolProcedure, p.api.GetPool, &operatorv1.GetPoolRequest{Name: name})
}

func (p dashboardPools) Create(ctx context.Context, by string, req *operatorv1.CreatePoolRequest) error {
	_, err := act(ctx, p.actions, by, op.PoolServiceCreatePoolProcedure, p.api.CreatePool, req)
	return err
}

func (p dashboardPools) Change(ctx context.Context, by string, req *operatorv1.ChangePoolRequest) error {
	_, err := act(ctx, p.actions, by, op.PoolServiceChangePoolProcedure, p.api.ChangePool, req)
	return err
}

func (p dashboardPools) Invite(
	ctx context.Context, by string, req *operatorv1.IssueInvitationRequest,
) (*operatorv1.IssueInvitationResponse, error) {
	return act(ctx, p.actions, by, op.PoolServiceIssueInvitationProcedure, p.api.IssueInvitation, req)
}

func (p dashboardPools) Revoke(ctx context.Context, by string, req *operatorv1.RevokeInvitationRequest) error {
	_, err := act(ctx, p.actions, by, op.PoolServiceRevokeInvitationProcedure, p.api.RevokeInvitation, req)
	return err
}

func (p dashboardPools) Remove(ctx context.Context, by string, req *operatorv1.RemoveWorkerRequest) error {
	_, err := act(ctx, p.actions, by, op.PoolServiceRemoveWorkerProcedure, p.api.RemoveWorker, req)
	return err
}

func (p dashboardPools) Require(ctx context.Context, by string, req *operatorv1.RequireInvitationRequest) error {
	_, err := act(ctx, p.actions, by, op.PoolServiceRequireInvitationProcedure, p.api.RequireInvitation, req)
	return err
}
