package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

const (
	tenths         = 10
	openPipelines  = 3      // They overlap, so that the server has work while one begins or ends.
	pipelineChunks = 10_000 // the default of -chunks
	jobsPerVisitor = 500
	reserveFile    = "disk-reserve" // It holds free space, so it does not count as used.
	mebibyte       = 1 << 20
)

// historyConfig holds the flags of mode history.
type historyConfig struct {
	jobs                     int
	retention, keep, session time.Duration
}

func (c *historyConfig) flags(f *flag.FlagSet) {
	f.IntVar(&c.jobs, "jobs", 100_000, "number of jobs, a multiple of 10 and at least 100 (mode history)")
	f.DurationVar(&c.retention, "retention", 10*time.Second, "retention period of the tenant (mode history)")
	f.DurationVar(&c.keep, "keep-history", 10*time.Second, "period after which the events of deleted work are discarded; 0 keeps them (mode history)")
	f.DurationVar(&c.session, "session", 30*time.Second, "mean time after which a regular worker reconnects (mode history)")
}

// A historyRun is a run of mode history.
type historyRun struct {
	*deployment
	progress  io.Writer
	submitted int   // the number of jobs so far, each with its own input
	visitors  int   // the number of keys that have visited
	peak      int64 // the most bytes that the data directory has used
}

// runHistory passes -jobs jobs through a server that deletes them and drops their events. The run may take hours, so it
// prints the figures that it has even if it fails.
func runHistory(ctx context.Context, cfg config, out, progress io.Writer) error {
	d, err := deploy(ctx, cfg, roster{processes: workerProcesses, each: cfg.agents, owned: true})
	if err != nil {
		return err
	}
	h := &historyRun{deployment: d, progress: progress}
	f := metrics{"peer": "shardy", "variant": cfg.label(), "mode": cfg.mode, "keep_history_s": cfg.history.keep.Seconds()}
	err = h.measure(ctx, f)
	f["jobs"] = h.submitted
	f["visitors"] = h.visitors
	f["peak_disk_mib"] = round(float64(h.peak)/mebibyte, 1)
	return errors.Join(err, h.reportWarnings(f), f.print(out), d.close())
}

func (h *historyRun) measure(ctx context.Context, f metrics) error {
	h.client.spec.Tenant = benchTenant
	if err := h.limitTenant(ctx, h.cfg.history.retention); err != nil {
		return err
	}
	if err := h.startWorkers(ctx, workerProcesses); err != nil {
		return err
	}
	var seconds float64
	for i := 1; i <= tenths; i++ {
		t := metrics{"tenth": i}
		elapsed, err := h.measureTenth(ctx, t)
		if err != nil {
			return fmt.Errorf("tenth %d: %w", i, err)
		}
		seconds += elapsed
		f["jobs_per_s"] = round(float64(h.submitted)/seconds, 1)
		if name := map[int]string{1: "first", tenths: "last"}[i]; name != "" {
			f[name] = t
			err = errors.Join(h.profile(ctx, "inventory"), h.measureStart(ctx, t))
		}
		if err := errors.Join(err, t.print(h.progress)); err != nil {
			return err
		}
	}
	if err := h.catchUp(ctx, f); err != nil {
		return err
	}
	if h.cfg.mesh > 0 && f["paid"] != uint64(h.submitted) {
		return fmt.Errorf("%v of %d jobs were paid within -drain", f["paid"], h.submitted)
	}
	return h.measureRemains(ctx, f)
}

// measureTenth runs a tenth of the jobs, adds its figures to t, and returns its duration in seconds.
func (h *historyRun) measureTenth(ctx context.Context, t metrics) (float64, error) {
	jobs := h.cfg.history.jobs / tenths
	before := h.meter.usage()
	begun := time.Now()
	ended := make(chan struct{})
	var seconds float64
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error { return h.sampleUntil(groupCtx, ended, t) })
	group.Go(func() error {
		defer close(ended)
		err := h.runJobs(groupCtx, jobs)
		seconds = time.Since(begun).Seconds()
		return err
	})
	if err := group.Wait(); err != nil {
		return 0, err
	}
	t["jobs_per_s"] = round(float64(jobs)/seconds, 1)
	for name, u := range h.meter.usage() {
		t["cpu_"+name+"_ms_per_job"] = round(1000*(u.cpu-before[name].cpu)/float64(jobs), 3)
	}
	t["disk_mib"], _ = h.diskByEntry(mebibyte)
	l, err := h.ledgerStatus(ctx)
	if l != nil {
		t["not_yet_paid"] = h.submitted - int(l.GetSettlement().GetPaid())
	}
	return seconds, err
}

// sampleUntil samples the server's memory and disk until ended is closed, and adds the medians of the memory to t.
func (h *historyRun) sampleUntil(ctx context.Context, ended <-chan struct{}, t metrics) error {
	var resident, live []float64
	for {
		rss, own, err := h.serverMemory(ctx, false)
		if err != nil {
			return err
		}
		resident = append(resident, rss/mebibyte)
		live = append(live, float64(own.Live)/mebibyte)
		h.diskByEntry(1)
		select {
		case <-time.After(time.Second):
		case <-ended:
			t["rss_mib"] = round(median(resident), 1)
			t["live_heap_mib"] = round(median(live), 1)
			t["goroutines"] = own.Goroutines
			return nil
		}
	}
}

// runJobs runs n jobs in pipelines. Each pipeline is accompanied by one single job and by visitors.
func (h *historyRun) runJobs(ctx context.Context, n int) error {
	c := newClient(h.addr).withToken(clientSecret)
	c.spec = h.client.spec
	size := cmp.Or(h.cfg.fleet.chunks, min(pipelineChunks, n/openPipelines)) + 1
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(openPipelines)
	for n > 0 && groupCtx.Err() == nil {
		jobs := size
		if n < size+2 { // The rest would not suffice for a chunk and a single job.
			jobs = n
		}
		w := workload{first: h.submitted, chunks: jobs - 1, size: 2 * headSize, reuse: true}
		visitors := 1 + jobs/jobsPerVisitor
		n -= jobs
		h.submitted += jobs
		h.visitors += visitors
		group.Go(func() error {
			parts, ctx := errgroup.WithContext(groupCtx)
			parts.Go(func() error { return h.runPipeline(ctx, c, w) })
			parts.Go(func() error { return runSingle(ctx, c, w.first+w.chunks) })
			parts.Go(func() error { return h.visit(ctx, w.first, visitors) })
			return parts.Wait()
		})
	}
	return cmp.Or(group.Wait(), context.Cause(ctx))
}

func (h *historyRun) runPipeline(ctx context.Context, c *client, w workload) error {
	p := c.pipeline(h.addr, w, c.spec)
	if err := p.run(ctx); err != nil {
		return err
	}
	if int(p.last.GetSettled()) != w.chunks || p.last.GetFailed()+p.last.GetReused() > 0 {
		return fmt.Errorf("want %d chunks that were computed and verified: %v", w.chunks, p.last)
	}
	return nil
}

// runSingle runs a job outside pipelines, with the payload of the given number. It may wait behind all their chunks.
func runSingle(ctx context.Context, c *client, number int) error {
	payload := make([]byte, payloadSize)
	fillPayload(uint64(number), payload)
	stream, err := c.streams.RunJobs(ctx)
	if err != nil {
		return fmt.Errorf("single job: %w", err)
	}
	defer func() { _ = errors.Join(stream.CloseRequest(), stream.CloseResponse()) }()
	_ = stream.Send(&operatorv1.RunJobsRequest{Jobs: []*operatorv1.NewJob{c.newJob(payload)}}) // Receive reports a failure.
	for {
		res, err := stream.Receive()
		for _, answer := range res.GetSubmitted() {
			err = refused(answer)
		}
		if err != nil {
			return fmt.Errorf("single job: %w", err)
		}
		if ended := res.GetEnded(); len(ended) > 0 {
			return unverified(ended[0].GetUpdate())
		}
	}
}

// A visitor is the runner of a worker that leaves when it receives its first benchmark.
type visitor struct {
	native
	leave context.CancelCauseFunc
}

func (v visitor) Run(context.Context, agent.Task) (agent.Result, error) {
	v.leave(errChallenge)
	return agent.Result{}, errChallenge
}

// visit connects n workers one after another, with the keys from the given index on.
func (h *historyRun) visit(ctx context.Context, first, n int) error {
	for i := range n {
		stay, leave := context.WithCancelCause(ctx)
		late := time.AfterFunc(readyTimeout, func() { leave(errors.New("it received no benchmark in time")) })
		a, err := agent.New(agent.Config{
			Server: "http://" + h.addr, Key: keyOf(h.run, workerProcesses, first+i), Profile: claim(),
			Runner: visitor{leave: leave}, Runners: 1, DrainTimeout: time.Millisecond, Log: slog.New(slog.DiscardHandler),
		})
		if err == nil {
			err = a.Run(stay)
		}
		late.Stop()
		leave(err)
		if cause := context.Cause(stay); !errors.Is(cause, errChallenge) {
			return fmt.Errorf("visitor: %w", cause)
		}
	}
	return nil
}

// measureStart restarts the server several times, and adds the median cost until it answers a list query to t.
func (h *historyRun) measureStart(ctx context.Context, t metrics) error {
	var seconds, cpu []float64
	for range restarts {
		h.server.stop()
		begun := time.Now()
		if err := h.startServer(ctx); err != nil {
			return err
		}
		h.client = reconnected(h.client, h.addr).withToken(adminSecret)
		if err := h.awaitLists(ctx); err != nil {
			return err
		}
		seconds = append(seconds, round(time.Since(begun).Seconds(), 3))
		cpu = append(cpu, h.meter.usage()[serverGroup].cpu)
	}
	t["start_after_load_s"] = seconds[0]
	t["start_s"] = median(seconds)
	t["start_cpu_s"] = round(median(cpu), 2)
	return h.awaitWorkers(ctx, workerProcesses*h.cfg.agents)
}

// measureRemains waits until all pipelines are dropped and the disk has stopped shrinking, and adds what remains to f.
func (h *historyRun) measureRemains(ctx context.Context, f metrics) (err error) {
	h.stopWorkers()
	if h.cfg.history.keep > 0 {
		begun := time.Now()
		err = h.awaitDrops(ctx)
		f["dropped_after_s"] = round(time.Since(begun).Seconds(), 1)
	}
	for least := h.peak + 1; err == nil; {
		_, used := h.diskByEntry(1)
		if used >= least {
			break
		}
		least = used
		// The log waits a minute before it frees a file that still has some events.
		err = ctxtime.Sleep(ctx, 4*(h.cfg.history.retention+h.cfg.history.keep))
	}
	entries, used := h.diskByEntry(float64(h.submitted))
	f["left_bytes_per_job"] = round(float64(used)/float64(h.submitted), 2)
	f["left_bytes_per_job_by_entry"] = entries
	jobs, listErr := h.client.jobs.ListJobs(ctx, &operatorv1.ListJobsRequest{PageSize: 1, Counts: true})
	var left uint64
	for _, c := range jobs.GetCounts() {
		left += c.GetCount()
	}
	f["left_jobs"] = left
	return errors.Join(err, listErr)
}

// awaitDrops waits up to -drain until the server lists no pipeline.
func (h *historyRun) awaitDrops(ctx context.Context) error {
	pipelines := operatorv1connect.NewPipelineServiceClient(h.client.web, "http://"+h.addr)
	for begun := time.Now(); ; {
		res, err := pipelines.ListPipelines(ctx, &operatorv1.ListPipelinesRequest{PageSize: 1})
		if err != nil || len(res.GetPipelines()) == 0 {
			return err
		}
		if time.Since(begun) > h.cfg.drain {
			return fmt.Errorf("pipeline %s was not dropped within -drain", res.GetPipelines()[0].GetId())
		}
		h.diskByEntry(1)
		if err := ctxtime.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// diskByEntry returns the size of each entry of the data directory in the given unit of bytes, and their total in bytes.
// It omits the reserve, and updates the peak. Small entries count only towards the total.
func (h *historyRun) diskByEntry(unit float64) (sizes map[string]float64, total int64) {
	const small = 64 << 10
	sizes = map[string]float64{}
	entries, _ := os.ReadDir(h.data()) // The running server has the directory open.
	for _, e := range entries {
		if e.Name() == reserveFile {
			continue
		}
		size := (&meter{dirs: []string{filepath.Join(h.data(), e.Name())}}).disk()
		total += size
		if size >= small {
			sizes[e.Name()] = round(float64(size)/unit, 2)
		}
	}
	h.peak = max(h.peak, total)
	return sizes, total
}

// reportWarnings counts the warnings and errors in the server's output, and prints the first of them.
func (h *historyRun) reportWarnings(f metrics) error {
	const shown = 20
	text, err := os.ReadFile(filepath.Join(h.dir, "server.log"))
	n := 0
	for line := range strings.Lines(string(text)) {
		if !strings.Contains(line, " WARN ") && !strings.Contains(line, " ERROR ") {
			continue
		}
		n++
		if n <= shown {
			_, _ = fmt.Fprint(h.progress, "server: ", line)
		}
	}
	f["server_warnings"] = n
	return err
}
