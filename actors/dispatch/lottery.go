package dispatch

import "slices"

// This file places the slots of a job after its first. They are drawn among all groups, busy or not, and wait for the
// drawn group. Accomplices therefore gain nothing by having a free credit at the right moment.

const (
	// minReservations is the least number of slots that may wait for one group before the lottery passes it over.
	minReservations = 3
	// minReservationUs is the least time after which a slot stops waiting for its group while many others are free.
	minReservationUs = 2_000_000
	// maxDraws is the number of unsuitable groups after which the lottery searches for a suitable one.
	maxDraws = 64
)

// A reservation binds the next waiting slot of a job to a busy group. Such a job is in no flow.
type reservation struct {
	job     *job
	group   *workerGroup
	queue   *queue
	account *account
	// dueUs is when it becomes overdue. Reservations are served in this order, so those of tenants with short tasks
	// overtake those with long ones. Shares and priorities have decided which jobs were started.
	dueUs   int64
	groupAt int // index in group.reserved
	queueAt int // index in queue.reserved
	// patient keeps it from becoming overdue. It is set for a chunk's first segment and for one that has a result, where
	// colluders gain most by being free. Setting it for all segments would leave too many chunks with slow workers.
	patient bool
}

func (r *reservation) setIndex(i int)             { r.groupAt = i }
func (r *reservation) before(o *reservation) bool { return r.dueUs < o.dueUs }

// A queuedReservation is a reservation as an element of queue.reserved.
type queuedReservation struct{ *reservation }

func (r queuedReservation) setIndex(i int) { r.queueAt = i }

func (r queuedReservation) before(o queuedReservation) bool {
	if r.patient != o.patient {
		return o.patient
	}
	return r.dueUs < o.dueUs
}

// isFull reports whether so many slots wait for the group that the lottery may pass it over. A member may
// have borrowed only one eligible worker, and must ask for another instead of queueing its slots there.
func (c *workerGroup) isFull() bool {
	return c.isBooked() && (c.bucket.cap.borrowed || len(c.reserved)+c.continuations >= minReservations)
}

// isBooked reports whether a slot waits for each of the group's credits.
func (c *workerGroup) isBooked() bool { return int64(len(c.reserved)+c.continuations) >= c.credits }

// An entryRule says which busy groups take part in a draw.
type entryRule uint8

const (
	enterAll entryRule = iota
	enterUnlessFull
	enterUnlessBooked
	enterIfFree
)

// entryRule returns the rule for the next draw. Passing over busy groups saves a wait, but favours colluders,
// who answer instantly and are always free. Groups are therefore passed over only while enough others remain.
func (s census) entryRule(j *job) entryRule {
	switch {
	case s.mostFree():
		return enterIfFree
	case j.terms.segment: // Honest workers are often full with their chunks, and colluders who drop out never are.
	case s.understaffed && 2*s.full <= s.networks:
		// This member has so few workers that most networks are never free, even when the cluster is idle. Slots that
		// queued at one worker would not be drawn again, and would run one after another.
		return enterUnlessBooked
	case 2*s.full <= s.networks || s.manyFree():
		return enterUnlessFull
	}
	return enterAll
}

func (r entryRule) admits(c *workerGroup) bool {
	return len(c.idle) > 0 || r == enterAll || r == enterUnlessFull && !c.isFull() || r == enterUnlessBooked && !c.isBooked()
}

// eligible reports whether a slot can go to the group now or, if the group is busy, later.
func (c *workerGroup) eligible(b *exclusions, soft bool) bool {
	workers := c.idle
	if len(workers) == 0 {
		workers = c.members
	}
	return !b.excludesGroup(c.group) && slices.ContainsFunc(workers, func(w *worker) bool { return !b.excludes(w, soft) })
}

// groupAt returns the group that has ticket x, which is below the cores of the queue's census.
func (q *queue) groupAt(x int64) *workerGroup {
	for i := 0; ; i++ {
		p := q.buckets[i]
		if ticket := x / q.factor(p); ticket < p.tally.cores {
			return p.all[p.lottery.find(ticket)]
		}
		x -= p.tally.cores * q.factor(p)
	}
}

// draw selects an eligible group in proportion to its cores, or returns nil if the rule admits none. It also returns
// the first eligible group that the rule has passed over, if any.
func (rs *randomSource) draw(q *queue, b *exclusions, s census, rule entryRule) (winner, passed *workerGroup) {
	soft := b.appliesSoft(q)
	for range maxDraws {
		switch c := q.groupAt(rs.below(s.cores)); {
		case !c.eligible(b, soft):
		case rule.admits(c):
			return c, passed
		case passed == nil:
			passed = c
		}
	}
	// The draws have found no suitable group, so there are few. One pass over all groups selects one of them with
	// the same probabilities, by reservoir sampling.
	var cores int64
	for _, p := range q.buckets {
		for _, c := range p.all {
			if !rule.admits(c) || !c.eligible(b, soft) {
				continue
			}
			own := c.tally.cores * q.factor(p)
			cores += own
			if rs.below(cores) < own {
				winner = c
			}
		}
	}
	return winner, passed
}

// placeByLottery draws a group for the job's next slot. It places the slot if that group has a free credit, and
// otherwise reserves it. It reports whether it has placed the slot.
func (m *Matcher) placeByLottery(
	j *job, q *queue, b *exclusions, s census, rule entryRule, head uint64,
) (Placement, bool) {
	if s.free == 0 && s.cluster > s.networks && !j.foreign {
		// A reserved slot is not announced to the other members, whose workers may be idle. The draw therefore waits
		// until a worker is free or has been borrowed. It will still include the busy ones.
		return Placement{}, false
	}
	c, passed := m.random.draw(q, b, s, rule)
	if c == nil {
		return Placement{}, false
	}
	if passed != nil {
		// A drawn slot costs a token. If being passed over cost none, a group could appear busy during draws in
		// order to keep its tokens for first slots.
		m.fleet.charge(passed)
	}
	m.fleet.charge(c)
	q.earn(s)
	if len(c.idle) == 0 {
		m.backlog.reserve(j, c)
		return Placement{}, false
	}
	p, _ := m.place(j, []*worker{c.nextCandidate(b, b.appliesSoft(q))}, head)
	return p, true
}

// placeReserved places the slots whose groups have got a free credit.
func (m *Matcher) placeReserved(placed []Placement, head uint64, limit int) []Placement {
	for len(placed) < limit {
		c := m.roster.nextFreed()
		if c == nil {
			break
		}
		r := c.reserved[0]
		b := r.job.exclusions()
		w := c.nextCandidate(&b, b.appliesSoft(r.queue))
		if first := m.continuationBefore(r, w); first != nil {
			placed = m.placeContinuation(placed, first, head)
			continue
		}
		m.backlog.unreserve(r.job)
		if w != nil {
			p, _ := m.place(r.job, []*worker{w}, head)
			placed = append(placed, p)
		}
		m.backlog.enqueue(r.job)
	}
	return placed
}

// placeOverdue draws again, among the free groups, for the queue's reserved slots that should wait no longer.
func (m *Matcher) placeOverdue(placed []Placement, q *queue, head uint64, limit int) []Placement {
	for len(q.reserved) > 0 && len(placed) < limit {
		r := q.reserved[0]
		s := m.index.census(q)
		overdue := m.clock.nowUs >= r.dueUs && !r.patient
		mayRedraw := s.mostFree() || overdue && s.manyFree()
		if s.limited && !mayRedraw {
			break
		}
		m.backlog.unreserve(r.job)
		if s.limited && q.idle > 0 {
			b := r.job.exclusions()
			if p, ok := m.placeByLottery(r.job, q, &b, s, enterIfFree, head); ok {
				placed = append(placed, p)
			}
		}
		m.backlog.enqueue(r.job)
	}
	return placed
}

// Awaited reports whether a slot has been drawn for a worker's network and waits for it.
func (m *Matcher) Awaited(key []byte) bool {
	w := m.roster.workers[string(key)]
	return w != nil && w.peers != nil && len(w.peers.reserved) > 0
}

// Reserved returns the number of jobs that wait for a drawn worker.
func (m *Matcher) Reserved() (jobs int) {
	for _, q := range m.index.order {
		jobs += len(q.reserved)
	}
	return jobs
}
