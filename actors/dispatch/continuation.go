package dispatch

import (
	"cmp"
	"slices"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file reserves the slots of a segment for the workers that its spec names.
//
// Such a slot neither costs nor distributes a token, so a worker pays once for a chunk, however it is divided. If every
// segment counted, colluders who hand chunks back would save the tokens that honest workers spend on continuing, and
// could buy the first slots of most new chunks.

const (
	// limitPerSegment is the usual quotient of a segment's fuel limit and its length.
	limitPerSegment = 4
	// A worker without credits may be serving another operator or taking a benchmark. A slot waits for it for
	// pausedSegments, within these bounds.
	pausedSegments = 2
	minPauseUs     = 10_000_000
	maxPauseUs     = 300_000_000
	// answerUs is how long a slot waits for another cluster member to say that it has the worker.
	answerUs = 3_000_000
	// moveUs is the time that workers get to connect to another member when theirs has left the cluster.
	moveUs = 10_000_000
	// maxDeparted is the number of departed workers that are remembered.
	maxDeparted = 4096
)

// A continuation is the reservation of one slot for one worker, which may be absent or at another member. A job can
// have several, so that its workers need not wait for each other. No draw has made the job compete with others, so a
// continuation does that as a flow of its own whenever its worker has a free credit.
type continuation struct {
	reservation // without a group and a queue
	flow        flow
	slot        uint32
	key         string // of the worker
	sinceUs     int64
	seenUs      int64 // when the worker was last seen with credits, or else sinceUs
	pauseEndUs  int64 // the end of the wait for a paused worker; 0 if none has begun
	answerByUs  int64 // the same for a worker that another member may have
	added       bool  // the slot was opened beside those of the named workers, so its worker has already dropped out
	ended       bool
}

// isSuspended is like flow.isSuspended.
func (c *continuation) isSuspended() bool {
	return c.account.shares.paused != "" || c.account.suspended && c.job.held == 0 && !c.job.returned
}

// continuations holds the slots in the state slotReserved.
type continuations struct {
	all      []*continuation            // oldest first; a review removes those that have ended
	byWorker map[string][]*continuation // oldest first
	count    int
	changed  []string // the keys of workers that may have become free or unavailable
	freed    []string // the keys of workers that may have both a continuation and a free credit
	nextUs   int64    // the time of the next review

	expected      bool // see Matcher.ExpectWorkers
	movingUntilUs int64
	departed      *simplelru.LRU[string, struct{}]
}

func newContinuations() *continuations {
	departed, _ := simplelru.NewLRU[string, struct{}](maxDeparted, nil) // fails only for a size below 1
	return &continuations{byWorker: map[string][]*continuation{}, departed: departed}
}

// noteChange makes the next Match examine the continuations of a worker.
func (cs *continuations) noteChange(key string) {
	if cs.count > 0 && cs.byWorker[key] != nil {
		cs.changed = append(cs.changed, key)
	}
}

// reserveFor reserves the waiting slots of a dequeued job for those of the workers that have not had their chance.
func (m *Matcher) reserveFor(j *job, workers []*eventv1.Party) {
	for _, p := range workers {
		id := identity{key: string(p.GetWorker()), group: p.GetGroup()}
		b := j.exclusions()
		if j.waiting == 0 || b.excludesKey(id.key, true) || slices.Contains(j.history().givenUp, id.key) {
			continue
		}
		sl := j.waitingSlot()
		c := &continuation{reservation: m.backlog.newReservation(j), slot: sl.number, key: id.key, sinceUs: m.clock.nowUs}
		c.seenUs = c.sinceUs
		c.added = int(sl.number) >= len(workers)
		c.flow = flow{
			key:          flowKey{priority: j.priority(), continues: true},
			lane:         &lane{account: c.account},
			jobs:         heap[*job]{j},
			continuation: c,
		}
		sl.state = slotReserved
		sl.lease = &lease{holder: id, continuation: c}
		cs := m.continuations
		cs.all = append(cs.all, c)
		cs.byWorker[c.key] = append(cs.byWorker[c.key], c)
		m.countContinuation(c, 1)
		cs.noteChange(c.key)
	}
}

// endContinuation makes a slot of a dequeued job an ordinary waiting one, if it is reserved.
func (m *Matcher) endContinuation(sl *slot) {
	if sl.state != slotReserved {
		return
	}
	c, cs := sl.continuation, m.continuations
	c.ended = true
	sl.state = slotWaiting
	sl.lease = nil
	cs.byWorker[c.key] = slices.DeleteFunc(cs.byWorker[c.key], func(o *continuation) bool { return o == c })
	if len(cs.byWorker[c.key]) == 0 {
		delete(cs.byWorker, c.key)
	}
	m.countContinuation(c, -1)
}

func (m *Matcher) countContinuation(c *continuation, n int) {
	m.continuations.count += n
	c.account.jobs += n
	c.job.waiting -= int32(n)
	c.job.mutableHistory().reserved += n
	if w := m.roster.workers[c.key]; w != nil && w.peers != nil {
		w.peers.continuations += n
		w.peers.refresh()
	}
}

// reviewContinuations gives up the workers that will not continue, and finds those that can do so now.
func (m *Matcher) reviewContinuations() {
	cs := m.continuations
	if len(cs.all) > 0 && m.clock.nowUs >= cs.nextUs {
		cs.all = slices.DeleteFunc(cs.all, func(c *continuation) bool { return c.ended })
		cs.nextUs = m.clock.nowUs + max(minReviewUs, int64(len(cs.all))*intervalPerTaskUs)
		cs.freed = cs.freed[:0]
		for _, c := range cs.all {
			if cs.byWorker[c.key][0] == c {
				cs.changed = append(cs.changed, c.key)
			}
		}
	}
	for _, key := range cs.changed {
		for _, c := range slices.Clone(cs.byWorker[key]) {
			if !m.keepsWaiting(c) {
				m.giveUp(c)
			}
		}
		cs.freed = append(cs.freed, key)
	}
	cs.changed = cs.changed[:0]
}

// keepsWaiting reports whether a slot should remain reserved, and starts or stops its timeout.
func (m *Matcher) keepsWaiting(c *continuation) bool {
	cs, nowUs := m.continuations, m.clock.nowUs
	w := m.roster.workers[c.key]
	absent := w == nil || !w.connected
	alone := m.index.peers == 0
	mayReturn := (cs.expected || nowUs < cs.movingUntilUs) && !(alone && cs.departed.Contains(c.key))
	mayReturn = mayReturn || !c.added && nowUs-c.seenUs < m.watch.longWaitUs(c.job, 0, m.watch.longestUs(c.job))
	switch {
	case c.isSuspended(), absent && mayReturn && !c.job.foreign:
		c.pauseEndUs = 0
		c.answerByUs = 0
		return true
	case absent:
		return !alone && !c.job.foreign && (c.answerByUs == 0 || nowUs < c.answerByUs)
	case w.draining || w.progress.heldBack() || !c.admits(w):
		return false
	}
	c.answerByUs = 0
	limitUs := 1000 * int64(runMs(c.job.terms.fuel, w.fuelPerMs))
	if w.credits == 0 {
		c.pauseEndUs = cmp.Or(c.pauseEndUs, nowUs+min(max(limitUs*pausedSegments/limitPerSegment, minPauseUs), maxPauseUs))
		return nowUs < c.pauseEndUs
	}
	c.pauseEndUs = 0
	c.seenUs = nowUs
	if w.idleAt >= 0 || nowUs < max(c.dueUs, c.sinceUs+max(limitUs, minPauseUs)) {
		return true
	}
	// The worker has much longer tasks, or far too many chunks. It is replaced if the draw would be a fair one.
	q := m.index.queue(requirementOf(c.job))
	s := m.index.census(q)
	return q.idle == 0 || s.limited && !s.mostFree()
}

// admits reports whether the worker is eligible. Its capacity and its group may have changed since the last segment.
func (c *continuation) admits(w *worker) bool {
	need := requirementOf(c.job)
	need.portable = need.portable || !c.job.terms.classified // The worker has been given this module before.
	b := c.job.exclusionsFor(c.slot)
	return w.cap.meets(need) && !b.excludes(w, true)
}

// giveUp leaves a reserved slot to the draw. That of another member's slot is made by that member.
func (m *Matcher) giveUp(c *continuation) {
	j := c.job
	j.hist.givenUp = append(j.hist.givenUp, c.key)
	if j.foreign {
		m.Abandon(Slot{Job: j.id, Number: c.slot})
		return
	}
	m.backlog.dequeue(j)
	m.endContinuation(j.findSlot(c.slot))
	m.backlog.enqueue(j)
}

// readyContinuations returns the continuations of one worker that could take one of them now.
func (m *Matcher) readyContinuations() []*continuation {
	cs := m.continuations
	for ; len(cs.freed) > 0; cs.freed = cs.freed[:len(cs.freed)-1] {
		key := cs.freed[len(cs.freed)-1]
		w := m.roster.workers[key]
		idle := w != nil && w.peers != nil && w.idleAt >= 0
		if idle && slices.ContainsFunc(cs.byWorker[key], func(c *continuation) bool { return !c.isSuspended() }) {
			return cs.byWorker[key]
		}
	}
	return nil
}

// continuationBefore returns a continuation that has a better right to a worker than a drawn slot has, or nil.
func (m *Matcher) continuationBefore(r *reservation, w *worker) *continuation {
	if w == nil {
		return nil
	}
	for _, c := range m.continuations.byWorker[w.key] {
		c.account.accrue(m.clock.nowUs)
		r.account.accrue(m.clock.nowUs)
		order := cmp.Or(cmp.Compare(c.account.score(), r.account.score()), cmp.Compare(r.job.priority(), c.job.priority()))
		if order <= 0 && c.before(r) && !c.isSuspended() {
			return c
		}
	}
	return nil
}

// placeContinuation gives a reserved slot to its worker, which has a free credit.
func (m *Matcher) placeContinuation(placed []Placement, c *continuation, head uint64) []Placement {
	j, w := c.job, m.roster.workers[c.key]
	if !c.admits(w) {
		m.giveUp(c)
		return placed
	}
	sl := j.findSlot(c.slot)
	m.backlog.dequeue(j)
	m.endContinuation(sl)
	p, _ := m.placeSlot(j, sl, []*worker{w}, head)
	m.backlog.enqueue(j)
	return append(placed, p)
}

// HasContinuations reports whether any slot waits for the worker of an earlier segment.
func (m *Matcher) HasContinuations() bool { return m.continuations.count > 0 }

// ExpectWorkers sets whether segments wait for workers that are not connected, as they should after a restart.
func (m *Matcher) ExpectWorkers(on bool) { m.continuations.expected = on }

// Continues reports whether a slot of the job waits for the worker of an earlier segment.
func (m *Matcher) Continues(job string) bool {
	j := m.jobs[job]
	return j != nil && j.history().reserved > 0
}

// AskElsewhere returns at most limit slots that wait for workers which other cluster members may have, oldest first.
// The spec of each names its worker. The slots are drawn again unless [Matcher.FoundElsewhere] is called every few seconds.
func (m *Matcher) AskElsewhere(limit int) (wants []Want) {
	for _, c := range m.continuations.all {
		if len(wants) == limit {
			break
		}
		if c.ended || c.job.foreign || c.isSuspended() || m.roster.isLocal(c.key) {
			continue
		}
		c.answerByUs = cmp.Or(c.answerByUs, m.clock.nowUs+answerUs)
		j := c.job
		spec := j.spec()
		spec.Segment = &eventv1.SegmentOf{Workers: []*eventv1.Party{{Worker: []byte(c.key)}}}
		wants = append(wants, Want{Slot: Slot{Job: j.id, Number: c.slot}, Spec: spec, SinceUs: j.since, Module: []byte(j.terms.module)})
	}
	return wants
}

// FoundElsewhere records that another member will lend the worker for which a slot waits.
func (m *Matcher) FoundElsewhere(s Slot) {
	j := m.jobs[s.Job]
	if j == nil {
		return
	}
	if sl := j.findSlot(s.Number); sl != nil && sl.state == slotReserved {
		sl.continuation.answerByUs = 0
	}
}
