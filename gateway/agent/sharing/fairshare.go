package sharing

import (
	"math"
	"slices"
	"time"
)

// This file decides which calls have cores and sandboxes. The package comment states its rules.

const (
	// MaxShare is the largest share. The smallest is 1.
	MaxShare = 1000
	// Unlimited is the Limit of an operator that may queue tasks as if it were alone.
	Unlimited = math.MaxInt32
	// Tick is the time for which a plan is valid while operators compete.
	Tick = 100 * time.Millisecond
	// MaxTurn keeps an endless task from holding a core. It is the default policy's longest time limit.
	MaxTurn = time.Hour
	// SavedTurn is the turn of a task that can be saved. It is long enough for a save and its restoration to cost little.
	SavedTurn = 3 * time.Minute
	// Soon is a wait that endangers no deadline. The default policy allows at least ten seconds.
	Soon = 2 * time.Second

	// answerTimeout is how long a core is reserved for a task that an operator has been asked for.
	answerTimeout = 500 * time.Millisecond
	// maxAnswerTimeout limits the longer reservation for an operator whose task has missed its turn.
	maxAnswerTimeout = 10 * time.Second
	// Tasks below shortTask need a queue, because a round trip for each would waste much of the time.
	shortTask = 250 * time.Millisecond
	// Behind tasks above longTask, it costs little to reserve a core for an operator that probably has no work.
	longTask = time.Minute
	// moveAfter is how long an operator without work keeps its sandboxes. A move replaces the process, which is not
	// worthwhile for the gap between two tasks.
	moveAfter = 100 * time.Millisecond
	// An operator's urgent calls have precedence for urgentBurst, and then for one part in urgentRatio of the time.
	urgentBurst = 20 * time.Second
	urgentRatio = 100
)

// A CallKind says whether a call can wait for other operators' tasks.
type CallKind int

const (
	TaskCall   CallKind = iota
	UrgentCall          // a benchmark or a compilation, for which an orchestrator allows only seconds
)

// A Call is a request for a core. The caller sets Kind and MiB, and Plan sets the other fields.
type Call struct {
	Kind      CallKind
	MiB       uint64 // its part of the Budget, or 0 for a call that never waits for memory
	Started   bool   // it has a sandbox
	Runs      bool   // it has a core
	Preferred bool   // it is urgent, and within its operator's budget

	waited time.Duration // the time for which it has had no core
	age    time.Duration // the time for which it has had a core
	ran    time.Duration // the part of age in which the scheduler was not suspended
}

// An Operator is one party of a Scheduler. The caller sets the first three fields, and Plan the others.
type Operator struct {
	Queued    bool // it has tasks that are not calls yet
	Receiving bool // the input of one of its tasks is arriving
	// Disconnected means that the operator may never collect the results. Its calls soon start only on cores that no
	// other wants.
	Disconnected bool

	Sandboxes int  // includes idle ones
	Limit     int  // the number of tasks that the operator should be asked for, including those that it has
	Delayed   bool // one of its calls lacks a core that another operator has

	share    int
	calls    []*Call // oldest first
	started  int     // the calls that have a sandbox
	overlong int     // those of them that have used up their turn
	cores    int     // the calls that run
	reserved int     // the cores that wait for its next tasks
	promised int     // the value of reserved in the last plan

	latestMiB uint64 // that of its latest task
	heldMiB   uint64 // see Member.HoldOutput

	used        float64       // its virtual time: core seconds divided by share
	expected    time.Duration // the remaining time for which cores may be reserved; 0 if it seems to have no further task
	slow        bool          // a task has missed its turn, and no reservation has expired since
	reservedFor time.Duration // the time since it last had no reserved core
	meanRun     time.Duration // of its recent tasks; 0 if unknown
	run         time.Duration // the predicted length of its next task
	budget      time.Duration // for urgent calls
	offline     time.Duration // the time since it was last connected
	limited     time.Duration // the time since Limit was last Unlimited
	content     time.Duration // the time since it last used all of its sandboxes
}

// A Scheduler has one sandbox for each core, and one more for each operator after the first. For each change, call
// Advance, make the change, and call Plan.
type Scheduler struct {
	Cores int // at least 1
	// Spare is the number of further sandboxes that fit into the memory. They replace those of calls that have used up
	// their turn. Without one, such a call keeps running, because no other could start on its core.
	Spare     int
	Suspended bool // no call makes progress
	Budget    Budget
	usedMiB   uint64 // the sum over the started calls and the held outputs
	operators []*Operator
	free      int // the cores that the plan has not assigned
}

// Join adds an operator.
func (s *Scheduler) Join(share int) *Operator {
	o := &Operator{share: share, Sandboxes: 1, Limit: Unlimited, budget: urgentBurst}
	s.operators = append(s.operators, o)
	return o
}

// Leave removes an operator.
func (s *Scheduler) Leave(o *Operator) {
	s.setHeld(o, 0)
	s.operators = slices.DeleteFunc(s.operators, func(x *Operator) bool { return x == o })
}

// Add adds a call.
func (s *Scheduler) Add(o *Operator, c *Call) {
	o.calls = append(o.calls, c)
	if c.Kind == TaskCall {
		o.latestMiB = c.MiB
		s.expectMore(o)
	}
}

// Remove removes a call that has ended or was cancelled.
func (s *Scheduler) Remove(o *Operator, c *Call) {
	o.calls = slices.DeleteFunc(o.calls, func(x *Call) bool { return x == c })
	if c.Started {
		o.started--
		s.usedMiB -= c.MiB
	}
	if c.Kind != TaskCall {
		return
	}
	s.expectMore(o)
	if c.Started { // The mean follows longer tasks at once, because an estimate that is too low fills the queues.
		o.meanRun = max(c.age, (o.meanRun+c.age)/2, 1)
	} else if o.expected > 0 && o.started == 0 && c.waited >= Soon {
		// The task may have arrived after its reservation had ended, because the operator is distant or busy.
		// With the same timeout, every later task would miss its turn too.
		o.expected = min(c.waited, maxAnswerTimeout)
		o.slow = true
	}
}

// expectMore decides whether it is worth waiting for an operator's next task. That is so if the task has arrived, if
// the limit may have kept it away, or if the core would be lost for long.
func (s *Scheduler) expectMore(o *Operator) {
	o.expected = 0
	if !o.Queued && o.Limit == Unlimited && !s.hasLongRival(o) {
		return
	}
	o.expected = answerTimeout
	if o.slow { // Waiting in vain costs only a fraction of a task.
		o.expected = min(answerTimeout+o.run/4, maxAnswerTimeout)
	}
}

// Advance accounts for the time since the last plan.
func (s *Scheduler) Advance(elapsed time.Duration) {
	least, most := math.Inf(1), 0.0
	for _, o := range s.operators {
		o.advance(elapsed, s.Suspended)
		most = max(most, o.used)
		if o.wantsMore() {
			least = min(least, o.used)
		}
	}
	// An operator that has all it wants keeps up with those that wait, so that it saves nothing.
	for _, o := range s.operators {
		o.used = max(o.used-min(least, most), 0)
	}
}

func (o *Operator) advance(elapsed time.Duration, suspended bool) {
	charged := min(elapsed, Soon) // After a longer gap, nobody competed or the machine was asleep.
	o.used += float64(o.cores+o.reserved) * charged.Seconds() / float64(o.share)
	// The reservation of a core does not expire while the task's input arrives. That time counts towards the
	// operator's share, and is limited as a task's is.
	o.reservedFor += elapsed
	if o.reserved == 0 {
		o.reservedFor = 0
	}
	if o.reserved > 0 && (!o.Receiving || o.reservedFor > MaxTurn) {
		o.expected = max(o.expected-elapsed, 0)
		o.slow = o.slow && o.expected > 0
	}
	o.offline += charged
	if !o.Disconnected {
		o.offline = 0
	}
	o.limited += charged
	if o.Limit == Unlimited {
		o.limited = 0
	}
	o.content += charged
	if o.started == o.Sandboxes {
		o.content = 0
	}
	o.budget = min(o.budget+elapsed/urgentRatio, urgentBurst)
	preferred := false
	for _, c := range o.calls {
		if c.Runs {
			c.age += elapsed
		} else {
			c.waited += elapsed
		}
		if c.Runs && !suspended {
			c.ran += elapsed
			preferred = preferred || c.Preferred
		}
	}
	if preferred {
		o.budget -= charged
	}
}

// absent reports whether the operator has been disconnected for longer than a reconnection takes.
func (o *Operator) absent() bool { return o.Disconnected && o.offline >= Soon }

func (o *Operator) active() bool { return !o.absent() && (len(o.calls) > 0 || o.expected > 0) }

func (o *Operator) wantsMore() bool { return !o.absent() && (len(o.calls) > o.cores || o.expected > 0) }

func (o *Operator) short() bool { return o.run < shortTask }

// ShouldYield reports whether a running task should be saved, and be added again as a new call. canWait says
// whether it has time for other operators' tasks.
func (s *Scheduler) ShouldYield(o *Operator, c *Call, canWait bool) bool {
	lacksSandbox := func(other *Call) bool { return other.Preferred && !other.Started && s.hasMemoryFor(o, other) }
	if slices.ContainsFunc(o.calls, lacksSandbox) {
		return true
	}
	isDue := func(p *Operator) bool { return p.wantsMore() && p.usedAfter(p.cores) < o.usedAfter(o.cores-1) }
	return canWait && c.ran >= SavedTurn && s.hasRival(o, isDue)
}

// hasRival reports whether an active operator other than o meets a condition.
func (s *Scheduler) hasRival(o *Operator, condition func(*Operator) bool) bool {
	return slices.ContainsFunc(s.operators, func(p *Operator) bool { return p != o && p.active() && condition(p) })
}

func (s *Scheduler) hasLongRival(o *Operator) bool {
	return s.hasRival(o, func(p *Operator) bool { return !p.short() })
}
