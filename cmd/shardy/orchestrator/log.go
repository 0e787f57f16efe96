package orchestrator

import (
	"context"
	"fmt"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/deployment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
)

// openLog opens the configured event log: a remote one, the one in the data directory, or an
// in-memory one.
func (o *Orchestrator) openLog(ctx context.Context) (events.Log, error) {
	switch {
	case o.cfg.LogURL != "":
		o.guard = deployment.NewGuard()
		log, err := kurrent.Open(ctx, o.cfg.LogURL, kurrent.Options{Logger: o.cfg.Logger, Guard: o.guard})
		if err != nil {
			return nil, fmt.Errorf("event log: %w", err)
		}
		return log, nil
	case o.cfg.DataDir == "":
		return memlog.New(), nil
	}
	if err := deployment.RefuseNewLog(o.cfg.DataDir); err != nil {
		return nil, err
	}
	opts := o.cfg.Log
	opts.Logger = o.cfg.Logger
	log, err := pebblelog.Open(LogDir(o.cfg.DataDir), opts)
	if err != nil {
		return nil, fmt.Errorf("event log: %w", err)
	}
	return log, nil
}

// followMove prepares the data directory for a log into which the deployment has moved. It must run
// after the process has joined the members: a move that ends meanwhile then either sees this process
// or is seen by it.
func (o *Orchestrator) followMove(ctx context.Context) (err error) {
	if o.move, err = deployment.LastMove(ctx, o.log); err != nil {
		return fmt.Errorf("event log: %w", err)
	}
	if err := o.move.Refusal(); err != nil {
		return err
	}
	return deployment.FollowMove(o.cfg.DataDir, o.move)
}

// history returns the log for the readers that use the times of events.
func (o *Orchestrator) history() events.Log { return deployment.OriginalTimes(o.log, o.move) }

// sinceBeginning returns a view of a log without the events that are older than the deployment.
func (o *Orchestrator) sinceBeginning(log events.Log) events.Log {
	return deployment.Since(log, o.beginning)
}

// logFailed returns a channel that is closed when the embedded log fails permanently, for example
// on a full or broken disk, after which nothing can be made durable. It returns nil for other logs;
// the orchestrator waits for a remote log to come back.
func (o *Orchestrator) logFailed() <-chan struct{} {
	if l, ok := o.log.(*pebblelog.Log); ok {
		return l.Failed()
	}
	return nil
}

func (o *Orchestrator) logFailure() error {
	if l, ok := o.log.(*pebblelog.Log); ok {
		return fmt.Errorf("event log stopped: %w", l.Cause())
	}
	return nil
}

// slowCommits returns how often the embedded log's disk has delayed appends.
func (o *Orchestrator) slowCommits() uint64 {
	if l, ok := o.log.(*pebblelog.Log); ok {
		return l.SlowCommits()
	}
	return 0
}
