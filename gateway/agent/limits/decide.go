package limits

import (
	"math"
	"time"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
)

const (
	// agentMemory is the budget for one operator's queued inputs, results and cached modules, in MiB.
	agentMemory = 192

	// busyCores is the CPU use of other programs from which the machine is in use. A single thread gets more than
	// this even when it competes with a sandbox.
	busyCores = 0.4
	// These are the numbers of consecutive samples after which the machine is in use, and idle again.
	busySamples = 2
	idleSamples = 10
)

// sandboxMemory returns the budget of a sandbox in MiB. It holds a task's memory and a copy of the shared data. A task
// with more than the usual shared data counts as a large one; see [Settings.MaxContent].
func sandboxMemory(task uint64) uint64 {
	return task + min(task, blocks.MaxSmallShared/mebibyte) + sharing.EngineMiB
}

// MaxOperators returns the number of operators that fit into the memory, each with one sandbox.
func (s Settings) MaxOperators() int {
	if s.TotalMemory == 0 {
		return math.MaxInt32
	}
	return int(min(s.TotalMemory/(agentMemory+sandboxMemory(s.SandboxMiB())), math.MaxInt32))
}

// cores returns the number of tasks that may run at once. Each operator after the first has an additional sandbox.
// Operators beyond MaxOperators do not count, because the worker is leaving them.
func (s Settings) cores(operators int) int { return s.fitting(s.Sandboxes, operators) }

// SpareSandboxes returns the number of suspended tasks that fit beside the running ones, which is at most one per core.
// Without a budget there are none, because the machine may have no memory for them.
func (s Settings) SpareSandboxes(operators int) int {
	if s.TotalMemory == 0 {
		return 0
	}
	return s.fitting(2*s.Sandboxes, operators) - s.cores(operators)
}

// fitting returns how many of the wanted sandboxes fit into the memory.
func (s Settings) fitting(wanted, operators int) int {
	if s.TotalMemory == 0 {
		return wanted
	}
	n := int64(max(min(operators, s.MaxOperators()), 1))
	fit := (int64(s.TotalMemory)-n*agentMemory)/int64(sandboxMemory(s.SandboxMiB())) - (n - 1)
	return int(max(min(fit, int64(wanted)), 0))
}

// loadFilter decides from samples of the load whether the machine is in use.
type loadFilter struct {
	busy     bool
	contrary int // the latest samples that contradict busy
}

func (f loadFilter) add(cores float64) loadFilter {
	busy := cores >= busyCores
	f.contrary++
	if busy == f.busy || busy && f.contrary >= busySamples || f.contrary >= idleSamples {
		return loadFilter{busy: busy}
	}
	return f
}

// conditions are the facts besides the settings that decide whether the worker computes.
type conditions struct {
	now       time.Time
	stopped   bool // by Ctrl+Z
	paused    bool // by the command
	battery   bool
	load      loadFilter
	loadErr   error
	data      int64 // bytes in this month
	dataErr   error
	operators int
}

// A plan says how the worker computes.
type plan struct {
	pace     sharing.Pace
	cores    int
	cpuShare int
	reasons  []string // for a pause
}

// decide returns the plan for valid settings. A limit that cannot be checked pauses the worker.
func decide(s Settings, c conditions) plan {
	p := plan{cpuShare: s.CPUShare, cores: s.cores(c.operators)}
	if s.CPUShare < 100 {
		p.pace = sharing.Reduced
	}
	pauseIf := func(condition bool, pace sharing.Pace, reason string) {
		if condition {
			p.pace = max(p.pace, pace)
			p.reasons = append(p.reasons, reason)
		}
	}
	allowed, _ := parseHours(s.Hours)
	limited := s.MonthlyData > 0
	pauseIf(c.stopped, sharing.Stopped, "stopped from the terminal")
	pauseIf(c.paused, sharing.Paused, "waiting for the resume command")
	pauseIf(c.battery && !s.OnBattery, sharing.Paused, "on battery power (see --on-battery)")
	pauseIf(c.load.busy && s.OnlyIdle, sharing.Paused, "other programs are using the CPU")
	pauseIf(!allowed.contains(c.now), sharing.Offline, "outside the hours "+s.Hours)
	pauseIf(limited && uint64(c.data) >= s.MonthlyData*mebibyte, sharing.Offline, "the monthly data limit is reached")
	if c.loadErr != nil {
		pauseIf(s.OnlyIdle, sharing.Paused, "cannot measure the CPU load: "+c.loadErr.Error())
	}
	if c.dataErr != nil {
		pauseIf(limited, sharing.Offline, "cannot keep the monthly data count: "+c.dataErr.Error())
	}
	return p
}
