package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/projections/audit"
)

// measureReplay fills a log with the closed loop, stops all processes, and times an audit of the
// log.
func measureReplay(ctx context.Context, cfg config) (f metrics, err error) {
	d, err := deploy(ctx, cfg, roster{processes: workerProcesses, each: cfg.agents, owned: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if err := d.startWorkers(ctx, workerProcesses); err != nil {
		return nil, err
	}
	run, err := d.underLoad(ctx)
	if err != nil {
		return nil, err
	}
	report, err := d.replay(ctx, audit.Options{})
	if err != nil {
		return nil, err
	}
	f = metrics{
		"peer": "shardy", "variant": cfg.label(), "mode": cfg.mode, "verified": run["verified"], "jobs_per_s": run["jobs_per_s"],
		"streams": report.Streams, "events": report.Events, "commands": report.Commands, "divergences": report.Divergences,
		"undecidable": report.Undecidable, "seconds": round(report.Seconds, 3), "events_per_s": round(report.EventsPerS, 0),
		"evidence": report.Evidence,
	}
	if first, ok := report.First(); ok {
		f["first"] = first.String()
	}
	return f, nil
}

// replay stops the workers and the server, and audits the log.
func (d *deployment) replay(ctx context.Context, opts audit.Options) (audit.Report, error) {
	d.stopWorkers()
	d.server.stop()
	log, err := openLog(d.data())
	if err != nil {
		return audit.Report{}, fmt.Errorf("open the run's log: %w", err)
	}
	report, err := audit.Replay(ctx, log, opts)
	return report, errors.Join(err, log.Close())
}
