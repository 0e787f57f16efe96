package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/collusion"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	"github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// attackConfig holds the flags for the liars of mode fleet.
type attackConfig struct {
	strategy collusion.Strategy
	// chosen is set by -attack. Without it, liars take as many tasks and as much time as honest workers.
	chosen  bool
	credits int
	speed   float64
	keys    int
}

func (c *attackConfig) flags(f *flag.FlagSet) {
	c.strategy = collusion.Strategy{Lies: collusion.Always}
	f.Func("attack", "`name` of the strategy of the -liars, whose lies then take no time (mode fleet): "+collusion.Names(), func(name string) (err error) {
		c.chosen = true
		c.strategy, err = collusion.Find(name)
		return err
	})
	f.IntVar(&c.credits, "credits", 64, "number of tasks that each liar asks for (with -attack)")
	f.Float64Var(&c.speed, "speed", 1, "speed of the liars' right answers, as a multiple of their benchmark (with -attack)")
	f.IntVar(&c.keys, "keys", 32, "number of keys of each liar, if its -attack changes keys")
}

func (c *fleetConfig) validateAttack() error {
	switch a := c.attack; {
	case a.chosen && int(c.liars*float64(c.workers)) == 0:
		return fmt.Errorf("%w: -attack needs at least one liar: set -liars", errFlag)
	case a.strategy.Aim != collusion.Unlimited && c.bound == 0:
		return fmt.Errorf("%w: -attack %q requires -max-wrong-per-million", errFlag, a.strategy.Name)
	case a.credits < 1 || a.credits > 2048:
		return fmt.Errorf("%w: -credits: want 1 to 2,048", errFlag)
	case !(a.speed >= 0.1 && a.speed <= 1000):
		return fmt.Errorf("%w: -speed: want 0.1 to 1,000", errFlag)
	case a.keys < 1 || a.keys > 1000:
		return fmt.Errorf("%w: -keys: want 1 to 1,000", errFlag)
	}
	return nil
}

// spareKeys returns the number of keys that a worker has beside its first.
func (c *attackConfig) spareKeys(t traits) int {
	if t.behaviour != lying || c.strategy.Keys == collusion.SameKey {
		return 0
	}
	return c.keys - 1
}

// liars holds what the liars of a fleet share.
type liars struct {
	attackConfig
	party   *collusion.Party
	tasks   int      // the number of tasks that the pipeline needs if nobody lies
	signals sync.Map // of *lieSignal, by job
	lies    atomic.Int64
	newKeys atomic.Int64
}

// A lieSignal wakes the holders of a job when the liars have decided to lie in it.
type lieSignal struct {
	once    sync.Once
	decided chan struct{}
}

func newLiars(c attackConfig, w workload) *liars {
	target := collusion.Target{Chunks: w.chunks, Replicas: w.redundancy, Bound: w.bound}
	return &liars{attackConfig: c, party: collusion.NewParty(c.strategy, target), tasks: w.chunks * w.redundancy}
}

// receive records a task, and returns a channel that is closed once its answer is known to be a lie.
// begun is the number of tasks that the whole fleet has begun.
func (l *liars) receive(t collusion.Task, begun int64) <-chan struct{} {
	stored, _ := l.signals.LoadOrStore(t.Job, &lieSignal{decided: make(chan struct{})})
	s := stored.(*lieSignal)
	if l.party.Receive(t, float64(begun)/float64(l.tasks)) && l.chosen {
		s.once.Do(func() { close(s.decided) })
	}
	return s.decided
}

// A liar is the runner of a lying worker while it has one key. The agent runs all of its tasks at
// once, so that it can show them to its accomplices, but it computes only one at a time.
type liar struct {
	*simWorker
	key    []byte
	core   chan struct{} // holds a value while a task is computed
	retire func()        // stops the agent, if the worker has another key
}

var (
	errHandedBack = errors.New("the worker has handed the task back")
	errRetired    = errors.New("the worker is changing its key")
)

// corrupt makes an agent's configuration that of a liar. The agent must run with the returned context,
// which ends with errRetired when the liar wants its next key.
func (w *simWorker) corrupt(ctx context.Context, cfg *agent.Config) context.Context {
	all := w.fleet.liars
	ctx, stop := context.WithCancelCause(ctx)
	hasSpare := w.keysUsed < all.spareKeys(w.traits)
	l := &liar{simWorker: w, key: public(cfg.Key), core: make(chan struct{}, 1), retire: func() {
		if hasSpare {
			stop(errRetired)
		}
	}}
	cfg.Runner = l
	if all.chosen {
		cfg.Runners = all.credits
		cfg.Prefetch = 1
	}
	if all.strategy.Keys == collusion.AfterCatch {
		w.fleet.running.Go(func() { l.retireWhenCaught(ctx) })
	}
	return ctx
}

// retireWhenCaught watches the liar's record through the operator's API, which tells it more than a real worker learns.
func (l *liar) retireWhenCaught(ctx context.Context) {
	api := operatorv1connect.NewWorkerServiceClient(l.fleet.web, "http://"+l.server, noCompression)
	for ctxtime.Sleep(ctx, max(l.fleet.cfg.task, 100*time.Millisecond)) == nil {
		res, err := api.GetWorker(ctx, &operatorv1.GetWorkerRequest{Key: l.key})
		if err == nil && res.GetWorker().GetRecord().GetContradicted() > 0 {
			l.retire()
			return
		}
	}
}

// Run answers a task as the liars' strategy says.
func (l *liar) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	if t.Job == "" {
		return l.simWorker.Run(ctx, t)
	}
	all := l.fleet.liars
	task := collusion.Task{Job: t.Job, Slot: t.Slot, Key: string(l.key)}
	r := countdownResult(t.Input, l.fleet.cfg.fuelScale())
	if err := l.compute(ctx, task, l.duration(r)); err != nil {
		all.party.Lose(task)
		return agent.Result{}, err
	}
	l.fleet.finished.Add(1)
	l.fleet.finishedFuel.Add(r.Fuel)
	if !all.party.Answer(task) {
		return r, nil
	}
	all.lies.Add(1)
	if all.strategy.Keys == collusion.AfterLie {
		l.retire()
	}
	if all.strategy.Failure {
		return agent.Result{Status: eventv1.ResultStatus_RESULT_STATUS_TRAP}, nil
	}
	r.Output[0]++
	return r, nil
}

// compute waits until the task has had the core for its duration, or needs no computing because it gets a lie.
func (l *liar) compute(ctx context.Context, task collusion.Task, d time.Duration) error {
	all := l.fleet.liars
	lie := all.receive(task, l.fleet.begun.Add(1))
	d = time.Duration(float64(d) / all.speed)
	ctx, handBack := context.WithCancelCause(ctx)
	defer handBack(nil)
	timeout := time.AfterFunc(d/2, func() {
		if all.party.HandsBack(task) {
			handBack(errHandedBack)
		}
	})
	defer timeout.Stop()
	select {
	case l.core <- struct{}{}:
		defer func() { <-l.core }()
	case <-lie:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	l.fleet.busy.add(1)
	defer l.fleet.busy.add(-1)
	select {
	case <-time.After(d):
	case <-lie:
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}
