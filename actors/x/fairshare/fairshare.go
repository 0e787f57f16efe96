// Package fairshare divides a worker's cores and sandboxes between operators. A call is a task, a benchmark or a
// compilation. It needs a sandbox from its start to its end, and is suspended while it has no core. Each operator's
// oldest calls run first.
//
// Whatever the other operators do, these rules hold for a connected one:
//
//   - Every operator has a sandbox, so its oldest call never waits for the end of another's, and is never restarted.
//   - Operators with calls get CPU time in proportion to their shares. Nobody can save up an unused share.
//   - An operator with a call older than LongCall gets at least one core, or an equal part of the cores if there are
//     too few. This takes precedence over the shares, because an orchestrator sets deadlines as if a worker ran its
//     tasks in order on one core.
package fairshare

import (
	"cmp"
	"slices"
	"time"
)

const (
	// MaxShare is the largest share. The smallest is 1.
	MaxShare = 1000
	// Slice is the time for which a plan is valid while operators compete.
	Slice = 50 * time.Millisecond
	// LongCall is the age from which a call's deadline matters more than the shares.
	LongCall = time.Second
	// moveAfter is how long an operator waits for an unused sandbox of another. A move replaces the process, which
	// is not worthwhile for the gap between two tasks.
	moveAfter = 100 * time.Millisecond
	// EvictAfter is how long an operator waits for a sandbox that another uses beyond its share.
	EvictAfter = 3 * time.Second
)

// Demand describes an operator's calls.
type Demand struct {
	Calls   int
	Started int           // the calls that have a sandbox
	Oldest  time.Duration // the age of the oldest call
	// Disconnected means that the operator may never collect the results. It gets only cores that no other wants.
	Disconnected bool
}

// An Operator is one party of a Scheduler. The caller sets Demand, and Plan sets the other fields.
type Operator struct {
	Demand
	Sandboxes int // started calls beyond this number must be aborted
	Cores     int // the number of calls that run; at most Calls and Sandboxes

	share   int
	rate    float64       // the cores that are due to it; Cores is this number rounded up or down
	owed    float64       // the core seconds that rounding has cost it
	claims  bool          // another operator has a sandbox that is due to this one
	claimed time.Duration // rises while claims is set, and falls otherwise
}

// A Scheduler has one sandbox for each core, and one more for each operator after the first.
type Scheduler struct {
	Cores     int // at least 1; may change between plans
	operators []*Operator
}

// Join adds an operator.
func (s *Scheduler) Join(share int) *Operator {
	o := &Operator{share: share, Sandboxes: 1}
	s.operators = append(s.operators, o)
	return o
}

// Leave removes an operator.
func (s *Scheduler) Leave(o *Operator) {
	s.operators = slices.DeleteFunc(s.operators, func(x *Operator) bool { return x == o })
	o.Sandboxes = 0
	o.Cores = 0
	// The debts add up to zero only with those of o, and the remainder would count against newcomers.
	for _, other := range s.operators {
		other.owed = 0
	}
}

// Plan accounts for the time since the last plan, and makes a new one. It must be called when a call arrives or ends,
// and after Slice if it reports that operators compete.
func (s *Scheduler) Plan(elapsed time.Duration) (compete bool) {
	elapsed = min(elapsed, 4*Slice) // After a longer gap, the whole machine was probably asleep.
	for _, o := range s.operators {
		o.owed += (o.rate - float64(o.Cores)) * elapsed.Seconds()
		if o.claims {
			o.claimed += elapsed
		} else {
			o.claimed = max(o.claimed-elapsed, 0)
		}
	}
	s.divideSandboxes()
	s.setRates()
	s.roundRates()
	return slices.ContainsFunc(s.operators, func(o *Operator) bool { return o.Cores < s.wanted(o) })
}

func (s *Scheduler) wanted(o *Operator) int { return min(o.Calls, s.Cores) }

func (s *Scheduler) runnable(o *Operator) int { return min(s.wanted(o), o.Sandboxes) }

func (s *Scheduler) divideSandboxes() {
	free := s.Cores + len(s.operators) - 1
	for _, o := range s.operators {
		free -= o.Sandboxes
	}
	// When the cores are reduced, started calls keep their sandboxes until they end.
	for _, o := range s.operators {
		for free < 0 && o.Sandboxes > max(o.Started, 1) {
			o.Sandboxes--
			free++
		}
	}
	for _, o := range s.operators {
		for free > 0 && o.Sandboxes < s.wanted(o) {
			o.Sandboxes++
			free--
		}
		s.claimSandboxes(o)
	}
}

// claimSandboxes moves the sandboxes to o that are due to it, if it has waited long enough.
func (s *Scheduler) claimSandboxes(o *Operator) {
	before := o.Sandboxes
	s.takeSandboxes(o, false)
	if o.claims && o.claimed >= EvictAfter {
		s.takeSandboxes(o, true)
	}
	if o.Sandboxes > before && !o.claims {
		o.claimed = 0
	}
}

func (s *Scheduler) takeSandboxes(o *Operator, evict bool) {
	for _, from := range s.operators {
		for o.claimed >= moveAfter && s.owesSandbox(from, o) && (evict || from.Started < from.Sandboxes) {
			from.Sandboxes--
			o.Sandboxes++
		}
	}
	o.claims = slices.ContainsFunc(s.operators, func(from *Operator) bool { return s.owesSandbox(from, o) })
}

// owesSandbox is the test of Adams's method of apportionment. When it is false for all pairs, every operator has
// enough sandboxes for its share of the cores, rounded up.
func (s *Scheduler) owesSandbox(from, to *Operator) bool {
	if from.Sandboxes == 1 || to.Sandboxes >= s.wanted(to) {
		return false
	}
	if from.Sandboxes > s.wanted(from) {
		return true
	}
	if from.Disconnected != to.Disconnected {
		return from.Disconnected
	}
	return (from.Sandboxes-1)*to.share > to.Sandboxes*from.share
}

// setRates finds, by bisection, the most cores per unit of share with which all rates fit into the cores.
func (s *Scheduler) setRates() {
	active := 0
	for _, o := range s.operators {
		if o.Calls > 0 && !o.Disconnected {
			active++
		}
	}
	cores := float64(s.Cores)
	least := min(cores/float64(max(active, 1)), 1)
	try := func(perShare float64) (total float64) {
		for _, o := range s.operators {
			o.rate = perShare * float64(o.share)
			switch {
			case o.Disconnected: // Above this value of perShare, all connected operators have all that they can use.
				o.rate = max(perShare-cores, 0)
			case o.Oldest >= LongCall:
				o.rate = max(o.rate, least)
			}
			o.rate = min(o.rate, float64(s.runnable(o)))
			total += o.rate
		}
		return total
	}
	if try(2*cores) <= cores {
		return
	}
	low, high := 0.0, 2*cores
	for range 48 {
		middle := (low + high) / 2
		if try(middle) <= cores {
			low = middle
		} else {
			high = middle
		}
	}
	try(low)
}

// roundRates rounds all rates down, and gives the remaining cores to the operators that are owed the most.
func (s *Scheduler) roundRates() {
	const tolerance = 1e-6 // covers the error of the bisection
	free := s.Cores
	var rounded []*Operator
	for _, o := range s.operators {
		o.Cores = int(o.rate + tolerance)
		free -= o.Cores
		if o.rate > float64(o.Cores)+tolerance {
			rounded = append(rounded, o)
		}
	}
	slices.SortStableFunc(rounded, func(a, b *Operator) int { return cmp.Compare(b.owed, a.owed) })
	for _, o := range rounded[:min(free, len(rounded))] {
		o.Cores++
	}
}
