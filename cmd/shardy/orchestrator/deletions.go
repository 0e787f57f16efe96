package orchestrator

import (
	"context"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/deleter"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/projections/holdings"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// openGate reads the recent deletions, before anything can store content.
func (o *Orchestrator) openGate(ctx context.Context) (err error) {
	dir := o.cfg.inDataDir(storage.HoldingsDir)
	o.views.holdings = holdings.NewSaved(dir, o.storage.sinceBeginning(o.storage.history()), o.storage.blobs, o.cfg.Logger)
	o.views.holdings.LimitSpace(o.storage.disk.ForIndexes)
	o.closers.add(o.views.holdings.Close)
	o.openRefereeSaves(ctx)
	o.gate, err = deleter.OpenGate(ctx, o.storage.log, o.storage.blobs, o.forgetErased)
	return err
}

// forgetErased drops erased content from the caches of the gateway and the sandboxes.
func (o *Orchestrator) forgetErased(sums [][32]byte) {
	if o.gateway != nil { // It is nil during startup, when no cache has content.
		o.gateway.ForgetInputs(sums)
	}
	o.refereeCache().Erase(sums)
	o.refereeSaves.Erase(sums)
	for _, box := range o.sandboxes {
		for _, sum := range sums {
			box.Forget(sum)
		}
	}
}

func (o *Orchestrator) buildDeleter() {
	o.deleter = deleter.New(deleter.Config{
		Host:           o.host,
		Gate:           o.gate,
		Holdings:       o.views.holdings,
		Node:           o.cfg.Node,
		Clustered:      o.cluster != nil,
		Leader:         o.deletionLeader,
		Rules:          o.host.Rules,
		Logger:         o.cfg.Logger,
		Retention:      func() time.Duration { return time.Duration(o.policy.Load().GetRetentionMs()) * time.Millisecond },
		SpaceForEvents: o.storage.disk.ForEvents,
		UsesSegments:   o.views.open.UsesSegments,
		TenantPeriods: func() (periods []time.Duration) {
			for _, s := range append(o.views.quotas.Usage.All(), o.views.quotas.Usage.Status(tenant.Defaults)) {
				periods = append(periods, s.Settings.Retention)
			}
			return periods
		},
	})
}

// startDeleter runs the deleter until ctx is done. The process must be a member. stopExecuting
// returns when the process no longer removes content, which must precede leaving the cluster.
func (o *Orchestrator) startDeleter(ctx context.Context, working *sync.WaitGroup) (stopExecuting func()) {
	working.Go(func() { o.deleter.Follow(ctx) })
	working.Go(func() { o.prepareDeletions(ctx) })
	working.Go(func() { o.pauseForDeletions(ctx) })
	executing, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	working.Go(func() {
		defer close(stopped)
		o.deleter.Execute(executing)
	})
	return func() {
		cancel()
		<-stopped
	}
}

// dashboardDeletions implements dashboard.Deletions with the API.
type dashboardDeletions struct{ actions }

func (d dashboardDeletions) Delete(ctx context.Context, by string, req *operatorv1.DeleteContentRequest) error {
	_, err := act(ctx, d.actions, by, op.DeletionServiceDeleteContentProcedure, d.api.DeleteContent, req)
	return err
}

func (d dashboardDeletions) List(
	ctx context.Context, tenants []string, pageToken string,
) (*operatorv1.ListDeletionsResponse, error) {
	return d.api.ListDeletionsForDashboard(ctx, tenants, &operatorv1.ListDeletionsRequest{PageToken: pageToken})
}
