package dispatch

import (
	"cmp"
	"maps"
	"math"

	"github.com/shardy-network/orchestrator/actors/tenant"
)

// This file divides the workers' time between tenants. Each tenant has an account of the time for which its tasks
// have occupied a core, divided by its weight. Of the tenants that could use an idle worker (the contenders), the one
// with the lowest score is served.
//
// There is no common virtual clock, because tenants may need different workers and then advance at unrelated rates.
// Accounts are compared, and corrected, only when they contend. A tenant that keeps other workers busy always has the
// higher score, so a flow that has lost for too long is served regardless of its score.

const (
	// wholeCore is the rate at which a running task is charged, per microsecond. A lent credit can have a lower rate.
	wholeCore = 64
	// minTaskUs is the least that a task is charged, because dispatching it has a cost too.
	minTaskUs = 1000
	// firstTaskUs is the run time that is assumed for a tenant until one of its tasks has finished.
	firstTaskUs = 1_000_000
	// minHorizonUs is the lower bound of the time for which past use counts against a tenant; see settle.
	minHorizonUs = 10_000_000
	// headStart is the number of its tasks by which a tenant that was idle may be ahead, so that the replicas of a single
	// job do not each wait for a turn.
	headStart = 2
	// keepAccountUs is how long the account of a tenant without jobs is kept, at least.
	keepAccountUs = 60_000_000
)

// shares holds the accounts and the settings of the tenants.
type shares struct {
	accounts      map[string]*account
	sweepAt       int               // the number of accounts at which the unused ones are removed
	weights       map[string]uint32 // only of the tenants that have their own
	defaultWeight uint32
	suspended     map[string]string // the reasons
	paused        string            // the reason why no slot is placed, or empty

	calmUs      int64      // the latest time at which no slot was waiting; use before it harmed nobody
	activations uint64     // the source of account.activation
	contest     uint64     // the number of calls to backlog.next
	contenders  []*account // of the latest contest
}

// An account records how much of the workers' time a tenant has used.
type account struct {
	shares    *shares
	name      string
	weight    int64
	suspended bool

	jobs    int   // waiting jobs
	held    int64 // slots that workers hold
	running int64 // the sum of the rates of the tasks that are running
	starts  int64 // the sum of rate times start time over those tasks; it may wrap around
	// used is the sum of rate times duration over its tasks, divided by its weight. Only differences between accounts
	// have a meaning.
	used      int64
	accruedUs int64 // the time up to which used is current
	meanUs    int64 // moving average of its run times; 0 until one is known
	longestUs int64 // its longest recent run time

	activation uint64 // orders the accounts by when they last began to wait
	newcomer   bool   // it has not contended with another tenant since then

	contest uint64 // the latest contest in which it was a contender
	flow    *flow  // the flow that it offered in that contest
}

// A usage is the part of a lease that is charged to a tenant.
type usage struct {
	account *account // nil if nobody is charged
	rate    int64    // 0 while the task is queued at its worker
	sinceUs int64    // when the task started
}

func newShares() *shares {
	return &shares{accounts: map[string]*account{}, weights: map[string]uint32{}, suspended: map[string]string{}}
}

// SetWeight sets a tenant's share of the workers' time relative to other tenants. The name [tenant.Defaults] sets the
// weight of those that have none, which is initially 1. A weight of 0 removes the setting.
func (m *Matcher) SetWeight(name string, weight uint32) {
	s := m.shares
	update := func(a *account) {
		a.accrue(m.clock.nowUs)
		a.weight = s.weightOf(a.name)
	}
	switch {
	case name == tenant.Defaults:
		s.defaultWeight = weight
		for _, a := range s.accounts {
			update(a)
		}
		return
	case weight == 0:
		delete(s.weights, name)
	default:
		s.weights[name] = weight
	}
	if a := s.accounts[name]; a != nil {
		update(a)
	}
}

// Weight returns the weight that is in effect for a tenant.
func (m *Matcher) Weight(name string) uint32 { return uint32(m.shares.weightOf(name)) }

// weightOf gives the highest weight to ringers and the referee's checks, which have no tenant. They are a fraction of
// all tenants' work, and would pile up if a tenant could outweigh them.
func (s *shares) weightOf(name string) int64 {
	if name == "" {
		return tenant.MaxWeight
	}
	return int64(min(cmp.Or(s.weights[name], s.defaultWeight, 1), tenant.MaxWeight))
}

// Suspend stops starting the jobs of a tenant, or continues if reason is empty. [Matcher.Explain] shows the reason. A
// job that has had a worker continues, so that no result is wasted.
func (m *Matcher) Suspend(name, reason string) {
	s, on := m.shares, reason != ""
	delete(s.suspended, name)
	if on {
		s.suspended[name] = reason
	}
	a := s.accounts[name]
	if a == nil || a.suspended == on {
		return
	}
	a.suspended = on
	if !on {
		a.activate(m.clock.nowUs)
		for _, q := range m.index.order {
			q.wake(func(f *flow) bool { return f.lane.account == a })
		}
	}
}

// Pause stops placing the slots of all jobs, even of those that have had a worker, or continues if reason is empty.
// [Matcher.Explain] shows the reason.
func (m *Matcher) Pause(reason string) {
	m.shares.paused = reason
	for _, q := range m.index.order {
		q.wake(func(*flow) bool { return true }) // It skips the flows that are still suspended.
	}
}

// isSuspended reports whether the flow's jobs must not be placed. A suspended tenant may finish the jobs that
// have had a worker. Each of those excludes that worker, so only flows without exclusions are stopped.
func (f *flow) isSuspended() bool {
	a := f.lane.account
	return a.shares.paused != "" || a.suspended && f.key.exclusions == ""
}

// account returns the account of a tenant, creating it if necessary.
func (s *shares) account(name string, nowUs int64) *account {
	if a := s.accounts[name]; a != nil {
		return a
	}
	if len(s.accounts) >= s.sweepAt {
		maps.DeleteFunc(s.accounts, func(_ string, a *account) bool {
			return a.jobs == 0 && a.held == 0 && nowUs-a.accruedUs > max(a.longestUs, keepAccountUs)
		})
		s.sweepAt = 2*len(s.accounts) + 16
	}
	a := &account{shares: s, name: name, weight: s.weightOf(name), suspended: s.suspended[name] != "", accruedUs: nowUs}
	s.accounts[name] = a
	return a
}

// activate records that the tenant begins to wait.
func (a *account) activate(nowUs int64) {
	a.accrue(nowUs)
	a.shares.activations++
	a.activation = a.shares.activations
	a.newcomer = true
}

// accrue charges the running tasks up to the given time.
func (a *account) accrue(nowUs int64) {
	if calmUs := a.shares.calmUs; a.accruedUs < calmUs {
		a.used = 0
		a.accruedUs = calmUs
	}
	a.used += a.running * (nowUs - a.accruedUs) / a.weight
	a.accruedUs = nowUs
}

// expected returns the charge that is expected for the slots that the tenant holds. Without it, a tenant with long
// tasks would get every worker before the first charges had accrued.
func (a *account) expected() int64 { return a.chargeFor(a.held) }

func (a *account) chargeFor(tasks int64) int64 {
	return tasks * cmp.Or(a.meanUs, firstTaskUs) * wholeCore / a.weight
}

// committed is like score, but counts the time for which the running tasks have run only once.
func (a *account) committed() int64 {
	alreadyCharged := (a.running*a.accruedUs - a.starts) / a.weight
	return a.used + max(a.expected()-alreadyCharged, 0)
}

func (a *account) score() int64 { return a.used + a.expected() }

// begin charges a slot that a worker has received to a tenant.
func (u *usage) begin(a *account) {
	*u = usage{account: a}
	a.held++
}

// start records that the slot's task is running.
func (u *usage) start(rate, nowUs int64) {
	if a := u.account; a != nil {
		a.accrue(nowUs)
		a.running += rate
		a.starts += rate * nowUs
		u.rate = rate
		u.sinceUs = nowUs
	}
}

// end stops the charge. finished says that the time since the start is the run time of a task.
func (u *usage) end(finished bool, nowUs int64) {
	a := u.account
	if a == nil {
		return
	}
	a.accrue(nowUs)
	a.held--
	a.running -= u.rate
	a.starts -= u.rate * u.sinceUs
	var ranUs int64
	if u.rate > 0 {
		ranUs = nowUs - u.sinceUs
	}
	a.used += max(minTaskUs-ranUs, 0) * wholeCore / a.weight
	ranUs = max(ranUs*u.rate/wholeCore, minTaskUs)
	if finished {
		a.meanUs = (7*cmp.Or(a.meanUs, ranUs) + ranUs) / 8
		a.longestUs = max(ranUs, a.longestUs-a.longestUs/longestDecay)
	}
	*u = usage{}
}

// creditRate returns the part of a core that one of the worker's credits stands for.
func (w *worker) creditRate() int64 {
	if w.cores == 0 || w.credits == 0 {
		return wholeCore
	}
	return min(max(wholeCore*int64(w.cores)/int64(w.credits), 1), wholeCore)
}

// beginContest begins the choice of the flow to serve next.
func (s *shares) beginContest() {
	s.contest++
	s.contenders = s.contenders[:0]
}

// offer enters a flow into the current contest.
func (s *shares) offer(f *flow) {
	switch a := f.lane.account; {
	case a.contest != s.contest:
		a.contest = s.contest
		a.flow = f
		s.contenders = append(s.contenders, a)
	case f.before(a.flow):
		a.flow = f
	}
}

// winner returns an overdue flow, or else that of the contender with the lowest score, or nil if there is no contender.
// inflight is the number of slots that workers hold.
func (s *shares) winner(inflight int, nowUs int64) *flow {
	if len(s.contenders) == 0 {
		return nil
	}
	best := s.contenders[0]
	if len(s.contenders) == 1 {
		return best.flow
	}
	s.admitNewcomers(nowUs)
	horizonUs := s.horizonUs()
	s.settle(inflight, horizonUs)
	lowest := best.score()
	for _, a := range s.contenders[1:] {
		if score := a.score(); score < lowest || score == lowest && a.flow.jobs[0].before(best.flow.jobs[0]) {
			best, lowest = a, score
		}
	}
	won := cmp.Or(s.overdue(horizonUs, nowUs), best.flow)
	for _, a := range s.contenders {
		if f := a.flow; f != won && !f.losing {
			f.losing = true
			f.losingUs = nowUs
		}
	}
	return won
}

// horizonUs returns the time that is allowed for one task of any contender.
func (s *shares) horizonUs() int64 {
	us := int64(minHorizonUs)
	for _, a := range s.contenders {
		us = max(us, a.longestUs)
	}
	return us
}

// overdue returns the flow that has been losing longest, of those whose weight would have given them a turn by now even
// on a single core. It returns nil if there is none.
func (s *shares) overdue(horizonUs, nowUs int64) (oldest *flow) {
	var weights int64
	for _, a := range s.contenders {
		weights += a.weight
	}
	for _, a := range s.contenders {
		f := a.flow
		overdue := f.losing && nowUs-f.losingUs > horizonUs*weights/a.weight
		if overdue && (oldest == nil || f.losingUs < oldest.losingUs) {
			oldest = f
		}
	}
	return oldest
}

// admitNewcomers raises the score of the contenders that have just begun to wait to the level of the others, so that
// a tenant saves up nothing while it is idle. If all are newcomers, the one that has waited longest sets the level.
func (s *shares) admitNewcomers(nowUs int64) {
	level := int64(math.MaxInt64)
	oldest := s.contenders[0]
	for _, a := range s.contenders {
		a.accrue(nowUs)
		if !a.newcomer {
			level = min(level, a.committed())
		} else if a.activation < oldest.activation {
			oldest = a
		}
	}
	if level == math.MaxInt64 {
		level = oldest.committed()
	}
	for _, a := range s.contenders {
		if a.newcomer {
			a.used = max(a.used, level-a.chargeFor(a.held+headStart))
			a.newcomer = false
		}
	}
}

// settle removes the use that all contenders have in common, and limits the rest to what the tasks in flight can cause.
// Any more was incurred on workers that the other contenders could not use, and must not stop the tenant for long.
func (s *shares) settle(inflight int, horizonUs int64) {
	common := int64(math.MaxInt64)
	expected := int64(0)
	for _, a := range s.contenders {
		common, expected = min(common, a.used), max(expected, a.expected())
	}
	limit := 2 * int64(inflight+1) * horizonUs * wholeCore
	for _, a := range s.contenders {
		a.used = min(a.used-common, expected+limit/a.weight)
	}
}
