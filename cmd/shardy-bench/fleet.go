package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/cmd/internal/collusion"
	"github.com/shardy-network/orchestrator/gateway/agent"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// fleetConfig holds the flags of mode fleet.
type fleetConfig struct {
	workers  int
	task     time.Duration
	longTask time.Duration
	segment  time.Duration
	chunks   int
	chunk    int
	rtt      time.Duration
	mbits    float64
	spread   float64
	churn    float64
	liars    float64
	stalled  float64
	seed     uint64
	limit    time.Duration

	redundancy int
	bound      uint
	attack     attackConfig
	crowd      crowdConfig

	omitStalled bool // the stalled workers do not connect; set for the baseline of -compare stalled
}

func (c *fleetConfig) flags(f *flag.FlagSet) {
	f.IntVar(&c.workers, "workers", 10_000, "number of simulated workers (mode fleet)")
	f.DurationVar(&c.task, "task", 10*time.Second, "duration of a task on the median worker (mode fleet)")
	f.IntVar(&c.chunk, "chunk", payloadSize, "size of a chunk in bytes (mode fleet)")
	f.DurationVar(&c.rtt, "rtt", 100*time.Millisecond, "median round-trip time of the workers (mode fleet)")
	f.Float64Var(&c.mbits, "mbits", 20, "median bandwidth of the workers in Mbit/s (mode fleet)")
	f.Float64Var(&c.spread, "spread", 2, "factor by which a worker's speed, round trip and bandwidth may be above or below the median (mode fleet)")
	f.Float64Var(&c.churn, "churn", 0.01, "fraction of the workers that leave per minute, without notice and for 10 s (mode fleet)")
	f.Float64Var(&c.liars, "liars", 0, "fraction of the workers that return wrong results and agree with each other (mode fleet)")
	f.Float64Var(&c.stalled, "stalled", 0, "fraction of the workers that accept tasks and never finish one (mode fleet)")
	f.Uint64Var(&c.seed, "seed", 1, "seed for the workers' properties and departures (mode fleet)")
	f.DurationVar(&c.limit, "limit", 10*time.Minute, "time after which an unfinished pipeline is reported as such (mode fleet)")
	f.IntVar(&c.redundancy, "redundancy", replicas, "number of replicas: 2, or 1 with -max-wrong-per-million (mode fleet)")
	f.UintVar(&c.bound, "max-wrong-per-million", 0, "bound on wrong chunks that the pipeline requests; 0 requests none (mode fleet)")
	f.DurationVar(&c.longTask, "long-task", 0, "duration of the tasks of a second pipeline, which has half of the work; 0 runs none (mode fleet)")
	f.IntVar(&c.chunks, "chunks", 0, "number of chunks; 0 derives it from -dur (mode fleet, without -long-task); in mode history, of each pipeline, by default up to 10,000")
	f.DurationVar(&c.segment, "segment", 0, "duration of a segment on the median worker; 0 runs whole chunks (mode fleet, with -admit or -stay, without -liars)")
	c.attack.flags(f)
	c.crowd.flags(f)
}

func (c *fleetConfig) validate() error {
	for name, ok := range map[string]bool{
		"workers": c.workers >= 2 && c.workers <= 1_000_000,
		"task":    c.task >= time.Millisecond && c.task <= time.Hour,
		"chunk":   c.chunk >= headSize && c.chunk <= maxChunkSize,
		"rtt":     c.rtt >= 0 && c.rtt <= time.Minute,
		"mbits":   c.mbits >= 0.01,
		"spread":  c.spread >= 1 && c.spread <= 100,
		"churn":   c.churn >= 0 && c.churn <= 60,
		"liars":   c.liars >= 0 && c.liars+c.stalled <= 1,
		"stalled": c.stalled >= 0 && c.stalled <= 0.5,
		"limit":   c.limit > 0,

		"long-task":             c.longTask == 0 || c.longTask > c.task && c.longTask <= time.Hour && c.liars == 0,
		"segment":               c.segment == 0 || c.segment >= time.Millisecond && c.segment <= c.task && c.crowd.benchmarked() && c.liars == 0,
		"chunks":                c.chunks == 0 || c.chunks > 0 && c.longTask == 0,
		"redundancy":            c.redundancy == replicas || c.redundancy == 1 && c.bound > 0,
		"max-wrong-per-million": c.bound <= sample.Unbounded,
	} {
		if !ok {
			return fmt.Errorf("%w: -%s", errFlag, name)
		}
	}
	return cmp.Or(c.validateAttack(), c.crowd.validate())
}

func (c *fleetConfig) fuelScale() uint64 {
	if c.crowd.benchmarked() {
		return benchmarkedFuelScale
	}
	return 1
}

// replicas is the number of results that a job needs under the default policy.
const replicas = 2

// workload returns a pipeline that occupies the workers that are not stalled for the given time, if
// none of them is ever idle.
func (c fleetConfig) workload(all []traits, d time.Duration) workload {
	var speed float64 // in median workers
	for _, t := range all {
		if t.behaviour != stalled {
			speed += float64(t.fuelPerMs) / medianFuelPerMs
		}
	}
	chunks := max(int(speed*d.Seconds()/c.task.Seconds())/c.redundancy, 1)
	w := workload{
		chunks: cmp.Or(c.chunks, chunks), size: c.chunk, task: c.task, redundancy: c.redundancy, bound: uint32(c.bound), fuelScale: c.fuelScale(),
		segment: c.segment,
	}
	if len(c.crowd.stays) > 0 { // The run continues, so that all dead letters are counted.
		w.maxFailures = uint32(w.chunks - 1)
	}
	return w
}

// workloads returns the pipelines that run together.
func (c fleetConfig) workloads(all []traits, d time.Duration) []workload {
	if c.longTask == 0 {
		return []workload{c.workload(all, d)}
	}
	long := c
	long.task = c.longTask
	return []workload{c.workload(all, d/2), long.workload(all, d/2)}
}

// measureFleet feeds a fleet of simulated workers from one or two pipelines.
func measureFleet(ctx context.Context, cfg config) (f metrics, err error) {
	all := cfg.fleet.population()
	r := roster{processes: 1, each: len(all)}
	for _, t := range all {
		r.fuelPerMs = append(r.fuelPerMs, t.fuelPerMs)
		r.spareKeys = append(r.spareKeys, cfg.fleet.attack.spareKeys(t))
	}
	if cfg.fleet.crowd.benchmarked() {
		r = roster{}
	}
	if cfg.fleet.omitStalled {
		all = slices.DeleteFunc(all, func(t traits) bool { return t.behaviour == stalled })
	}
	cfg.ringers = true
	d, err := deploy(ctx, cfg, r)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	key, err := d.puzzleKey()
	if err != nil {
		return nil, err
	}
	pool, err := agent.NewSandboxPool(1, sandbox.Config{Nice: -1}) // It starts no process unless there are segments.
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, pool.Close()) }()
	ctx, cancel := context.WithCancel(ctx)
	begun, cpu := time.Now(), d.meter.usage()[serverGroup].cpu
	work := cfg.fleet.workloads(all, cfg.dur)
	workers := newFleet(cfg.fleet, d.run, work[0], key)
	workers.segments = &segmentRunner{SandboxPool: pool, results: map[string]*segmentResult{}}
	err = workers.start(ctx, all, d.addrs())
	defer workers.running.Wait()
	defer cancel()
	if err != nil {
		return nil, err
	}
	f = metrics{
		"peer": "shardy", "variant": cfg.label(), "mode": cfg.mode, "workers": len(all), "task_s": cfg.fleet.task.Seconds(),
	}
	if cfg.fleet.crowd.arrive == 0 {
		f["connect_s"] = round(time.Since(begun).Seconds(), 1)
		f["server_cpu_us_per_connect"] = round((d.meter.usage()[serverGroup].cpu-cpu)*1e6/float64(len(all)), 0)
	}
	return f, d.feedFleet(ctx, workers, work, f)
}

// addrs returns the address of every orchestrator.
func (d *deployment) addrs() []string {
	addrs := []string{d.addr}
	for _, n := range d.nodes[min(1, len(d.nodes)):] {
		addrs = append(addrs, n.addr)
	}
	return addrs
}

// feedFleet runs the pipelines, and adds the measurements to f. They include the upload.
func (d *deployment) feedFleet(ctx context.Context, workers *fleet, work []workload, f metrics) error {
	var pipelines []*pipelineClient
	var chunks, tasks int
	for _, w := range work {
		p, err := newPipelineClient(ctx, d.client, d.addr, w)
		if err != nil {
			return err
		}
		pipelines = append(pipelines, p)
		chunks += w.chunks
		tasks += w.redundancy * w.chunks * int(w.task/cmp.Or(w.segment, w.task))
	}
	if err := d.startProfile(ctx); err != nil {
		return err
	}
	before, err := d.sampleFleet(ctx, workers)
	if err != nil {
		return err
	}
	close(workers.churning)
	running, stop := context.WithTimeout(ctx, d.cfg.fleet.limit)
	defer stop()
	shares := make(chan metrics, 1)
	go func() { shares <- workers.watchBusy(running, tasks, d.cfg.dur/10) }()
	err = workers.runPipelines(running, pipelines)
	seconds, finished := time.Since(before.at).Seconds(), err == nil
	if !finished && seconds < d.cfg.fleet.limit.Seconds() && !errors.Is(err, errAllLeft) {
		return err
	}
	stop()
	maps.Copy(f, <-shares)
	after, err := d.sampleFleet(ctx, workers)
	if err == nil {
		err = errors.Join(d.stopProfile(ctx), d.profile(ctx, "inventory"))
	}
	if err != nil {
		return err
	}
	jobs := f.fleetOutcomes(workers, pipelines)
	f["chunks"], f["verified"], f["finished"] = chunks, jobs, finished
	f["upload_s"], f["run_s"] = round(pipelines[0].uploaded.Sub(before.at).Seconds(), 1), round(seconds, 1)
	f["chunks_per_s"] = round(float64(jobs)/seconds, 1)
	if d.cfg.fleet.segment == 0 {
		f["extra_replicas"] = max(workers.finished.Load()-int64(d.cfg.fleet.redundancy*jobs), 0)
	}
	f["departures"], f["benchmark_requests"] = workers.left.Load(), workers.benchmarks.Load()
	f.fleetCosts(before, after, jobs)
	f["peak_rss_mib"] = d.meter.memory("status", "VmHWM:")
	if !finished || jobs < chunks {
		return nil
	}
	wrong := 0
	for _, p := range pipelines {
		n, err := p.countWrong(ctx, p.id)
		if err != nil {
			return err
		}
		wrong += n
	}
	f["wrong_accepted"] = wrong
	if len(pipelines) == 1 {
		f.fleetChecks(workers, pipelines[0].last.GetSample(), wrong)
	}
	return nil
}

// runPipelines runs the pipelines until all have completed, one has failed, or no worker is left.
func (f *fleet) runPipelines(ctx context.Context, pipelines []*pipelineClient) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	f.running.Go(func() { stop(f.awaitDepartures()) })
	group, running := errgroup.WithContext(ctx)
	for _, p := range pipelines {
		group.Go(func() error { return p.run(running) })
	}
	if err := group.Wait(); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// fleetOutcomes adds what became of the workers and their work, and returns the number of verified chunks. All work
// beyond the replicas of those chunks counts as wasted, including ringers. The added replicas of segments are
// reported separately.
func (f metrics) fleetOutcomes(workers *fleet, pipelines []*pipelineClient) (verified int) {
	var dead uint32
	var useful float64
	for _, p := range pipelines {
		n := int(p.last.GetSettled()) - int(p.last.GetFailed())
		verified += n
		dead += p.last.GetFailed()
		useful += float64(n*p.redundancy) * float64(p.chunkFuel())
	}
	interrupted := float64(workers.interruptedFuel.Load())
	total := interrupted + float64(workers.finishedFuel.Load())
	if workers.cfg.segment > 0 {
		added := float64(workers.addedFuel.Load())
		f["added_replica_work"] = round(ratio(added, total), 3)
		f["work_per_chunk"] = round(ratio(total*float64(workers.cfg.redundancy), useful), 2)
		useful += min(added, useful)
	}
	f["dead_letters"] = dead
	f["wasted_work"] = round(ratio(total-useful, total), 3)
	f["interrupted_work"] = round(ratio(interrupted, total), 3)
	workers.visits.report(f)
	return verified
}

// fleetChecks adds how well a completed pipeline was checked, and what the liars have achieved.
func (f metrics) fleetChecks(workers *fleet, r *eventv1.SampleReport, wrong int) {
	f["statement"] = sample.Statement(r)
	f["worse_than_stated"] = collusion.Refutes(r, wrong)
	f["sampled"] = r.GetSampled()
	f["caught_workers"] = r.GetCaughtWorkers()
	if workers.cfg.segment == 0 {
		f["computations_per_chunk"] = round(ratio(float64(workers.finished.Load())+float64(r.GetChecked()), float64(r.GetChunks())), 3)
	}
	f["held_share"] = round(ratio(float64(workers.liars.party.HeldJobs()), float64(r.GetChunks()+r.GetRecomputed())), 4)
	f["lies"] = workers.liars.lies.Load()
	f["new_keys"] = workers.liars.newKeys.Load()
}

// watchBusy returns the shares of their time that the workers spend on tasks until ctx ends: in
// total, in consecutive intervals, and until they have received the given number of tasks. After
// that, workers run out of work whatever the server does.
func (f *fleet) watchBusy(ctx context.Context, tasks int, interval time.Duration) metrics {
	poll := time.NewTicker(100 * time.Millisecond)
	defer poll.Stop()
	m, timeline := metrics{}, []float64{}
	begun, start := time.Now(), f.workerTime()
	last, supplied := start, true
	for ctx.Err() == nil {
		select {
		case <-poll.C:
		case <-ctx.Done():
		}
		now, elapsed := f.workerTime(), time.Since(begun)
		m["busy_share_whole_run"] = now.busySince(start)
		if supplied {
			m["busy_share"], m["supplied_s"] = now.busySince(start), round(elapsed.Seconds(), 1)
			supplied = f.received() < tasks
		}
		if elapsed >= time.Duration(len(timeline)+1)*interval {
			timeline, last = append(timeline, now.busySince(last)), now
		}
	}
	m["busy_timeline"] = timeline
	return m
}

// fleetSample holds the cumulative counters from which a fleet's costs are derived.
type fleetSample struct {
	at       time.Time
	usage    map[string]usage
	machine  machine
	logCPU   float64 // of the log server, in seconds; it is also part of usage
	disk     int64
	down, up int64
	counters map[string]uint64 // of the servers' status, summed over the nodes
}

func (d *deployment) sampleFleet(ctx context.Context, workers *fleet) (fleetSample, error) {
	s := fleetSample{
		usage: d.meter.usage(), machine: readMachine(), disk: d.meter.disk(),
		down: workers.traffic.down.Load(), up: workers.traffic.up.Load(), counters: map[string]uint64{},
	}
	if d.log != nil {
		s.logCPU = readForest().procs[d.log.pid()].cpu
	}
	for _, addr := range d.addrs() {
		c := newClient(addr)
		st, err := c.system.GetStatus(ctx, &operatorv1.GetStatusRequest{})
		c.web.CloseIdleConnections()
		if err != nil {
			return s, fmt.Errorf("get status: %w", err)
		}
		for _, counter := range st.GetCounters() {
			s.counters[counter.GetName()] += counter.GetValue()
		}
	}
	s.at = time.Now()
	return s, nil
}

// fleetCosts adds the resources used between two samples.
func (f metrics) fleetCosts(before, after fleetSample, jobs int) {
	perJob := func(n float64, digits int) float64 { return round(ratio(n, float64(jobs)), digits) }
	counted := func(name string) float64 { return float64(after.counters[name] - before.counters[name]) }
	f.costs(before.usage, after.usage, before.machine, after.machine, jobs, after.at.Sub(before.at).Seconds())
	delete(f, "cpu_worker_s_per_1k") // The workers run in the client's process.
	f["cpu_log_server_s_per_1k"] = perJob(1000*(after.logCPU-before.logCPU), 4)
	f["disk_bytes_per_job"] = perJob(float64(after.disk-before.disk), 0)
	f["events_per_job"] = perJob(counted("events_appended"), 1)
	f["net_to_workers_bytes_per_job"] = perJob(float64(after.down-before.down), 0)
	f["net_from_workers_bytes_per_job"] = perJob(float64(after.up-before.up), 0)
	f["ringers"], f["tasks_delivered"] = counted("ringers_issued"), counted("tasks_delivered")
}

// compareStalled alternates runs without and with the fleet's stalled workers. It prints every
// result and the median ratio of the run times.
func compareStalled(ctx context.Context, cfg config, out io.Writer) error {
	var slowdowns []float64
	for range cfg.pairs {
		var seconds [2]float64
		for i := range seconds {
			cfg.fleet.omitStalled = i == 0
			f, err := measureFleet(ctx, cfg)
			if err == nil {
				err = f.print(out)
			}
			if err != nil {
				return err
			}
			if f["finished"] != true {
				return fmt.Errorf("the pipeline did not finish within -limit %s", cfg.fleet.limit)
			}
			seconds[i] = f.number("run_s")
		}
		slowdowns = append(slowdowns, ratio(seconds[1], seconds[0]))
	}
	return metrics{"pairs": cfg.pairs, "mode": cfg.mode, "variant": cfg.label(), "stalled_to_none_run_s": round(median(slowdowns), 3)}.print(out)
}
