package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// settleTime is the delay between the last verdict and measuring the log's size, during which the
// log may still write.
const settleTime = 300 * time.Millisecond

// workerProcesses is the number of worker processes that share the load.
const workerProcesses = 2

// measureLoad measures throughput and latency with a closed loop (mode sat) or an open loop (mode
// open).
func measureLoad(ctx context.Context, cfg config) (f metrics, err error) {
	d, err := deploy(ctx, cfg, roster{processes: workerProcesses, each: cfg.agents, owned: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	if err := d.startWorkers(ctx, workerProcesses); err != nil {
		return nil, err
	}
	return d.underLoad(ctx)
}

// underLoad runs the load against the deployment and returns the measurements.
func (d *deployment) underLoad(ctx context.Context) (metrics, error) {
	l, err := d.newLoad(ctx)
	if err != nil {
		return nil, err
	}
	disk := d.meter.disk()
	begun := time.Now()
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		if d.cfg.mode == "open" {
			l.runOpenLoop(ctx, d.cfg.rate, d.cfg.uniform, stop)
			return
		}
		l.runClosedLoop(ctx, d.cfg.window, stop)
	})
	f, err := d.measureWindow(ctx, l)
	close(stop)
	l.drain(d.cfg.drain)
	if err != nil {
		return nil, err
	}
	running.Wait()
	if err := ctxtime.Sleep(ctx, settleTime); err != nil {
		return nil, err
	}
	if err := d.catchUp(ctx, f); err != nil {
		return nil, err
	}
	f["t"] = begun.Format(time.TimeOnly)
	f["submitted"], f["verified"] = l.submitted.Load(), l.done.Load()
	f["errors"], f["dups"] = l.failures.Load(), l.dups.Load()
	if text := l.lastErr.Load(); text != nil {
		f["last_err"] = text
	}
	f["disk_bytes_per_job"] = round(ratio(float64(d.meter.disk()-disk), float64(l.done.Load())), 0)
	if d.cfg.mode == "open" {
		f["rate"] = d.cfg.rate
		f.percentilesOf(l, true)
	} else {
		f["window"] = d.cfg.window
		f.percentilesOf(l, false)
	}
	return f, nil
}

// newLoad returns a load that submits through the deployment's client.
func (d *deployment) newLoad(ctx context.Context) (*load, error) {
	if d.cfg.stream {
		return d.client.streamed(ctx)
	}
	l := newLoad(d.client)
	d.client.verified, d.client.failed = l.verified, l.fail
	return l, d.client.watch(ctx)
}

// measureWindow waits through the warm-up and the measurement, and returns the throughput and
// resource use during the measurement.
func (d *deployment) measureWindow(ctx context.Context, l *load) (metrics, error) {
	if err := ctxtime.Sleep(ctx, d.cfg.warm); err != nil {
		return nil, err
	}
	if err := d.startProfile(ctx); err != nil {
		return nil, err
	}
	paid, err := d.ledgerStatus(ctx)
	if err != nil {
		return nil, err
	}
	clusterBefore := d.clusterCPU()
	before, m0, from := d.meter.usage(), readMachine(), time.Now().UnixNano()
	if err := ctxtime.Sleep(ctx, d.cfg.dur); err != nil {
		return nil, err
	}
	to, m1, after := time.Now().UnixNano(), readMachine(), d.meter.usage()
	clusterAfter := d.clusterCPU()
	paidAfter, err := d.ledgerStatus(ctx)
	if err != nil {
		return nil, err
	}
	if err := d.stopProfile(ctx); err != nil {
		return nil, err
	}
	f := metrics{"peer": "shardy", "variant": d.cfg.label(), "mode": d.cfg.mode, "attest": d.cfg.attest}
	f.sizes(d.meter)
	f[windowKey] = [2]int64{from, to}
	seconds := float64(to-from) / 1e9
	jobs, _ := l.latencies(from, to, false)
	f["dur_s"], f["jobs"], f["jobs_per_s"] = round(seconds, 2), jobs, round(float64(jobs)/seconds, 1)
	f.costs(before, after, m0, m1, jobs, seconds)
	f.clusterCosts(clusterBefore, clusterAfter, d.cfg, jobs)
	f.settlement(paid, paidAfter, seconds)
	return f, nil
}

// windowKey is a temporary key in metrics that holds the start and end of the measurement.
// percentilesOf reads and deletes it once the last verdicts have arrived.
const windowKey = "window_ns"

func (f metrics) percentilesOf(l *load, byDue bool) {
	w, _ := f[windowKey].([2]int64)
	delete(f, windowKey)
	_, ms := l.latencies(w[0], w[1], byDue)
	f.percentiles(ms)
}

func (d *deployment) startProfile(ctx context.Context) error { return d.profile(ctx, "profile") }

// profile sends a profiling command to the servers if -profile is set. Each process of a cluster
// writes to a subdirectory with its name.
func (d *deployment) profile(ctx context.Context, verb string) error {
	if d.cfg.profile == "" {
		return nil
	}
	servers := map[string]*child{"": d.server}
	if d.log != nil {
		servers = map[string]*child{roleLog: d.log}
		for _, n := range d.nodes {
			servers[n.name] = n.process
		}
	}
	for name, server := range servers {
		dir, err := filepath.Abs(filepath.Join(d.cfg.profile, name))
		if err == nil {
			err = os.MkdirAll(dir, 0o755)
		}
		if err == nil {
			err = server.command(ctx, verb+" "+dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *deployment) stopProfile(ctx context.Context) error { return d.profile(ctx, "profiled") }

var errAnswer = errors.New("unexpected server reply")

// command sends a command to a server and expects the reply "ok".
func (c *child) command(ctx context.Context, line string) error {
	answer, err := c.ask(ctx, line)
	if err != nil {
		return err
	}
	if answer != "ok" {
		return fmt.Errorf("%w %q to %q", errAnswer, answer, line)
	}
	return nil
}
