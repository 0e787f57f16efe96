package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent"
)

type behaviour int

const (
	honest  behaviour = iota
	lying             // colludes with the other liars; see attackConfig
	stalled           // stays connected and acknowledges tasks, but never finishes one
)

// traits are the properties of a simulated worker.
type traits struct {
	index     int // determines the worker's key and the times at which it leaves
	behaviour behaviour
	fuelPerMs uint64
	link      link
}

// population returns the workers that the flags describe. The same flags give the same workers.
func (c fleetConfig) population() []traits {
	r := rand.New(rand.NewPCG(c.seed, math.MaxUint64))
	vary := func(median float64) float64 { return median * math.Pow(c.spread, 2*r.Float64()-1) }
	all := make([]traits, c.workers)
	for i := range all {
		all[i] = traits{index: i, fuelPerMs: uint64(vary(medianFuelPerMs)), link: link{
			rtt: time.Duration(vary(float64(c.rtt))), bytesPerS: vary(c.mbits * 1e6 / 8),
		}}
	}
	stalls, liars := int(c.stalled*float64(c.workers)), int(c.liars*float64(c.workers))
	for rank, i := range r.Perm(c.workers)[:stalls+liars] {
		all[i].behaviour = lying
		if rank < stalls {
			all[i].behaviour = stalled
		}
	}
	return all
}

// awayTime is how long a worker that has left stays away.
const awayTime = 10 * time.Second

// fleet runs simulated workers in this process. Each is a real agent with its own key and
// connection, which runs one task at a time and sleeps instead of computing.
type fleet struct {
	cfg       fleetConfig
	run       string
	web       *http.Client // downloads the module for all workers
	liars     *liars
	puzzleKey []byte
	segments  *segmentRunner
	workers   []*simWorker
	running   sync.WaitGroup

	admitted chan struct{} // receives one value for each worker's first admission
	churning chan struct{} // closed when workers may start to arrive late and to leave
	stopped  chan error    // receives the outcome of each worker's live

	traffic       traffic
	present, busy gauge // the workers that are not stalled, and those among them that run a task
	begun         atomic.Int64
	finished      atomic.Int64
	left          atomic.Int64
	benchmarks    atomic.Int64 // challenges that workers received
	visits        visitCounts

	finishedFuel, interruptedFuel atomic.Uint64 // the work in tasks that were finished, and in the others
	addedFuel                     atomic.Uint64 // the part of finishedFuel in the added replicas of segments
}

// maxConnecting is the number of workers that connect at once. With more, the server would refuse
// some, and the run would wait for their backoff.
const maxConnecting = 500

func newFleet(cfg fleetConfig, run string, work workload, puzzleKey []byte) *fleet {
	return &fleet{
		cfg: cfg, run: run, puzzleKey: puzzleKey, liars: newLiars(cfg.attack, work),
		admitted: make(chan struct{}, cfg.workers), churning: make(chan struct{}), stopped: make(chan error, cfg.workers),
		web: &http.Client{Transport: &http.Transport{MaxConnsPerHost: 64, MaxIdleConnsPerHost: 64}},
	}
}

// start starts the workers, which are spread over the given servers. Unless they arrive late, it waits until all are
// admitted. They stop when ctx ends; the caller must wait for fleet.running, also after an error.
func (f *fleet) start(ctx context.Context, all []traits, servers []string) error {
	startUpTo := func(n int) {
		for i := len(f.workers); i < min(n, len(all)); i++ {
			w := &simWorker{traits: all[i], fleet: f, server: servers[i%len(servers)]}
			f.workers = append(f.workers, w)
			f.running.Go(func() { f.stopped <- w.live(ctx) })
		}
	}
	if f.cfg.crowd.arrive > 0 {
		startUpTo(len(all))
		return nil
	}
	stuck := time.NewTimer(readyTimeout)
	defer stuck.Stop()
	for n := range all {
		startUpTo(n + maxConnecting)
		select {
		case <-f.admitted:
			stuck.Reset(readyTimeout)
		case err := <-f.stopped:
			return fmt.Errorf("a worker stopped: %w", err)
		case <-stuck.C:
			return fmt.Errorf("timed out with %d of %d workers admitted; each needs one open file here and one in the server (ulimit -n)", n, len(all))
		}
	}
	return nil
}

var errAllLeft = errors.New("all workers have left")

// awaitDepartures returns errAllLeft when all workers have left for good, or the error of one that has failed. Liars may
// be refused for good, which is no failure.
func (f *fleet) awaitDepartures() error {
	for range f.workers {
		if err := <-f.stopped; err != nil && f.cfg.liars == 0 {
			return fmt.Errorf("a worker stopped: %w", err)
		}
	}
	return errAllLeft
}

// received returns the number of tasks that have reached a worker.
func (f *fleet) received() (n int) {
	for _, w := range f.workers {
		w.mu.Lock()
		if w.agent != nil {
			n += int(w.takenBefore + w.agent.Stats().Taken)
		}
		w.mu.Unlock()
	}
	return n
}

// simWorker is one simulated worker. It is also the runner of its agent.
type simWorker struct {
	traits
	fleet  *fleet
	server string
	first  sync.Once // reports the first admission

	keysUsed int // the keys that it has given up; owned by the goroutine of live

	mu          sync.Mutex
	agent       *agent.Agent // the latest one; guarded by mu
	takenBefore uint64       // tasks that earlier agents received; guarded by mu
}

// live runs the worker until ctx ends or its agent fails. While the fleet is churning, the worker
// leaves at random times, and returns after awayTime without its tasks. With -stay, a worker with
// a new key replaces it at once, or none does.
func (w *simWorker) live(ctx context.Context) error {
	f := w.fleet
	r := rand.New(rand.NewPCG(f.cfg.seed, uint64(w.index)))
	crowd := f.cfg.crowd
	if crowd.arrive > 0 {
		if err := f.sleepWhileChurning(ctx, time.Duration(r.Int64N(int64(crowd.arrive)))); err != nil {
			return err
		}
	}
	for {
		err := w.stay(ctx, f.cfg.connectionTime(r, w.index))
		if errors.Is(err, errRetired) {
			w.keysUsed++
			f.liars.newKeys.Add(1)
			continue
		}
		if err != nil {
			return err
		}
		f.left.Add(1)
		if !crowd.replace {
			return nil
		}
		if len(crowd.stays) > 0 {
			w.keysUsed++
			continue
		}
		if err := ctxtime.Sleep(ctx, awayTime); err != nil {
			return err
		}
	}
}

// sleepWhileChurning waits until the fleet is churning, and then for d.
func (f *fleet) sleepWhileChurning(ctx context.Context, d time.Duration) error {
	select {
	case <-f.churning:
		return ctxtime.Sleep(ctx, d)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// stay runs an agent until the fleet has been churning for the given time. It then closes the
// agent's connection without notice, as a killed process would.
func (w *simWorker) stay(ctx context.Context, d time.Duration) error {
	f := w.fleet
	connected, disconnect := context.WithCancel(ctx)
	defer disconnect()
	profile := claim()
	profile.Cores = 1 // The server infers from this which of the worker's tasks are running.
	cfg := agent.Config{
		Server: "http://" + w.server, Key: keyOf(f.run, w.keysUsed, w.index), Profile: profile, Runner: w, Runners: 1,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			context.AfterFunc(connected, func() { _ = conn.Close() })
			return &linkConn{Conn: conn, link: w.link, count: &f.traffic}, nil
		},
		HTTP: f.web, Log: slog.New(slog.DiscardHandler),
	}
	working := connected
	if w.behaviour == lying {
		working = w.corrupt(connected, &cfg)
	}
	v := f.visits.begin(cfg.Runner)
	cfg.Runner = v
	cfg.OnSession = func(tier uint32) {
		v.admit(tier)
		w.first.Do(func() { f.admitted <- struct{}{} })
	}
	a, err := agent.New(cfg)
	if err != nil {
		return err
	}
	w.mu.Lock()
	if w.agent != nil {
		w.takenBefore += w.agent.Stats().Taken
	}
	w.agent = a
	w.mu.Unlock()
	if w.behaviour != stalled {
		f.present.add(1)
		defer f.present.add(-1)
	}
	f.running.Go(func() {
		_ = f.sleepWhileChurning(connected, d)
		disconnect()
	})
	if err := a.Run(working); err != nil {
		return err
	}
	if cause := context.Cause(working); errors.Is(cause, errRetired) {
		return cause
	}
	return context.Cause(ctx)
}

// Load compiles a module only if segments need it.
func (w *simWorker) Load(ctx context.Context, name [32]byte, module []byte) error {
	if w.fleet.cfg.segment == 0 {
		return nil
	}
	return w.fleet.segments.Load(context.WithoutCancel(ctx), name, module)
}

func (f *fleet) result(ctx context.Context, t agent.Task) (agent.Result, error) {
	if f.cfg.segment == 0 {
		return countdownResult(t.Input, f.cfg.fuelScale()), nil
	}
	return f.segments.Run(ctx, t)
}

// Run sleeps for as long as the task's fuel takes at the worker's speed.
func (w *simWorker) Run(ctx context.Context, t agent.Task) (agent.Result, error) {
	f := w.fleet
	if t.Job == "" {
		return w.solve(ctx, t.Input)
	}
	if w.behaviour == stalled {
		<-ctx.Done()
		return agent.Result{}, context.Cause(ctx)
	}
	f.begun.Add(1)
	f.busy.add(1)
	defer f.busy.add(-1)
	begun := time.Now()
	r, err := f.result(ctx, t)
	if err != nil {
		return r, err
	}
	if err := ctxtime.Sleep(ctx, w.duration(r)-time.Since(begun)); err != nil {
		f.interruptedFuel.Add(uint64(time.Since(begun).Milliseconds()) * w.fuelPerMs * f.cfg.fuelScale())
		return agent.Result{}, err
	}
	f.finished.Add(1)
	f.finishedFuel.Add(r.Fuel)
	if f.cfg.segment > 0 && f.segments.finish(t) {
		f.addedFuel.Add(r.Fuel)
	}
	return r, nil
}

func (w *simWorker) duration(r agent.Result) time.Duration {
	return time.Duration(r.Fuel/w.fleet.cfg.fuelScale()) * time.Millisecond / time.Duration(w.fuelPerMs)
}

// gauge integrates a count over time. It is safe for concurrent use.
type gauge struct {
	mu      sync.Mutex // guards the fields below
	count   int
	since   time.Time // the last call of add
	seconds float64   // the integral up to since
}

// add changes the count, and returns its integral up to now.
func (g *gauge) add(n int) (seconds float64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.seconds += float64(g.count) * now.Sub(g.since).Seconds()
	g.count, g.since = g.count+n, now
	return g.seconds
}

// workerTime is the total time, in seconds, for which workers have been present and busy.
type workerTime struct{ present, busy float64 }

func (f *fleet) workerTime() workerTime { return workerTime{f.present.add(0), f.busy.add(0)} }

// busySince returns the share of the workers' time since an earlier sample that they spent on tasks.
func (t workerTime) busySince(earlier workerTime) float64 {
	return round(ratio(t.busy-earlier.busy, t.present-earlier.present), 3)
}
