package dispatch

import (
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Placement assigns a slot to a worker. Dispatch is the command to send to the slot's assignment
// entity.
type Placement struct {
	Job      string
	Slot     uint32
	Dispatch *eventv1.DispatchSlot
}

// Match places at most limit waiting slots. The argument head is a recent log position. It goes
// into the random seed of each placement, because no worker or client can choose it. The argument
// nowUs is the time of a monotonic clock, in microseconds, by which the tenants' use is measured.
func (m *Matcher) Match(head uint64, nowUs int64, limit int) []Placement {
	m.nowUs = max(m.nowUs, nowUs)
	var placed []Placement
	for len(placed) < limit {
		f := m.next()
		if f == nil {
			break
		}
		placed = m.placeJob(placed, f, head, limit)
	}
	return placed
}

// next returns the flow (one tenant's waiting jobs with the same requirements and exclusions) to
// serve next, or nil if no waiting slot can be placed.
func (m *Matcher) next() *flow {
	s := &m.shares
	s.contest++
	s.contenders = s.contenders[:0]
	for _, q := range m.order {
		if q.idle == 0 {
			continue
		}
		for _, l := range q.lanes {
			for len(l.ready) > 0 && l.ready[0].isSuspended() {
				q.park(l.ready[0])
			}
			if len(l.ready) > 0 {
				s.offer(l.ready[0])
			}
		}
	}
	return s.winner(m.counts.inflight, m.nowUs)
}

// placeJob places as many waiting slots of f's oldest job as there are workers for. If it can place
// none, it sets f aside until an eligible worker becomes idle.
func (m *Matcher) placeJob(placed []Placement, f *flow, head uint64, limit int) []Placement {
	j, q := f.jobs[0], f.queue
	b := &f.excluded
	var own exclusions
	for i := range j.slots {
		if len(placed) == limit || j.waiting == 0 {
			break
		}
		sl := &j.slots[i]
		if sl.state != slotWaiting {
			continue
		}
		list, n := m.shortlistWithData(j, sl, q, b)
		if n == 0 {
			list, n = m.shortlist(q, b)
		}
		if n == 0 {
			break
		}
		// The placement changes the workers that the job excludes, so the job must move to another
		// flow.
		if j.flow != nil {
			f.losing = false
			m.dequeue(j)
		}
		placed = append(placed, m.place(j, sl, q, list[:n], head))
		if j.waiting > 0 {
			own = j.exclusions()
			b = &own
		}
	}
	if j.flow != nil {
		q.park(f)
		return placed
	}
	m.enqueue(j)
	return placed
}

// place assigns a slot to one of the candidates, which the seed selects.
func (m *Matcher) place(j *job, sl *slot, q *queue, list []*worker, head uint64) Placement {
	seed := m.seed(head, j.id, sl.number, sl.placed)
	w := list[Pick(seed, len(list))]
	d := &eventv1.DispatchSlot{
		Worker: []byte(w.key), Group: w.group, MaxAttempts: j.terms.maxAttempts,
		AckTimeoutMs: m.ackTimeoutMs(j, sl), ExecutionTimeoutMs: m.executionTimeoutMs(j, sl, w),
		Candidates: make([][]byte, len(list)), Seed: seed[:], Head: head, Opening: m.opening,
	}
	short := make([]byte, 0, 8*len(list))
	for i, c := range list {
		n := min(len(c.key), 8)
		short = append(short, c.key[:n]...)
		d.Candidates[i] = slices.Clip(short[len(short)-n:])
	}
	sl.placed++
	if j.hist != nil {
		j.hist.strandedSweep = 0
	}
	j.waiting--
	m.counts.waiting--
	m.counts.placed++
	m.assign(j, sl, w, w.group, m.nowUs)
	m.track(j, sl, w, false)
	return Placement{Job: j.id, Slot: sl.number, Dispatch: d}
}

// shortlist returns the candidates for a slot: the next eligible idle workers in round-robin order.
// It includes workers that lost a slot of the job only if no other worker, busy or not, is
// eligible.
func (m *Matcher) shortlist(q *queue, b *exclusions) (list [maxCandidates]*worker, n int) {
	list, n = m.collectCandidates(q, b, true)
	if n > 0 || len(b.soft) == 0 || hasUnbarredWorker(q.buckets, b, true) {
		return list, n
	}
	return m.collectCandidates(q, b, false)
}

// A groupIterator cycles through the idle worker groups of a queue's buckets.
type groupIterator struct {
	buckets []*bucket
	at, i   int
}

// idleGroups returns an iterator that starts at the queue's cursor. At least one group must be
// idle.
func (q *queue) idleGroups() groupIterator {
	r := groupIterator{buckets: q.buckets, i: int(q.cursor % uint64(q.idle))}
	for r.i >= len(r.buckets[r.at].idle) {
		r.i -= len(r.buckets[r.at].idle)
		r.at++
	}
	return r
}

func (r *groupIterator) next() *workerGroup {
	for r.i >= len(r.buckets[r.at].idle) {
		r.i = 0
		r.at = (r.at + 1) % len(r.buckets)
	}
	r.i++
	return r.buckets[r.at].idle[r.i-1]
}

// collectCandidates takes one eligible worker from each of the queue's worker groups that has an
// idle member, continuing from where the last call stopped, until it has Config.Candidates workers.
// It skips a group only if all of its idle members are excluded. If soft is true, workers that lost
// a slot of the job count as excluded.
func (m *Matcher) collectCandidates(q *queue, b *exclusions, soft bool) (list [maxCandidates]*worker, n int) {
	if q.idle == 0 {
		return list, 0
	}
	r := q.idleGroups()
	for range q.idle {
		c := r.next()
		q.cursor++
		if b.excludesGroup(c.group) {
			continue
		}
		w := c.nextCandidate(b, soft)
		if w == nil {
			continue
		}
		list[n] = w
		n++
		if n == m.cfg.Candidates {
			break
		}
	}
	return list, n
}

// nextCandidate returns the next idle member in round-robin order that is not excluded, or nil if
// there is none.
func (c *workerGroup) nextCandidate(b *exclusions, soft bool) *worker {
	for range c.idle {
		w := c.idle[c.cursor%uint64(len(c.idle))]
		c.cursor++
		if !b.excludes(w, soft) {
			return w
		}
	}
	return nil
}

// hasUnbarredWorker reports whether any worker in the buckets, busy or not, is not excluded. If soft
// is true, workers that lost a slot of the job count as excluded. It stops at the first such
// worker.
func hasUnbarredWorker(buckets []*bucket, b *exclusions, soft bool) bool {
	for _, p := range buckets {
		for _, c := range p.all {
			if b.excludesGroup(c.group) {
				continue
			}
			if slices.ContainsFunc(c.members, func(w *worker) bool { return !b.excludes(w, soft) }) {
				return true
			}
		}
	}
	return false
}
