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
	m.Advance(nowUs)
	m.fleet.expirePauses(m.clock.nowUs)
	m.fleet.calibrate()
	m.reviewStays()
	m.fleet.grantFirstTokens(m.clock.nowUs)
	m.reviewContinuations()
	if m.shares.paused != "" {
		return nil
	}
	placed := m.placeReserved(nil, head, limit)
	for i := 0; i < len(m.index.order); i++ { // Placements may add and remove queues.
		q := m.index.order[i]
		if q.deferred && m.index.census(q).permits(q) {
			q.deferred = false
			q.wake(func(*flow) bool { return true })
		}
		placed = m.placeOverdue(placed, q, head, limit)
	}
	for len(placed) < limit {
		f := m.backlog.next(m.roster.inflight, m.readyContinuations())
		if f == nil {
			break
		}
		if f.continuation != nil {
			placed = m.placeContinuation(placed, f.continuation, head)
		} else if !m.backlog.requeueIfOutdated(f) {
			placed = m.placeJob(placed, f, head, limit)
		}
	}
	return placed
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
			if m.preferences.traitsFor(j, b) != j.traits {
				break
			}
		}
	}
	if j.flow != nil { // A placement or a reservation would have taken the job out of its flow.
		q.park(f)
		return placed
	}
	m.backlog.enqueue(j)
	return placed
}

// placeNext places the first waiting slot of a job, and reports whether it could.
func (m *Matcher) placeNext(j *job, q *queue, b *exclusions, head uint64) (p Placement, ok bool) {
	s := m.index.census(q)
	switch {
	case !s.limited:
		list, n := m.shortlister.shortlist(j, q, b, withCredit)
		if n > 0 {
			p, _ = m.place(j, list[:n], head)
		}
		return p, n > 0
	case j.started(), j.terms.segment && s.manyFree():
		// A chunk's replacements distribute many tokens, which colluders could save for first slots. These are therefore
		// drawn too, unless the fleet is so busy that turns must limit the number of started jobs.
		return m.placeByLottery(j, q, b, s, s.entryRule(j), head)
	}
	return m.placeFirst(j, q, b, s, head)
}

// place assigns a waiting slot of a job to one of the candidates, which the seed of the first such slot selects.
func (m *Matcher) place(j *job, list []*worker, head uint64) (Placement, *worker) {
	m.backlog.leaveFlow(j)
	first := j.waitingSlot()
	if len(j.history().lost) > 0 {
		w := list[Pick(m.random.seed(head, j.id, first.number, first.placed), len(list))]
		if own := j.slotLostBy(w); own != nil && own != first {
			// That slot has another seed, which must select the same worker.
			return m.placeSlot(j, own, []*worker{w}, head)
		}
	}
	return m.placeSlot(j, first, list, head)
}

// placeSlot is like place for a given waiting slot of a dequeued job.
func (m *Matcher) placeSlot(j *job, sl *slot, list []*worker, head uint64) (Placement, *worker) {
	seed := m.random.seed(head, j.id, sl.number, sl.placed)
	m.random.mix(seed)
	w := list[Pick(seed, len(list))]
	d := &eventv1.DispatchSlot{
		Worker: []byte(w.key), Group: w.group, MaxAttempts: j.terms.maxAttempts,
		AckTimeoutMs: m.timeouts.ackTimeoutMs(j, sl), ExecutionTimeoutMs: m.timeouts.executionTimeoutMs(j, sl, w),
		Candidates: make([][]byte, len(list)), Seed: seed[:], Head: head, Opening: m.random.opening,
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
	m.backlog.addWaiting(j, -1)
	m.placed++
	lengthMatters := j.traits&(lengthTraits|traitWithinShare) != 0
	if j.terms.segment {
		m.preferences.bookSegments(j, w, 1)
	} else if lengthMatters && m.index.usesWeights() && !w.cap.independent {
		m.preferences.book(j, w)
	}
	m.assign(j, sl, w, w.group, m.clock.nowUs)
	m.track(j, sl, w, false)
	return Placement{Job: j.id, Slot: sl.number, Dispatch: d}, w
}

// appliesSoft reports whether the workers that lost a slot of the job are excluded, because another one is eligible.
func (b *exclusions) appliesSoft(q *queue) bool {
	return len(b.soft) == 0 || hasUnbarredWorker(q.buckets, b, true)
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
