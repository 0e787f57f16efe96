package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission/puzzle"
	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// crowdConfig holds the flags for the arrivals and departures of mode fleet.
type crowdConfig struct {
	admit       bool
	arrive      time.Duration
	stays       []time.Duration // the connection time of each population
	exponential bool
	replace     bool
}

func (c *crowdConfig) flags(f *flag.FlagSet) {
	f.BoolVar(&c.admit, "admit", false, "let the server benchmark the workers; -arrive and -stay imply this (mode fleet)")
	f.DurationVar(&c.arrive, "arrive", 0, "period over which the workers arrive while work waits; with 0 they connect before the work (mode fleet)")
	f.Func("stay", "connection `times`, separated by commas, each for an equal part of the fleet; replaces -churn (mode fleet)", c.parseStays)
	f.BoolVar(&c.exponential, "exponential", false, "draw connection times from exponential distributions whose means are -stay")
	f.BoolVar(&c.replace, "replace", true, "replace a worker with a new one after its -stay; if false, the run ends when all have left")
}

func (c *crowdConfig) parseStays(list string) error {
	c.stays = nil
	for text := range strings.SplitSeq(list, ",") {
		d, err := time.ParseDuration(text)
		if err != nil {
			return err
		}
		if d < time.Millisecond || d > 24*time.Hour {
			return errors.New("want 1ms to 24h")
		}
		c.stays = append(c.stays, d)
	}
	return nil
}

func (c *crowdConfig) validate() error {
	switch {
	case c.arrive < 0:
		return fmt.Errorf("%w: -arrive must not be negative", errFlag)
	case len(c.stays) == 0 && (c.exponential || !c.replace):
		return fmt.Errorf("%w: -exponential and -replace require -stay", errFlag)
	}
	return nil
}

// benchmarked reports whether the workers take real benchmarks, instead of having them written to the log.
func (c *crowdConfig) benchmarked() bool { return c.admit || c.arrive > 0 || len(c.stays) > 0 }

// connectionTime draws the time for which the worker with the given index stays.
func (c *fleetConfig) connectionTime(r *rand.Rand, index int) time.Duration {
	if len(c.crowd.stays) == 0 {
		// The cap keeps the duration from overflowing if the churn is zero.
		return time.Duration(min(r.ExpFloat64()/c.churn, 1e6) * float64(time.Minute))
	}
	d := c.crowd.stays[index%len(c.crowd.stays)]
	if c.crowd.exponential {
		return time.Duration(r.ExpFloat64() * float64(d))
	}
	return d
}

// puzzleKey reads the secret from which the servers derive the answers to their challenges.
func (d *deployment) puzzleKey() ([]byte, error) {
	dir := d.data()
	if len(d.nodes) > 0 {
		dir = filepath.Join(d.dir, d.nodes[0].name)
	}
	return identity.Secret(dir, identity.GroupKey)
}

// solve answers a challenge from the server's secret, after the time that computing it would take.
func (w *simWorker) solve(ctx context.Context, input []byte) (agent.Result, error) {
	f := w.fleet
	f.benchmarks.Add(1)
	if !f.cfg.crowd.benchmarked() {
		return agent.Result{}, errChallenge
	}
	q, err := puzzle.Parse(input)
	if err != nil {
		return agent.Result{}, err
	}
	r := agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: puzzle.Fuel(q), Output: puzzle.Answer(f.puzzleKey, q)}
	return r, ctxtime.Sleep(ctx, w.duration(r))
}

// visitCounts describes what workers achieved between their arrivals and departures. It is safe for concurrent use.
type visitCounts struct {
	arrived, admitted, promoted, productive atomic.Int64

	mu                     sync.Mutex
	admissions, firstTasks []float64 // the seconds from each arrival to these events; guarded by mu
}

func (c *visitCounts) report(f metrics) {
	share := func(n *atomic.Int64) float64 { return round(ratio(float64(n.Load()), float64(c.arrived.Load())), 4) }
	f["arrivals"] = c.arrived.Load()
	f["admitted_share"] = share(&c.admitted)
	f["tier_2_share"] = share(&c.promoted)
	f["returned_result_share"] = share(&c.productive)
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, seconds := range map[string][]float64{"admission": c.admissions, "first_task": c.firstTasks} {
		slices.Sort(seconds)
		f[name+"_p50_s"] = round(percentile(seconds, 0.5), 2)
		f[name+"_p99_s"] = round(percentile(seconds, 0.99), 2)
	}
}

// A visit wraps the runner of a worker from its arrival to its departure, and updates the counts.
type visit struct {
	agent.Runner
	counts  *visitCounts
	arrival time.Time

	admitted, promoted, started, productive sync.Once
}

func (c *visitCounts) begin(r agent.Runner) *visit {
	c.arrived.Add(1)
	return &visit{Runner: r, counts: c, arrival: time.Now()}
}

func (v *visit) recordWait(seconds *[]float64) {
	v.counts.mu.Lock()
	defer v.counts.mu.Unlock()
	*seconds = append(*seconds, time.Since(v.arrival).Seconds())
}

func (v *visit) admit(tier uint32) {
	v.admitted.Do(func() {
		v.counts.admitted.Add(1)
		v.recordWait(&v.counts.admissions)
	})
	if tier > 1 {
		v.promoted.Do(func() { v.counts.promoted.Add(1) })
	}
}

func (v *visit) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Job == "" {
		return v.Runner.Run(ctx, t)
	}
	v.started.Do(func() { v.recordWait(&v.counts.firstTasks) })
	r, err := v.Runner.Run(ctx, t)
	if err == nil {
		v.productive.Do(func() { v.counts.productive.Add(1) })
	}
	return r, err
}
