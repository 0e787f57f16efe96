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
	m.fleet.expirePauses(m.nowUs)
	m.fleet.calibrate()
	m.reviewStays()
	m.fleet.grantFirstTokens(m.nowUs)
	if m.shares.paused != "" {
		return nil
	}
	placed := m.placeReserved(nil, head, limit)
	for i := 0; i < len(m.order); i++ { // Placements may add and remove queues.
		q := m.order[i]
		if q.deferred && m.census(q).permits(q) {
			q.deferred = false
			q.wake(func(*flow) bool { return true })
		}
		placed = m.placeOverdue(placed, q, head, limit)
	}
	for len(placed) < limit {
		f := m.next()
		if f == nil {
			break
		}
		if !m.requeueIfOutdated(f) {
			placed = m.placeJob(placed, f, head, limit)
		}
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
		if q.idle == 0 || len(q.lanes) == 0 || !m.census(q).permits(q) {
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
	for len(placed) < limit && j.waiting > 0 {
		p, ok := m.placeNext(j, q, b, head)
		if !ok {
			break
		}
		placed = append(placed, p)
		if j.waiting > 0 {
			own = j.exclusions()
			b = &own
			if m.preference(j, b) != j.traits {
				break
			}
		}
	}
	if j.flow != nil {
		q.park(f)
		return placed
	}
	m.enqueue(j)
	return placed
}

// placeNext places the first waiting slot of a job, and reports whether it could.
func (m *Matcher) placeNext(j *job, q *queue, b *exclusions, head uint64) (p Placement, ok bool) {
	s := m.census(q)
	switch {
	case !s.limited:
		list, n := m.shortlist(j, q, b, withCredit)
		if n > 0 {
			p, _ = m.place(j, list[:n], head)
		}
		return p, n > 0
	case j.started():
		return m.placeByLottery(j, q, b, s, s.entryRule(), head)
	}
	return m.placeFirst(j, q, b, s, head)
}

// leaveFlow dequeues a job that has been served. It then excludes other workers, and belongs to another flow.
func (m *Matcher) leaveFlow(j *job) {
	if j.flow != nil {
		j.flow.losing = false
		m.dequeue(j)
	}
}

// place assigns the first waiting slot of a job to one of the candidates, which the seed selects.
func (m *Matcher) place(j *job, list []*worker, head uint64) (Placement, *worker) {
	m.leaveFlow(j)
	sl := j.waitingSlot()
	seed := m.seed(head, j.id, sl.number, sl.placed)
	m.mix(seed)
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
	if j.traits&(lengthTraits|traitWithinShare) != 0 && m.UsesWeights() && !w.cap.independent {
		m.book(j, w)
	}
	m.assign(j, sl, w, w.group, m.nowUs)
	m.track(j, sl, w, false)
	return Placement{Job: j.id, Slot: sl.number, Dispatch: d}, w
}

// shortlist returns the candidates for a slot: the next eligible idle workers in round-robin order.
// It includes workers that lost a slot of the job only if no other worker, busy or not, is
// eligible.
func (m *Matcher) shortlist(j *job, q *queue, b *exclusions, from groupList) (list [maxCandidates]*worker, n int) {
	r := q.groups(from)
	list, n = m.shortlistWithData(j, q, b, r)
	if n > 0 {
		return list, n
	}
	return m.collectCandidates(q, b, r, b.appliesSoft(q))
}

// appliesSoft reports whether the workers that lost a slot of the job are excluded, because another one is eligible.
func (b *exclusions) appliesSoft(q *queue) bool {
	return len(b.soft) == 0 || hasUnbarredWorker(q.buckets, b, true)
}

// A groupList selects some of the idle groups of a bucket.
type groupList func(*bucket) []*workerGroup

func withCredit(p *bucket) []*workerGroup { return p.idle }
func withTurn(p *bucket) []*workerGroup   { return p.turns }

// A groupIterator cycles through idle worker groups of a queue's buckets.
type groupIterator struct {
	buckets []*bucket
	from    groupList
	len     int // the number of groups in one cycle
	at, i   int
}

// groups returns an iterator that starts at the queue's cursor.
func (q *queue) groups(from groupList) groupIterator {
	r := groupIterator{buckets: q.buckets, from: from}
	for _, p := range q.buckets {
		r.len += len(from(p))
	}
	r.i = int(q.cursor % uint64(max(r.len, 1)))
	return r
}

// next must not be called if r.len is 0.
func (r *groupIterator) next() *workerGroup {
	for {
		groups := r.from(r.buckets[r.at])
		if r.i < len(groups) {
			r.i++
			return groups[r.i-1]
		}
		r.i -= len(groups)
		r.at = (r.at + 1) % len(r.buckets)
	}
}

// collectCandidates takes one eligible worker from each of the queue's worker groups that has an
// idle member, continuing from where the last call stopped, until it has Config.Candidates workers.
// It skips a group only if all of its idle members are excluded. If soft is true, workers that lost
// a slot of the job count as excluded.
func (m *Matcher) collectCandidates(q *queue, b *exclusions, r groupIterator, soft bool) (list [maxCandidates]*worker, n int) {
	for range r.len {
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
