package main

import (
	"context"
	"errors"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	shardyprocess "github.com/shardy-network/orchestrator/cmd/shardy/process"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/logread"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// measureTakeover kills or suspends the nodes one after another, and measures the time until
// another node writes to the failed node's jobs. It also measures how long requests wait when
// shards are rebalanced.
func measureTakeover(ctx context.Context, cfg config) (f metrics, err error) {
	d, err := deploy(ctx, cfg, roster{processes: cfg.nodes, each: cfg.agents, owned: true})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	for _, n := range d.nodes {
		if err := d.startWorker(n.addr, taskTime); err != nil {
			return nil, err
		}
	}
	// Wait until as many workers are admitted as one worker process has.
	if err := d.awaitWorkers(ctx, cfg.agents); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	b := &takeoverTracker{open: map[string]string{}}
	if err := d.tail(ctx, b.observe); err != nil {
		return nil, err
	}
	waits := []float64{}
	for round := range cfg.n {
		n := d.nodes[round%len(d.nodes)]
		stop := d.feed(ctx)
		err := b.loseNode(ctx, n, round/len(d.nodes)%2 == 1)
		stop()
		if err != nil {
			return nil, err
		}
		back := time.Now()
		if err := d.startNode(ctx, n); err != nil {
			return nil, err
		}
		if err := d.awaitBalanced(ctx); err != nil {
			return nil, err
		}
		for _, x := range d.nodes {
			c, err := x.cluster.GetCluster(ctx, &operatorv1.GetClusterRequest{})
			if err != nil {
				return nil, err
			}
			for _, m := range c.GetMoves() {
				if m.GetReason() == operatorv1.MoveReason_MOVE_REASON_BALANCED && m.GetAtUs() > back.UnixMicro() &&
					m.GetWaitedUs() > 0 {
					waits = append(waits, float64(m.GetWaitedUs())/1000)
				}
			}
		}
	}
	return b.result(cfg, waits), nil
}

// tail calls handle for every new job and assignment record. It reads from the log server directly,
// so it does not depend on any node.
func (d *deployment) tail(ctx context.Context, handle func(events.Record, time.Time)) error {
	log, err := kurrent.Open(ctx, d.logURL, kurrent.Options{})
	if err != nil {
		return err
	}
	head, err := log.Head(ctx)
	if err != nil {
		return errors.Join(err, log.Close())
	}
	go func() {
		defer log.Close()
		filter := events.Filter{Streams: []string{actors.JobType + "-", actors.AssignmentType + "-"}}
		_ = logread.Tail(ctx, log, head, filter, func(tick events.Tick) error { // A tail always ends with an error.
			if tick.Event != nil {
				handle(*tick.Event, time.Now())
			}
			return nil
		})
	}()
	return nil
}

// feed submits jobs to every node until stop is called. An unresponsive node does not delay the
// others.
func (d *deployment) feed(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for i, n := range d.nodes {
		jobs := newClient(n.addr).jobs
		running.Go(func() {
			payload := make([]byte, payloadSize)
			for id := uint64(time.Now().UnixNano()) + uint64(i); ctx.Err() == nil; id += uint64(len(d.nodes)) {
				fillPayload(id, payload)
				_, _ = jobs.SubmitJobs(ctx, &operatorv1.SubmitJobsRequest{
					Jobs: []*operatorv1.NewJob{{Spec: d.client.spec, Payload: payload}},
				})
				_ = ctxtime.Sleep(ctx, time.Second/20)
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// takeoverTracker tracks the owner of every open job, and measures the time from a node's failure
// to the first record that another node writes for its jobs.
type takeoverTracker struct {
	mu     sync.Mutex // guards the fields below
	open   map[string]string
	lost   string // name of the failed node, or empty
	at     time.Time
	first  chan struct{} // closed when another node first writes to a job of the failed node
	killed []float64     // takeover time in ms, for each killed node
	frozen []float64
	jobs   []float64 // takeover time in ms, per job
}

func (b *takeoverTracker) observe(r events.Record, now time.Time) {
	env, err := events.DecodeEnvelope(r)
	if err != nil {
		return
	}
	entityType, id, _ := strings.Cut(r.Stream, "-")
	if entityType == actors.AssignmentType {
		if id, _, err = actors.ParseSlotID(id); err != nil {
			return
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	owner, known := b.open[id]
	if known && owner == b.lost && env.GetNode() != owner {
		if b.first != nil {
			close(b.first)
			b.first = nil
		}
		b.jobs = append(b.jobs, float64(now.Sub(b.at))/1e6)
	}
	switch r.Type {
	case "TaskVerified", "JobDeadLettered", "JobCancelled":
		delete(b.open, id)
	default:
		b.open[id] = env.GetNode()
	}
}

// openJobs returns the number of open jobs that a node owns.
func (b *takeoverTracker) openJobs(node string) (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, owner := range b.open {
		if owner == node {
			n++
		}
	}
	return n
}

var errNoTakeover = errors.New("timed out waiting for another node to take over")

// loseNode waits until n has open jobs, kills or suspends it, and waits until another node writes
// to one of those jobs.
func (b *takeoverTracker) loseNode(ctx context.Context, n *node, freeze bool) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, errNoTakeover)
	defer cancel()
	for b.openJobs(n.name) < 4 {
		if err := ctxtime.Sleep(ctx, time.Millisecond); err != nil {
			return err
		}
	}
	first := make(chan struct{})
	sign := syscall.SIGKILL
	if freeze {
		sign = shardyprocess.Suspend
	}
	b.mu.Lock()
	b.lost = n.name
	b.at = time.Now()
	b.first = first
	err := n.process.cmd.Process.Signal(sign)
	b.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case <-first:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	took := float64(time.Since(b.at)) / 1e6
	if freeze {
		b.frozen = append(b.frozen, took)
	} else {
		b.killed = append(b.killed, took)
	}
	if err := ctxtime.Sleep(ctx, time.Second); err != nil { // Allow time for the takeover of the remaining jobs.
		return err
	}
	b.mu.Lock()
	b.lost = ""
	b.mu.Unlock()
	n.process.kill()
	return nil
}

func (b *takeoverTracker) result(cfg config, waits []float64) metrics {
	b.mu.Lock()
	defer b.mu.Unlock()
	f := metrics{"peer": "shardy", "variant": cfg.label(), "mode": cfg.mode, "rounds": cfg.n, "planned_moves": len(waits)}
	for name, ms := range map[string][]float64{"killed": b.killed, "frozen": b.frozen, "job": b.jobs, "planned": waits} {
		x := metrics{}
		x.percentiles(ms)
		f[name+"_p50_ms"] = x["p50_ms"]
		f[name+"_p99_ms"] = x["p99_ms"]
		f[name+"_max_ms"] = x["max_ms"]
	}
	return f
}
