package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// measureRestart submits jobs while no worker is connected, kills the server, and restarts it with
// two worker processes. It measures the time until jobs are dispatched again.
func measureRestart(ctx context.Context, cfg config) (f metrics, err error) {
	d, err := deploy(ctx, cfg, roster{processes: workerProcesses, each: cfg.agents, owned: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	l := newLoad(d.client)
	d.client.verified, d.client.failed = l.verified, l.fail
	begun := time.Now()
	if err := l.submitMany(ctx, cfg.open, cfg.window, false); err != nil {
		return nil, err
	}
	f = metrics{
		"peer": "shardy", "variant": cfg.label(), "mode": cfg.mode, "open": cfg.open,
		"accepted_per_s": round(float64(cfg.open)/time.Since(begun).Seconds(), 1), "disk_bytes_per_open_job": round(float64(d.meter.disk())/float64(cfg.open), 0),
	}
	d.server.kill()
	killed := time.Now()
	for range workerProcesses { // The workers retry until the server has restarted.
		if err := d.startWorker(d.addr, 0); err != nil {
			return nil, err
		}
	}
	if err := d.startServer(ctx); err != nil {
		return nil, err
	}
	f["ready_s"] = round(time.Since(killed).Seconds(), 3)
	if err := d.startProfile(ctx); err != nil {
		return nil, err
	}
	return f, d.measureRecovery(ctx, f, killed, l)
}

// measureRecovery measures the time from the kill to the first dispatch of the restarted server,
// and then the rate at which the open jobs are verified.
func (d *deployment) measureRecovery(ctx context.Context, f metrics, killed time.Time, l *load) error {
	d.client = reconnected(d.client, d.addr)
	var once sync.Once
	first := make(chan float64, 1)
	onDispatch := func(e *operatorv1.Event) {
		if s := time.UnixMicro(e.GetTimeUs()).Sub(killed).Seconds(); s > 0 {
			once.Do(func() { first <- s })
		}
	}
	if err := d.client.watch(ctx); err != nil {
		return err
	}
	// The subscription is cancelled after the first dispatch, because it adds load to the server.
	followCtx, stop := context.WithCancel(ctx)
	defer stop()
	if err := d.followFrom(followCtx, 0, onDispatch, "AssignmentDispatched"); err != nil {
		return err
	}
	select {
	case s := <-first:
		stop()
		f["dispatching_s"] = round(s, 3)
	case <-time.After(readyTimeout):
		return errors.New("timed out waiting for the first dispatch after the restart")
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	from := l.done.Load()
	begun := time.Now()
	if err := ctxtime.Sleep(ctx, d.cfg.dur); err != nil {
		return err
	}
	// No job can be verified until the second worker process is admitted, which may take much
	// longer.
	for l.done.Load() == from && time.Since(begun) < readyTimeout {
		if err := ctxtime.Sleep(ctx, 10*time.Millisecond); err != nil {
			return err
		}
	}
	if err := d.stopProfile(ctx); err != nil {
		return err
	}
	f["drained_per_s"] = round(float64(l.done.Load()-from)/time.Since(begun).Seconds(), 1)
	f["verified"], f["errors"], f["dups"] = l.done.Load(), l.failures.Load(), l.dups.Load()
	f.sizes(d.meter)
	f["peak_server_mib"] = d.meter.memory("status", "VmHWM:")[serverGroup]
	return nil
}

// reconnected returns a client that has new connections and tracks the same jobs as c.
func reconnected(c *client, addr string) *client {
	n := newClient(addr)
	n.spec, n.verified, n.failed, n.known, n.early = c.spec, c.verified, c.failed, c.known, c.early
	n.requestIDs = c.requestIDs
	return n
}
