package dispatch

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// StragglerInterval is the interval at which [Matcher.Stragglers] should be called.
const StragglerInterval = 500 * time.Millisecond

const (
	// maxStragglers is the most commands that one check returns. The oldest jobs go first.
	maxStragglers = 4096
	// maxLateDoublings is how often the time limit of a worker doubles when it stalls again, so that
	// one that is slower than its benchmark can finish a task and show its real speed.
	maxLateDoublings = 2
	// intervalPerTaskUs is the least time between checks, for each task that workers hold. A check
	// takes about 0.5 µs per task, so checks use at most about 1 % of the dispatcher's time.
	intervalPerTaskUs = 50
	// minLinkBytesPerMs limits the time that a worker gains by reading its inputs slowly.
	minLinkBytesPerMs = policy.MinTransferRate / 1000
	// maxUnmeasured is the most jobs that one call of Unmeasured returns.
	maxUnmeasured = 4
	// elsewhereTimeoutUs is how long a resting worker is passed over in favour of a worker that another
	// cluster member says it has. That member does not know of the rest, and may mean the same worker.
	elsewhereTimeoutUs = 5_000_000
	// forgetEvery is the number of checks between removals of old run times.
	forgetEvery = 64
)

// watch is the state with which a matcher finds stragglers.
type watch struct {
	workers    map[string]*progress // by key
	cohorts    map[cohortKey]*cohort
	absences   []*absence // oldest first; a check removes those that have ended
	unmeasured []string   // see Matcher.Unmeasured
	check      uint64     // number of checks so far
	nextUs     int64      // the earliest time of the next check
}

// A lateTask is a task that has run or waited for much longer than similar tasks take.
type lateTask struct {
	*task
	usualMs uint64
	groups  int
	stalled bool // a running task of its worker is stalled
	blind   bool // only its deadline shows that it is late
}

// A stragglerCheck is the state of one call to Stragglers.
type stragglerCheck struct {
	watch      *watch
	roster     *roster
	index      *classIndex
	shares     *shares
	dataCache  *dataCache
	bytesPerMs uint64 // see Config.TransferBytesPerMs
	nowUs      int64
	waiting    int             // the number of slots that wait for any worker
	elsewhere  func(Slot) bool // see Matcher.Stragglers

	loads         map[*queue]*load // caches loadOf
	overdueSpares map[*cohort]int  // see countSpare
}

// load counts the identity groups that can serve a queue. A group counts once, as it does in a draw,
// however many workers it has.
type load struct {
	groups       int
	withCredit   int
	withFreeCore int
	credits      int       // free credits that the check has not used yet
	undelayed    []*worker // see noteUndelayed
}

// Stragglers returns the commands that deal with late tasks: TakeBackSlot for a slot whose task has
// not started, and OpenSpare for the job of one that has. It reports each task once, and deals with
// absent workers too. Call it after Match, so that the workers that are idle have no first replica to take.
//
// The function elsewhere reports whether a worker that this matcher does not know may be able to
// take a slot. It is nil if there are no such workers.
//
// A check visits every task, so some calls do nothing if workers hold more than 10,000 tasks. See
// "Stragglers" in the package comment for the rule and the reasons for it.
func (m *Matcher) Stragglers(nowUs int64, elsewhere func(Slot) bool) []actors.Tell {
	m.Advance(nowUs)
	if m.clock.nowUs < m.watch.nextUs {
		return nil
	}
	m.watch.nextUs = m.clock.nowUs + int64(m.roster.inflight)*intervalPerTaskUs
	m.watch.check++
	if m.watch.check%forgetEvery == 0 {
		m.watch.forgetOldTimes(m.clock.nowUs)
	}
	if elsewhere == nil {
		elsewhere = func(Slot) bool { return false }
	}
	c := stragglerCheck{
		watch:      m.watch,
		roster:     m.roster,
		index:      m.index,
		shares:     m.shares,
		dataCache:  m.dataCache,
		bytesPerMs: m.timeouts.bytesPerMs,
		nowUs:      m.clock.nowUs,
		waiting:    m.backlog.waiting - m.continuations.count,
		elsewhere:  elsewhere,
		loads:      make(map[*queue]*load),

		overdueSpares: make(map[*cohort]int),
	}
	suspects, resting := c.survey()
	c.endRests(resting)
	var late []lateTask
	for _, p := range suspects {
		late = c.appendLate(late, p)
	}
	slices.SortFunc(late, func(a, b lateTask) int {
		return cmp.Or(cmp.Compare(a.job.since, b.job.since), cmp.Compare(a.job.seq, b.job.seq), cmp.Compare(a.slot, b.slot))
	})
	for _, t := range late {
		if p := t.progress; t.stalled && !p.hasFreeCore() {
			c.holdBack(p)
		}
	}
	var commands []actors.Tell
	for _, t := range late {
		if len(commands) == maxStragglers {
			break
		}
		if tell, ok := c.remedy(t); ok {
			t.asked = true
			c.countSpare(t.task)
			commands = append(commands, tell)
		}
	}
	return c.appendForAbsences(commands)
}

// survey notes the age of every running task in its cohort. It returns the workers that may have a
// late task and those that are resting, sorted by key, and forgets the workers that have left.
func (c *stragglerCheck) survey() (suspects, resting []*progress) {
	for key, p := range c.watch.workers {
		for t := p.running.first; t != nil; t = t.next {
			c.countSpare(t)
			t.cohort.longestMs = max(t.cohort.longestMs, t.elapsedMs(c.nowUs))
			g := t.times
			if g.runningCheck != c.watch.check {
				g.runningCheck = c.watch.check
				g.runningMs = 0
			}
			g.runningMs = max(g.runningMs, t.elapsedMs(c.nowUs))
		}
		if c.mayBeLate(p.running.first) || c.mayBeLate(p.queued.first) {
			suspects = append(suspects, p)
		}
		switch {
		case p.restUntilUs != 0:
			resting = append(resting, p)
		case p.running.len == 0 && c.watch.check%forgetEvery == 0 && c.roster.workers[key] == nil:
			delete(c.watch.workers, key)
		}
	}
	slices.SortFunc(resting, func(a, b *progress) int { return cmp.Compare(a.key, b.key) })
	return suspects, resting
}

func (c *stragglerCheck) mayBeLate(t *task) bool {
	return t != nil && t.elapsedMs(c.nowUs) >= policy.MinLateMs
}

// endRests ends the pauses that are over, and those of workers without which a waiting slot has no
// eligible worker.
func (c *stragglerCheck) endRests(resting []*progress) {
	if len(resting) == 0 {
		return
	}
	var unserved, stranded []*flow // without an eligible worker in this matcher, and without one anywhere
	for _, q := range c.index.queues {
		for _, f := range q.flows {
			if f.isSuspended() || hasUnbarredWorker(q.buckets, &f.excluded, false) {
				continue
			}
			unserved = append(unserved, f)
			if j := f.jobs[0]; !c.elsewhere(Slot{Job: j.id, Number: j.waitingSlot().number}) {
				stranded = append(stranded, f)
			}
		}
	}
	for _, p := range resting {
		needed := false
		if w := c.roster.workers[p.key]; w != nil {
			serves := func(f *flow) bool { return w.cap.meets(f.queue.need) && !f.excluded.excludes(w, false) }
			if !slices.ContainsFunc(unserved, serves) {
				p.wantedSinceUs = 0
			} else {
				p.wantedSinceUs = cmp.Or(p.wantedSinceUs, c.nowUs)
				needed = c.nowUs-p.wantedSinceUs >= elsewhereTimeoutUs || slices.ContainsFunc(stranded, serves)
			}
		}
		if needed || c.nowUs >= p.restUntilUs {
			p.restUntilUs = 0
			c.roster.progressChanged(p)
		}
	}
}

// waitingSlot returns the first waiting slot of a job that has one.
func (j *job) waitingSlot() *slot {
	return &j.slots[slices.IndexFunc(j.slots, func(s slot) bool { return s.state == slotWaiting })]
}

// appendLate appends the late tasks of a worker.
func (c *stragglerCheck) appendLate(late []lateTask, p *progress) []lateTask {
	stalled := false
	for _, first := range [...]*task{p.running.first, p.queued.first} {
		for t := first; c.mayBeLate(t); t = t.next {
			x, ok := c.judge(t)
			if !ok {
				x, ok = c.judgeOverdue(t)
			}
			if ok {
				stalled = stalled || t.stalled(c.nowUs)
				x.stalled = stalled
				late = append(late, x)
			}
		}
	}
	return late
}

// judge reports whether a task is late. A running task is compared with the time expected of its
// worker. A queued one is compared with the usual time, because any worker could take it instead.
func (c *stragglerCheck) judge(t *task) (late lateTask, ok bool) {
	if !t.cohort.bypass {
		return late, false
	}
	u, p := c.usualTime(t), t.progress
	if u.groups == 0 {
		if t.restored && !t.cohort.recalled && len(c.watch.unmeasured) < maxUnmeasured {
			t.cohort.recalled = true
			c.watch.unmeasured = append(c.watch.unmeasured, t.job.id)
		}
		// However many segments a chunk has, they give the times of only a few groups.
		small := t.job.terms.segment || t.job.terms.pipeline != "" && t.cohort.placed < minGroups
		if !small || !t.started || !t.job.returned || p.fuelPerMs == 0 {
			return late, false
		}
		// A run of a few chunks never has enough results. No worker can shorten the time of the whole fuel limit.
		u = usualTime{ms: runMs(t.job.terms.fuel, p.fuelPerMs), groups: 1}
		if t.job.terms.segment && !t.job.terms.atLimit {
			u.ms /= limitPerSegment
		}
	}
	usualMs, elapsedMs := u.ms, t.elapsedMs(c.nowUs)
	if elapsedMs < policy.LateAfterMs(usualMs) || t.job.decided { // Most tasks end here, before their job is read.
		return late, false
	}
	if t.started {
		usualMs = max(t.cohort.expectedMs(u, t.times, p.fuelPerMs, t.job.input), uint64(t.job.longestMs))
		limit := policy.LateAfterMs(usualMs)
		allowedMs := limit << min(p.stalls, maxLateDoublings)
		if elapsedMs < allowedMs+c.downloadMs(t) {
			return late, false
		}
		t.lateMs = limit
	}
	return lateTask{task: t, usualMs: usualMs, groups: u.groups}, true
}

func (c *stragglerCheck) usualTime(t *task) usualTime {
	if t.cohort.usualCheck == c.watch.check {
		return t.cohort.usual
	}
	// The cohort's jobs may differ in size, so the fleet is counted for the smallest input. The
	// result then does not depend on which of them is judged first.
	fleet, need := 0, requirementOf(t.job)
	need.chunk = 0
	for _, p := range c.index.buckets {
		if p.cap.meets(need) {
			fleet += len(p.all)
		}
	}
	return t.cohort.usualTime(c.watch.check, fleet)
}

// downloadMs returns the time allowed for a task's input, and for its shared data unless the worker
// is known to have it. A measured link is allowed half of its rate, because the rate varies, and
// carries the inputs of the worker's earlier running tasks first.
func (c *stragglerCheck) downloadMs(t *task) uint64 {
	bytes, rate := t.job.input, c.bytesPerMs
	if measured := t.progress.linkRate; measured > 0 {
		bytes += t.bytesAhead
		rate = max(measured/2/1000, minLinkBytesPerMs)
	}
	ms := bytes / rate
	if has, _ := c.dataCache.has(t.progress.key, t.job.terms.data); !has {
		// Shared data arrives over another connection than the measured one, so a high rate may not apply to it.
		ms += t.job.terms.bytes / min(rate, c.bytesPerMs)
	}
	return ms
}

// holdBack gives a worker no further task until it has caught up; see progress.behind.
func (c *stragglerCheck) holdBack(p *progress) {
	if !p.behind {
		p.behind = true
		c.roster.progressChanged(p)
	}
}

// remedy returns the command for a late task, unless there is no better worker for it now.
//
// The next worker is drawn from the groups with a free credit. Colluders who answer instantly always
// have one, so a task that could still finish is moved only while most groups have one too.
func (c *stragglerCheck) remedy(t lateTask) (tell actors.Tell, ok bool) {
	j := t.job
	if t.asked || j.waiting > 0 && t.started {
		return tell, false
	}
	q := c.index.queue(requirementOf(j))
	l := c.loadOf(q)
	switch {
	case t.overdue(c.nowUs):
		ok = c.canReplace(t, l)
	case t.started:
		ok = c.reserveIdle(j, t.slot)
	case t.stalled:
		b := j.exclusions()
		ok = hasUnbarredWorker(q.buckets, &b, false) || c.elsewhere(Slot{Job: j.id, Number: t.slot})
	default:
		mostCouldStartIt := l.withFreeCore >= twoThirds(l.groups)
		ok = mostCouldStartIt && c.reserve(j, t.slot, q, l)
	}
	if !ok {
		return tell, false
	}
	lateness := &eventv1.Lateness{
		Worker: []byte(t.progress.key), ElapsedMs: uint32(min(t.elapsedMs(c.nowUs), math.MaxUint32)),
		UsualMs: uint32(t.usualMs), Groups: uint32(t.groups),
	}
	if t.started {
		return openSpare(j, t.slot, lateness), true
	}
	c.holdBack(t.progress)
	return takeBack(j, t.slot, lateness), true
}

func openSpare(j *job, slot uint32, lateness *eventv1.Lateness) actors.Tell {
	return actors.Tell{To: actors.JobAddress(j.id), Command: &eventv1.Command{
		Kind: &eventv1.Command_OpenSpare{OpenSpare: &eventv1.OpenSpare{LateSlot: slot, Lateness: lateness}},
	}}
}

func takeBack(j *job, slot uint32, lateness *eventv1.Lateness) actors.Tell {
	return actors.Tell{To: actors.SlotAddress(j.id, slot), Command: &eventv1.Command{
		Kind: &eventv1.Command_TakeBackSlot{TakeBackSlot: &eventv1.TakeBackSlot{Lateness: lateness}},
	}}
}

// reserveIdle is like reserve, but also requires half of the groups to have a free credit.
func (c *stragglerCheck) reserveIdle(j *job, slot uint32) bool {
	q := c.index.queue(requirementOf(j))
	l := c.loadOf(q)
	return 2*l.withCredit >= l.groups && c.reserve(j, slot, q, l)
}

// reserve reports whether an eligible worker has a credit that no waiting slot wants, and counts
// that credit as used.
func (c *stragglerCheck) reserve(j *job, slot uint32, q *queue, l *load) bool {
	if b := j.exclusions(); l.credits > 0 && hasIdleWorker(q.buckets, &b, true) {
		l.credits--
		return true
	}
	return c.waiting == 0 && c.elsewhere(Slot{Job: j.id, Number: slot})
}

func (c *stragglerCheck) loadOf(q *queue) *load {
	if l := c.loads[q]; l != nil {
		return l
	}
	l := new(load)
	// A group may have workers in several buckets.
	all := map[identity]bool{}
	withCredit := map[identity]bool{}
	withFreeCore := map[identity]bool{}
	for _, p := range q.buckets {
		for _, g := range p.all {
			all[g.id] = true
			l.noteUndelayed(g)
			for _, w := range g.idle {
				l.credits += int(w.freeCredits())
				withCredit[g.id] = true
				if w.progress.hasFreeCore() {
					withFreeCore[g.id] = true
				}
			}
		}
	}
	l.groups = len(all)
	l.withCredit = len(withCredit)
	l.withFreeCore = len(withFreeCore)
	c.loads[q] = l
	return l
}

// hasIdleWorker reports whether any idle worker in the buckets is not excluded.
func hasIdleWorker(buckets []*bucket, b *exclusions, soft bool) bool {
	for _, p := range buckets {
		for _, g := range p.idle {
			if g.eligible(b, soft) {
				return true
			}
		}
	}
	return false
}

// Unmeasured returns jobs that have a task from before a restart, which Stragglers could not judge
// because too few similar tasks have finished since. The caller should pass the recorded results of
// similar jobs to [Matcher.Measured]. Of the jobs that are similar, only one is ever returned.
func (m *Matcher) Unmeasured() []string {
	jobs := m.watch.unmeasured
	m.watch.unmeasured = nil
	return jobs
}

// Measured adds the run times of results that were recorded for jobs that are similar to the given
// one.
func (m *Matcher) Measured(job string, results []quorum.Result) {
	j := m.jobs[job]
	if j == nil || !j.terms.bypass {
		return
	}
	c := m.watch.cohortOf(j.terms)
	for _, r := range results {
		g := c.group(identity{key: string(r.Worker), group: r.Group})
		g.usedUs = m.clock.nowUs
		g.record(uint64(r.RunMs), g.fuelPerMs)
	}
}

// Withdraw removes a slot that its job no longer needs. Its last worker is no longer excluded from
// the job; otherwise a worker could stall in order to keep the workers of its spares out of later
// waves.
func (m *Matcher) Withdraw(w actors.Withdraw) {
	m.Abandon(Slot{Job: w.Job, Number: w.Slot})
	j := m.jobs[w.Job]
	if j == nil {
		return
	}
	if sl := j.slot(w.Slot); sl.state == slotReleased {
		m.backlog.dequeue(j)
		sl.state = slotIdle
		sl.lease = nil
		m.backlog.enqueue(j)
	}
}
