package orchestrator

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/holdings"
	"github.com/shardy-network/orchestrator/projections/leaderboard"
	"github.com/shardy-network/orchestrator/projections/metrics"
	"github.com/shardy-network/orchestrator/projections/openwork"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/tenants"
	"github.com/shardy-network/orchestrator/projections/traces"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// views holds the projections of the log that the process queries, and the runner that keeps them
// current. Its fields are set during New and are read-only afterwards.
type views struct {
	cfg     *Config
	closers *closers
	storage *stores

	runner   *projections.Runner
	open     *openwork.Work
	global   *openwork.Work // for modules, pools and workers; it differs from open on a lean member, where that may rest
	holdings *holdings.Index
	tenants  *tenants.Directory
	quotas   *tenants.Quotas
	model    *readmodel.Model   // nil on a lean member
	tree     *transparency.Tree // nil on a lean member

	contributions *leaderboard.Index // nil on a lean member

	openExports, usageExports exports // these change, and have their own locks
}

// buildProjections opens and starts the projections. It waits for the projection of open jobs and
// pipelines (package openwork), which startup needs, to reach the log's current head. The other
// projections catch up in the background.
func (o *Orchestrator) buildProjections(ctx context.Context) error {
	head, err := o.storage.log.Head(ctx)
	if err != nil {
		return err
	}
	o.views.tenants = tenants.NewDirectory(o.storage.history(), o.cluster != nil)
	var all []projections.Projection
	opens := []func(context.Context, events.Position) (projections.Projection, error){
		o.views.openWork, o.views.openUsage, o.openMetrics, o.openTraces,
	}
	if !o.cfg.lean() {
		opens = append(opens, o.views.openModel, o.views.openTree, o.views.openContributions, o.ledger.openSettlement)
	}
	for _, open := range opens {
		p, err := open(ctx, head)
		if err != nil {
			return err
		}
		if p != nil {
			all = append(all, p)
		}
	}
	log := o.storage.sinceBeginning(o.storage.history())
	retention, err := storage.OpenRetentionWatch(ctx, o.cfg.DataDir, log, o.cfg.Logger)
	if err != nil {
		return fmt.Errorf("event log: %w", err)
	}
	o.closers.add(func() error {
		retention.Close()
		return nil
	})
	holdings, err := o.views.holdings.Projection(ctx)
	if err != nil {
		return fmt.Errorf("holdings: %w", err)
	}
	// Quotas and retention ask the holdings regularly, which keeps them current. The requests of clients may not
	// need them for weeks, and must not wait for the events of those weeks then.
	if len(o.cfg.Tokens) > 0 {
		all = append(all, holdings)
	}
	scanner := logread.Scanner{Log: log, Owns: rooms.Owns, Logger: o.cfg.Logger, For: "startup"}
	if err := scanner.CatchUp(ctx, head, o.views.open, o.views.sharingFirstRead(retention, holdings)...); err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	o.views.global = o.views.open
	if o.cfg.lean() {
		for i, p := range all {
			all[i] = o.putOnStandby(p)
		}
		o.views.global = o.views.open.Global()
		o.views.quotas.Storage = o.leanHoldings()
		all = append(all, o.views.global)
	}
	return o.views.start(log, all, retention)
}

// sharingFirstRead returns the projections that receive the events which startup reads for the open work. A local
// log is cheap to read again, so startup does not wait for them there.
func (v *views) sharingFirstRead(retention, holdings logread.Projection) []logread.Projection {
	if v.cfg.LogURL == "" {
		return nil
	}
	sharing := []logread.Projection{retention, holdings, v.quotas.Usage}
	if !v.cfg.lean() {
		sharing = append(sharing, v.model, v.tree, v.contributions)
	}
	return sharing
}

func (v *views) start(
	log events.Log, all []projections.Projection, retention *storage.RetentionWatch,
) (err error) {
	v.runner, err = projections.NewRunner(log, projections.Options{Logger: v.cfg.Logger, OwnStreams: true}, all...)
	if err != nil {
		return err
	}
	v.quotas.Runner = v.runner
	work, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var failure error
	running.Go(func() { failure = v.runner.Run(work) })
	running.Go(func() { retention.Run(work) })
	v.closers.add(func() error {
		stop()
		running.Wait()
		return failure
	})
	return nil
}

func (v *views) openWork(ctx context.Context, _ events.Position) (_ projections.Projection, err error) {
	v.open, err = openwork.Open(ctx, v.cfg.inDataDir(storage.OpenWorkFile), v.storage.log,
		openwork.Options{Logger: v.cfg.Logger})
	if err != nil {
		return nil, fmt.Errorf("open work: %w", err)
	}
	v.closers.add(v.open.Close)
	return v.open, nil
}

// openModel opens the read model, which backs lists and the dashboard. A model that belongs to
// another log is rebuilt.
func (v *views) openModel(ctx context.Context, _ events.Position) (_ projections.Projection, err error) {
	v.model, err = readmodel.Open(ctx, v.cfg.inDataDir(storage.ReadModelFile), v.storage.history(),
		readmodel.Options{Logger: v.cfg.Logger})
	if err != nil {
		return nil, fmt.Errorf("read model: %w", err)
	}
	v.closers.add(v.model.Close)
	return v.model, nil
}

// openTree opens the Merkle tree that makes tampering with the log evident.
func (v *views) openTree(ctx context.Context, _ events.Position) (_ projections.Projection, err error) {
	published, err := v.storage.stores().Published(ctx)
	if err != nil {
		return nil, fmt.Errorf("log tree: %w", err)
	}
	opts := transparency.Options{Logger: v.cfg.Logger, OwnStreams: true}
	v.tree, err = transparency.Open(ctx, v.cfg.inDataDir(storage.TreeDir), v.storage.sinceBeginning(v.storage.log),
		v.storage.key, opts)
	if err != nil {
		return nil, fmt.Errorf("log tree: %w", err)
	}
	v.closers.add(v.tree.Close)
	for _, signed := range published {
		if err := v.tree.HoldPublished(ctx, signed); err != nil {
			return nil, fmt.Errorf("log tree: %w", err)
		}
	}
	v.storage.monitor.RecordCheckpoints(func() []byte {
		// A stopped tree still serves its last checkpoint, which `log adopt` may have discarded.
		if v.tree.Err() != nil {
			return nil
		}
		signed, _ := v.tree.Latest() // nil before the first checkpoint
		return signed
	})
	return v.tree, nil
}

// openMetrics creates the metrics projection, which counts the events after the log position head.
// A lean member does not receive them all, and counts none.
func (o *Orchestrator) openMetrics(_ context.Context, head events.Position) (projections.Projection, error) {
	open := metrics.New
	if o.cfg.lean() {
		open = metrics.NewWithoutCounters
	}
	o.metrics = open(head, metrics.Sources{
		Projections: func() []projections.Status { return o.views.runner.Status() },
		Figures:     o.processMetrics,
	})
	return o.metrics, nil
}

// openTraces creates the tracing projection, which exports traces for the events after the log
// position head. It returns nil if no OpenTelemetry endpoint is configured.
func (o *Orchestrator) openTraces(ctx context.Context, head events.Position) (projections.Projection, error) {
	if o.cfg.Traces.Endpoint == "" {
		return nil, nil
	}
	cfg := o.cfg.Traces
	cfg.Node = o.cfg.Node
	cfg.Version = o.cfg.Version
	cfg.Logger = o.cfg.Logger
	t, err := traces.Open(ctx, cfg, head)
	if err != nil {
		return nil, err
	}
	o.closers.add(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := t.Close(ctx); err != nil {
			o.cfg.Logger.Warn("cannot export the remaining traces", "error", err)
		}
		return nil
	})
	return t, nil
}
