package orchestrator

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/deployment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/metrics"
	"github.com/shardy-network/orchestrator/projections/openwork"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	"github.com/shardy-network/orchestrator/projections/tenants"
	"github.com/shardy-network/orchestrator/projections/traces"
	"github.com/shardy-network/orchestrator/projections/transparency"
	"github.com/shardy-network/orchestrator/projections/x/catchup"
)

// buildProjections opens and starts the projections. It waits for the projection of open jobs and
// pipelines (package openwork), which startup needs, to reach the log's current head. The other
// projections catch up in the background.
func (o *Orchestrator) buildProjections(ctx context.Context) error {
	head, err := o.log.Head(ctx)
	if err != nil {
		return err
	}
	o.tenants = tenants.NewDirectory(o.history(), o.cluster != nil)
	var all []projections.Projection
	opens := []func(context.Context, events.Position) (projections.Projection, error){o.openWork, o.openUsage, o.openMetrics, o.openTraces}
	if !o.lean() {
		opens = append(opens, o.openModel, o.openTree, o.openSettlement)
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
	log := o.sinceBeginning(o.history())
	retention, err := deployment.OpenRetentionWatch(ctx, o.cfg.DataDir, log, o.cfg.Logger)
	if err != nil {
		return fmt.Errorf("event log: %w", err)
	}
	o.onClose(func() error {
		retention.Close()
		return nil
	})
	holdings, err := o.holdings.Projection(ctx)
	if err != nil {
		return fmt.Errorf("holdings: %w", err)
	}
	// Quotas and retention ask the holdings regularly, which keeps them current. The requests of clients may not
	// need them for weeks, and must not wait for the events of those weeks then.
	if len(o.cfg.Tokens) > 0 {
		all = append(all, holdings)
	}
	if err := catchup.Read(ctx, log, head, o.cfg.Logger, o.open, o.sharingFirstRead(retention, holdings)...); err != nil {
		return fmt.Errorf("read the log: %w", err)
	}
	return o.startProjections(log, all, retention)
}

// sharingFirstRead returns the projections that receive the events which startup reads for the open work. A local
// log is cheap to read again, so startup does not wait for them there.
func (o *Orchestrator) sharingFirstRead(retention, holdings catchup.Projection) []catchup.Projection {
	if o.cfg.LogURL == "" {
		return nil
	}
	sharing := []catchup.Projection{retention, holdings, o.quotas.Usage}
	if !o.lean() {
		sharing = append(sharing, o.model, o.tree)
	}
	return sharing
}

func (o *Orchestrator) startProjections(
	log events.Log, all []projections.Projection, retention *deployment.RetentionWatch,
) (err error) {
	o.runner, err = projections.NewRunner(log, projections.Options{Logger: o.cfg.Logger, OwnStreams: true}, all...)
	if err != nil {
		return err
	}
	o.quotas.Runner = o.runner
	work, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var failure error
	running.Go(func() { failure = o.runner.Run(work) })
	running.Go(func() { retention.Run(work) })
	o.onClose(func() error {
		stop()
		running.Wait()
		return failure
	})
	return nil
}

// inDataDir returns the path of a file in the data directory, or "" if everything is in memory.
func (o *Orchestrator) inDataDir(name string) string {
	if o.cfg.DataDir == "" {
		return ""
	}
	return filepath.Join(o.cfg.DataDir, name)
}

func (o *Orchestrator) openWork(ctx context.Context, _ events.Position) (_ projections.Projection, err error) {
	o.open, err = openwork.Open(ctx, o.inDataDir(deployment.OpenWorkFile), o.log, openwork.Options{Logger: o.cfg.Logger})
	if err != nil {
		return nil, fmt.Errorf("open work: %w", err)
	}
	o.onClose(o.open.Close)
	return o.open, nil
}

// openModel opens the read model, which backs lists and the dashboard. A model that belongs to
// another log is rebuilt.
func (o *Orchestrator) openModel(ctx context.Context, _ events.Position) (_ projections.Projection, err error) {
	o.model, err = readmodel.Open(ctx, o.inDataDir(deployment.ReadModelFile), o.history(), readmodel.Options{Logger: o.cfg.Logger})
	if err != nil {
		return nil, fmt.Errorf("read model: %w", err)
	}
	o.onClose(o.model.Close)
	return o.model, nil
}

// openTree opens the Merkle tree that makes tampering with the log evident.
func (o *Orchestrator) openTree(ctx context.Context, _ events.Position) (_ projections.Projection, err error) {
	published, err := o.stores().Published(ctx)
	if err != nil {
		return nil, fmt.Errorf("log tree: %w", err)
	}
	opts := transparency.Options{Logger: o.cfg.Logger, OwnStreams: true}
	o.tree, err = transparency.Open(ctx, o.inDataDir("tree"), o.sinceBeginning(o.log), o.key, opts)
	if err != nil {
		return nil, fmt.Errorf("log tree: %w", err)
	}
	o.onClose(o.tree.Close)
	for _, signed := range published {
		if err := o.tree.HoldPublished(ctx, signed); err != nil {
			return nil, fmt.Errorf("log tree: %w", err)
		}
	}
	o.monitor.RecordCheckpoints(func() []byte {
		// A stopped tree still serves its last checkpoint, which `log adopt` may have discarded.
		if o.tree.Err() != nil {
			return nil
		}
		signed, _ := o.tree.Latest() // nil before the first checkpoint
		return signed
	})
	return o.tree, nil
}

// openMetrics creates the metrics projection, which counts the events after the log position head.
func (o *Orchestrator) openMetrics(_ context.Context, head events.Position) (projections.Projection, error) {
	o.metrics = metrics.New(head, metrics.Sources{
		Projections: func() []projections.Status { return o.runner.Status() },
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
	cfg.Node, cfg.Version, cfg.Logger = o.cfg.Node, o.cfg.Version, o.cfg.Logger
	t, err := traces.Open(ctx, cfg, head)
	if err != nil {
		return nil, err
	}
	o.onClose(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := t.Close(ctx); err != nil {
			o.cfg.Logger.Warn("cannot export the remaining traces", "error", err)
		}
		return nil
	})
	return t, nil
}
