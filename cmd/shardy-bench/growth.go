package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/projections/audit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// readsPerPage is how many times each list and dashboard page is read.
const readsPerPage = 50

// measureGrowth measures a server that has already verified -past jobs. It times a restart, list
// queries, dashboard pages, the load of -mode sat, a replay and a rebuild of the read model.
func measureGrowth(ctx context.Context, cfg config) (f metrics, err error) {
	begun := time.Now()
	d, err := deploy(ctx, cfg, roster{processes: workerProcesses, each: cfg.agents, owned: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	f = metrics{"written_s": round(time.Since(begun).Seconds(), 1)}
	d.server.stop()
	begun = time.Now()
	if err := d.startServer(ctx); err != nil {
		return nil, err
	}
	f["start_s"] = round(time.Since(begun).Seconds(), 3)
	d.client = reconnected(d.client, d.addr)
	if err := d.awaitLists(ctx); err != nil {
		return nil, err
	}
	f["start_with_lists_s"] = round(time.Since(begun).Seconds(), 3)
	f["start_rss_mib"] = round(d.meter.rss()[serverGroup], 0)
	if err := d.measureReads(ctx, f); err != nil {
		return nil, err
	}
	if err := d.startWorkers(ctx, workerProcesses); err != nil {
		return nil, err
	}
	run, err := d.underLoad(ctx)
	if err != nil {
		return nil, err
	}
	maps.Copy(f, run)
	f["peer"], f["variant"], f["mode"], f["disk_mib"] = "shardy", cfg.label(), cfg.mode, d.meter.disk()>>20
	if !cfg.replay {
		return f, nil
	}
	report, err := d.replay(ctx, audit.Options{SkipEvidence: true})
	if err != nil {
		return nil, err
	}
	f["events"], f["events_per_s"], f["divergences"] = report.Events, round(report.EventsPerS, 0), report.Divergences
	return f, d.rebuildLists(ctx, f)
}

// rebuildLists deletes the read model of a stopped server, starts the server and times the rebuild.
func (d *deployment) rebuildLists(ctx context.Context, f metrics) error {
	if err := os.Remove(filepath.Join(d.data(), "readmodel.db")); err != nil {
		return err
	}
	begun := time.Now()
	if err := d.startServer(ctx); err != nil {
		return err
	}
	d.client = reconnected(d.client, d.addr)
	err := d.awaitLists(ctx)
	f["lists_built_s"] = round(time.Since(begun).Seconds(), 1)
	return err
}

// awaitLists waits until the read model has caught up with the log.
func (d *deployment) awaitLists(ctx context.Context) error {
	for {
		_, err := d.client.jobs.ListJobs(ctx, &operatorv1.ListJobsRequest{PageSize: 1})
		if connect.CodeOf(err) != connect.CodeUnavailable {
			return err
		}
		if err := ctxtime.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// measureReads adds the median latencies of list queries and dashboard pages to f.
func (d *deployment) measureReads(ctx context.Context, f metrics) error {
	verified := []operatorv1.JobState{operatorv1.JobState_JOB_STATE_VERIFIED}
	var deep string
	for range 20 {
		res, err := d.client.jobs.ListJobs(ctx, &operatorv1.ListJobsRequest{PageSize: 500, PageToken: deep})
		if err != nil {
			return fmt.Errorf("list jobs: %w", err)
		}
		deep = res.GetNextPageToken()
	}
	list := func(q *operatorv1.ListJobsRequest) func() error {
		return func() error {
			_, err := d.client.jobs.ListJobs(ctx, q)
			return err
		}
	}
	for name, read := range map[string]func() error{
		"list_ms":         list(&operatorv1.ListJobsRequest{}),
		"list_deep_ms":    list(&operatorv1.ListJobsRequest{PageToken: deep}),
		"list_counted_ms": list(&operatorv1.ListJobsRequest{States: verified, Counts: true}),
		"overview_ms":     func() error { return d.fetchPage(ctx, "/") },
		"jobs_screen_ms":  func() error { return d.fetchPage(ctx, "/jobs") },
	} {
		var ms []float64
		for range readsPerPage {
			begun := time.Now()
			if err := read(); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			ms = append(ms, time.Since(begun).Seconds()*1000)
		}
		f[name] = round(median(ms), 3)
	}
	return nil
}

// fetchPage downloads a dashboard page.
func (d *deployment) fetchPage(ctx context.Context, path string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+d.addr+path, nil)
	if err != nil {
		return err
	}
	res, err := d.client.web.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if _, err := io.Copy(io.Discard, res.Body); err != nil {
		return err
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, res.Status)
	}
	return nil
}
