package dispatch

import (
	"encoding/binary"
	"slices"
)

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
}

func (r *reservation) setIndex(i int)             { r.groupAt = i }
func (r *reservation) before(o *reservation) bool { return r.dueUs < o.dueUs }

// A queuedReservation is a reservation as an element of queue.reserved.
type queuedReservation struct{ *reservation }

func (r queuedReservation) setIndex(i int)                  { r.queueAt = i }
func (r queuedReservation) before(o queuedReservation) bool { return r.dueUs < o.dueUs }

func (c *workerGroup) isFull() bool { return int64(len(c.reserved)) >= max(minReservations, c.credits) }

// An entryRule says which busy groups take part in a draw.
type entryRule uint8

const (
	enterAll entryRule = iota
	enterUnlessFull
	enterIfFree
)

// entryRule passes over busy or slow groups only while enough others remain.
func (s census) entryRule() entryRule {
	switch {
	case s.mostFree():
		return enterIfFree
	case 2*s.full <= s.networks || s.manyFree():
		return enterUnlessFull
	}
	return enterAll
}

func (r entryRule) admits(c *workerGroup) bool {
	return len(c.idle) > 0 || r == enterAll || r == enterUnlessFull && !c.isFull()
}

// eligible reports whether a slot can go to the group now or, if the group is busy, later.
func (c *workerGroup) eligible(b *exclusions, soft bool) bool {
	workers := c.idle
	if len(workers) == 0 {
		workers = c.members
	}
	return !b.excludesGroup(c.group) && slices.ContainsFunc(workers, func(w *worker) bool { return !b.excludes(w, soft) })
}

// random returns a number below n, by SplitMix64.
func (m *Matcher) random(n int64) int64 {
	m.entropy += 0x9e3779b97f4a7c15
	z := m.entropy
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return int64((z ^ z>>31) % uint64(n))
}

// mix makes all later draws depend on a placement's seed.
func (m *Matcher) mix(seed [16]byte) { m.entropy ^= binary.BigEndian.Uint64(seed[:]) }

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

// draw selects an eligible group in proportion to its cores, or returns nil if the rule admits none. It also returns the
// first eligible group that the rule has passed over, if any.
func (m *Matcher) draw(q *queue, b *exclusions, s census, rule entryRule) (winner, passed *workerGroup) {
	soft := b.appliesSoft(q)
	for range maxDraws {
		switch c := q.groupAt(m.random(s.cores)); {
		case !c.eligible(b, soft):
		case rule.admits(c):
			return c, passed
		case passed == nil:
			passed = c
		}
	}
	var cores int64
	for _, p := range q.buckets {
		for _, c := range p.all {
			if !rule.admits(c) || !c.eligible(b, soft) {
				continue
			}
			own := c.tally.cores * q.factor(p)
			cores += own
			if m.random(cores) < own {
				winner = c
			}
		}
	}
	return winner, passed
}

// placeByLottery draws a group for the job's next slot. It places the slot if that group has a free credit, and
// otherwise reserves it. It reports whether it has placed the slot.
func (m *Matcher) placeByLottery(j *job, q *queue, b *exclusions, s census, rule entryRule, head uint64) (Placement, bool) {
	c, passed := m.draw(q, b, s, rule)
	if c == nil {
		return Placement{}, false
	}
	if passed != nil { // Otherwise a group could appear busy in order to keep its tokens for first slots.
		m.charge(passed)
	}
	m.charge(c)
	q.earn(s)
	if len(c.idle) == 0 {
		m.reserve(j, c)
		return Placement{}, false
	}
	p, _ := m.place(j, []*worker{c.nextCandidate(b, b.appliesSoft(q))}, head)
	return p, true
}

func (m *Matcher) reserve(j *job, c *workerGroup) {
	m.leaveFlow(j)
	q := m.queue(j.preferring(j.traits))
	r := &reservation{job: j, group: c, queue: q, account: m.shares.account(j.terms.tenant, m.nowUs)}
	r.dueUs = m.nowUs + max(minReservationUs, 2*r.account.meanUs)
	q.reserved.push(queuedReservation{r})
	r.account.jobs++
	q.jobs++
	j.reservation = r
	c.reserved.push(r)
	c.refresh()
}

// unreserve ends the job's reservation, if it has one. It does not queue the job.
func (m *Matcher) unreserve(j *job) {
	r := j.reservation
	if r == nil {
		return
	}
	j.reservation = nil
	r.queue.reserved.remove(r.queueAt)
	r.queue.jobs--
	r.account.jobs--
	r.group.reserved.remove(r.groupAt)
	r.group.refresh()
}

// placeReserved places the slots whose groups have got a free credit.
func (m *Matcher) placeReserved(placed []Placement, head uint64, limit int) []Placement {
	for len(m.freed) > 0 && len(placed) < limit {
		last := len(m.freed) - 1
		c := m.freed[last]
		if len(c.idle) == 0 || len(c.reserved) == 0 {
			c.freed = false
			m.freed[last] = nil
			m.freed = m.freed[:last]
			continue
		}
		r := c.reserved[0]
		m.unreserve(r.job)
		b := r.job.exclusions()
		if w := c.nextCandidate(&b, b.appliesSoft(r.queue)); w != nil {
			p, _ := m.place(r.job, []*worker{w}, head)
			placed = append(placed, p)
		}
		m.enqueue(r.job)
	}
	return placed
}

// placeOverdue draws again, among the free groups, for the queue's reserved slots that should wait no longer.
func (m *Matcher) placeOverdue(placed []Placement, q *queue, head uint64, limit int) []Placement {
	for len(q.reserved) > 0 && len(placed) < limit {
		r := q.reserved[0]
		s := m.census(q)
		if s.limited && !s.mostFree() && (m.nowUs < r.dueUs || !s.manyFree()) {
			break
		}
		m.unreserve(r.job)
		if s.limited && q.idle > 0 {
			b := r.job.exclusions()
			if p, ok := m.placeByLottery(r.job, q, &b, s, enterIfFree, head); ok {
				placed = append(placed, p)
			}
		}
		m.enqueue(r.job)
	}
	return placed
}

// Awaited reports whether a slot has been drawn for a worker's network and waits for it.
func (m *Matcher) Awaited(key []byte) bool {
	w := m.workers[string(key)]
	return w != nil && w.peers != nil && len(w.peers.reserved) > 0
}

// Reserved returns the number of jobs that wait for a drawn worker.
func (m *Matcher) Reserved() (jobs int) {
	for _, q := range m.order {
		jobs += len(q.reserved)
	}
	return jobs
}
