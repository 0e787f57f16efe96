package limits

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
)

const (
	// sampleInterval is the time between two readings of the settings file and of the machine's state.
	sampleInterval = time.Second
	// finishTimeout is how long a finishing worker waits for unreachable operators to collect their results.
	finishTimeout = 15 * time.Second
	// pauseFile exists in the state directory while the pause command is in effect.
	pauseFile = "paused"
)

// A Worker is a set of agents and their sandboxes. Its methods MUST be safe for concurrent use and return quickly.
// Their effects also apply to agents that start later.
type Worker interface {
	Configure(Settings) error    // applies the operators and the AgentSettings
	Unserved() map[string]string // the reasons for leaving out named operators, by their addresses
	SetCores(int)
	SetPace(sharing.Pace)
	SetCPUShare(percent int)
	SetHold(reason string) // asks for no tasks unless reason is empty
	Suspend(bool)
	Statuses() []sharing.Status
	Traffic() int64 // the bytes that were sent and received so far
}

// A Machine reports the state of the computer. Its methods are never called concurrently.
type Machine interface {
	OnBattery() bool
	Zone() *time.Location // the current time zone
	// Load returns the number of cores that other programs have used since the last call, if that is known.
	Load() (cores float64, known bool, err error)
}

// Config configures a Governor.
type Config struct {
	Source   Source
	StateDir string // empty if there is none; no other process may use it
	Worker   Worker
	Machine  Machine
	Version  string // the worker's release
	Exit     func() // stops the worker gracefully
	Log      *slog.Logger
}

// A Governor applies the settings and the owner's commands to a worker. It is safe for concurrent use.
type Governor struct {
	cfg Config

	// These fields belong to Run.
	data      *dataCount
	lastRead  reading
	accepted  reading
	load      loadFilter
	announced bool      // the log has mentioned a newer release
	lastBusy  time.Time // when the worker last had a task that it could finish

	mu         sync.Mutex // guards the fields below, and orders the changes to the worker
	settings   Settings
	problem    string // the reason for which the settings file is not in effect
	conditions conditions
	plan       plan
	finishing  bool
	resting    bool // the CPU share of the current period is used up
}

// A reading is an outcome of Source.Load.
type reading struct {
	settings   Settings
	overridden string
	problem    string
}

// New returns a governor that has applied the settings. Its errors describe invalid settings.
func New(cfg Config) (*Governor, error) {
	settings, _, err := cfg.Source.Load()
	if err != nil {
		return nil, err
	}
	g := &Governor{cfg: cfg, settings: settings, data: openDataCount(cfg.StateDir)}
	if settings.MonthlyData > 0 && g.data.err != nil {
		return nil, fmt.Errorf("monthly-data: %w", g.data.err)
	}
	g.accepted.settings = settings
	if err := cfg.Worker.Configure(settings); err != nil {
		return nil, err
	}
	if cfg.StateDir != "" {
		_, err := os.Stat(filepath.Join(cfg.StateDir, pauseFile))
		g.conditions.paused = err == nil
	}
	g.sample()
	return g, nil
}

// Run governs the worker until ctx ends, which should be after the worker has stopped.
func (g *Governor) Run(ctx context.Context) {
	var throttle sync.WaitGroup
	throttle.Go(func() { g.throttle(ctx) })
	defer throttle.Wait()
	for ctxtime.Sleep(ctx, sampleInterval) == nil {
		g.reload()
		g.sample()
		g.announceRelease()
		g.exitIfFinished()
	}
	g.data.update(time.Now(), g.cfg.Worker.Traffic())
	g.data.save()
	if g.data.file != "" && g.data.err != nil {
		g.cfg.Log.Warn("cannot save the monthly data count", "error", g.data.err)
	}
}

// Pause suspends the sandboxes until Resume or Finish, also across restarts.
func (g *Governor) Pause() {
	g.change(func() { g.conditions.paused = true })
	g.storePause(true)
}

func (g *Governor) storePause(paused bool) {
	if g.cfg.StateDir == "" {
		return
	}
	file := filepath.Join(g.cfg.StateDir, pauseFile)
	var err error
	if paused {
		err = durable.Replace(file)
	} else {
		err = os.RemoveAll(file)
	}
	if err != nil {
		g.cfg.Log.Warn("a restart will forget this command", "error", err)
	}
}

// Resume undoes Pause and Finish. The settings may keep the worker paused.
func (g *Governor) Resume() {
	g.storePause(false)
	g.change(func() {
		g.conditions.paused = false
		g.finishing = false
		g.cfg.Worker.SetHold("")
	})
}

// Finish makes the worker complete the tasks that it holds, and then exit.
func (g *Governor) Finish() {
	g.storePause(false)
	g.change(func() {
		g.conditions.paused = false
		g.finishing = true
		g.cfg.Worker.SetHold("finishing")
	})
}

// SetStopped must be called before this process is suspended, and after it continues.
func (g *Governor) SetStopped(stopped bool) { g.change(func() { g.conditions.stopped = stopped }) }

// change calls edit with mu held, and carries out the resulting plan.
func (g *Governor) change(edit func()) {
	g.mu.Lock()
	edit()
	old := g.plan
	next := decide(g.settings, g.conditions)
	g.plan = next
	g.suspendLocked()
	if next.pace != old.pace {
		g.cfg.Worker.SetPace(next.pace)
	}
	if next.cpuShare != old.cpuShare {
		g.cfg.Worker.SetCPUShare(next.cpuShare)
	}
	if next.cores != old.cores {
		g.cfg.Worker.SetCores(next.cores)
	}
	g.mu.Unlock()
	switch {
	case slices.Equal(old.reasons, next.reasons):
	case len(next.reasons) == 0:
		g.cfg.Log.Info("resumed")
	default:
		g.cfg.Log.Info("paused", "cause", strings.Join(next.reasons, "; "))
	}
}

func (g *Governor) suspendLocked() { g.cfg.Worker.Suspend(g.resting || g.plan.pace >= sharing.Paused) }

// reload applies the settings file once two readings agree, because an editor may briefly empty or remove it.
func (g *Governor) reload() {
	settings, overridden, err := g.cfg.Source.Load()
	r := reading{settings: settings, overridden: strings.Join(overridden, ",")}
	if err != nil {
		r = reading{settings: g.accepted.settings, problem: err.Error()}
	}
	stable := reflect.DeepEqual(r, g.lastRead)
	g.lastRead = r
	if !stable || reflect.DeepEqual(r, g.accepted) {
		return
	}
	if err == nil && g.cfg.Worker.Configure(r.settings) != nil {
		return // An invitation's file has changed since Load. The next reading reports that.
	}
	g.accepted = r
	if err != nil {
		g.cfg.Log.Warn("keeping the previous settings", "error", err)
	} else {
		g.cfg.Log.Info("applying the settings", "file", g.cfg.Source.File)
	}
	if r.overridden != "" {
		g.cfg.Log.Warn("flags override the settings file", "settings", r.overridden)
	}
	g.change(func() {
		g.settings = r.settings
		g.problem = r.problem
	})
}

// sample reads those conditions that the settings need.
func (g *Governor) sample() {
	settings := g.accepted.settings
	now := time.Now()
	local := now
	if settings.Hours != "" {
		local = now.In(g.cfg.Machine.Zone())
	}
	battery := !settings.OnBattery && g.cfg.Machine.OnBattery()
	loadErr := g.sampleLoad(settings)
	data := g.data.update(now, g.cfg.Worker.Traffic())
	operators := len(g.cfg.Worker.Statuses())
	g.change(func() {
		c := &g.conditions
		c.now = local
		c.battery = battery
		c.load = g.load
		c.loadErr = loadErr
		c.data = data
		c.dataErr = g.data.err
		c.operators = operators
	})
}

func (g *Governor) sampleLoad(s Settings) error {
	if !s.OnlyIdle {
		g.load = loadFilter{}
		return nil
	}
	cores, known, err := g.cfg.Machine.Load()
	if known {
		g.load = g.load.add(cores)
	}
	return err
}

// announceRelease logs a newer release once. The summaries repeat it.
func (g *Governor) announceRelease() {
	if !g.announced {
		g.announced = g.Report().logUpdates(g.cfg.Log)
	}
}

func (g *Governor) exitIfFinished() {
	r := g.Report()
	held := 0
	for _, o := range r.Operators {
		held += o.Held
		computing := len(o.Running) > 0 && len(r.Paused) == 0
		if o.Held > 0 && (o.Connected || computing) {
			g.lastBusy = time.Now()
		}
	}
	if r.Finishing && (held == 0 || time.Since(g.lastBusy) >= finishTimeout) {
		g.cfg.Exit()
	}
}
