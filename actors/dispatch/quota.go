package dispatch

import "math"

// This file limits the jobs that a network starts. Each group has a token bucket, which fills with the placements in
// the whole fleet and not with time, so fast answers earn nothing. Every slot costs one token, and a group with a token
// and a free credit has a turn: it may take the first slot of a job.
//
// The tokens are not stored. Each bucket has a virtual clock, in slots per unit of power, and each group has the time
// at which it will have a token.

const (
	// quotaSlack is the number of tokens that one placement distributes. The excess lets the fleet continue at full speed
	// while a fifth of its weight takes no work.
	quotaSlack = 1.25
	// minSavings is the least number of tokens per core that a group can save or owe. Savings even out tasks of
	// different lengths.
	minSavings = 6
	// firstTokenUs is the longest time for which a new network waits for its first token.
	firstTokenUs = 1_000_000
)

// turnState says in which of its bucket's lists a group is.
type turnState uint8

const (
	turnBusy    turnState = iota // in neither, because it has no free credit
	turnAwaited                  // in bucket.throttled
	turnReady                    // in bucket.turns
)

func (c *workerGroup) setIndex(i int)             { c.turnAt = i }
func (c *workerGroup) before(o *workerGroup) bool { return c.due < o.due }

// slotsUntilTurn returns the tokens that the group lacks for a turn. It is negative if the group has savings.
func (c *workerGroup) slotsUntilTurn() float64 {
	return (c.due - c.bucket.clock) * float64(c.tally.power)
}

// setWeights changes the weights of a group. A new group has no tokens, so that reconnecting earns none.
func (c *workerGroup) setWeights(networks, cores, power int64) {
	p := c.bucket
	switch {
	case c.tally.power == 0:
		c.due = p.clock + (1+c.network.debt)/float64(power)
	case c.tally.power != power:
		c.due = p.clock + c.slotsUntilTurn()/float64(power)
	}
	p.lottery.add(c.allAt, cores-c.tally.cores)
	p.tally.add(c.tally, -1)
	c.tally = tally{networks: networks, cores: cores, power: power}
	p.tally.add(c.tally, 1)
	c.refresh()
}

// refresh updates the bucket's tally and lists after a change to the group.
func (c *workerGroup) refresh() {
	p := c.bucket
	p.tally.add(c.tally, -1)
	c.tally.free = 0
	c.tally.full = 0
	switch {
	case len(c.idle) == 0:
		c.setTurn(turnBusy)
		if c.isFull() {
			c.tally.full = c.tally.networks
		}
	case c.due > p.clock:
		c.setTurn(turnAwaited)
		p.throttled.fix(c.turnAt)
		c.tally.free = c.tally.networks
	default:
		c.setTurn(turnReady)
		c.tally.free = c.tally.networks
	}
	p.tally.add(c.tally, 1)
}

// setTurn moves the group to the list of its bucket that state names.
func (c *workerGroup) setTurn(state turnState) {
	p := c.bucket
	switch c.turn {
	case state:
		return
	case turnAwaited:
		p.throttled.remove(c.turnAt)
	case turnReady:
		p.turns = swapRemove(p.turns, c.turnAt, func(c *workerGroup) *int { return &c.turnAt })
	}
	c.turn = state
	switch state {
	case turnAwaited:
		p.throttled.push(c)
	case turnReady:
		c.turnAt = len(p.turns)
		p.turns = append(p.turns, c)
	}
}

// charge takes one token from a group. Workers with tiny tasks hold many and return them in batches, so the limit on
// savings grows with the fleet's usual credits.
func (f *fleet) charge(c *workerGroup) {
	p := c.bucket
	c.network.served = true
	limit := float64(max(minSavings, 2*f.medianCredits)) / unit
	mostSaved := max(p.clock-limit, p.savingSince)
	mostOwed := p.clock + limit
	token := 1 / float64(c.tally.power)
	c.due = min(max(c.due, mostSaved), mostOwed) + token
	c.refresh()
}

// grantTurn adds a token unless the group has one. It is for borrowed workers: their loan has already cost a
// turn at the lending member, so they need not wait for a second one here.
func (c *workerGroup) grantTurn() {
	token := 1 / float64(c.tally.power)
	c.due = min(c.due, max(c.due-token, c.bucket.clock))
	c.refresh()
}

// resume gives a group the token, but no savings, that its network has earned while it offered no credits. A worker
// with several operators offers a core only briefly, which is too short to earn one. An absent network is not drawn
// for later slots, and could spend all tokens on first ones, so it earns them at half the rate.
func (c *workerGroup) resume(former *workerGroup) {
	if former.bucket == c.bucket && !c.bucket.cap.borrowed {
		due := former.due + (c.bucket.clock-former.pausedAt)/2
		c.due = min(c.due, max(due, c.bucket.clock))
		c.refresh()
	}
}

// A newcomer is a network that has connected for the first time.
type newcomer struct {
	id    identity
	dueUs int64
}

// grantFirstTokens gives a token to each newcomer that is still without a slot. Earning one takes most of a task's
// length, which may be longer than a volunteer waits. Reconnecting and new keys in the same network earn no second one.
func (f *fleet) grantFirstTokens(nowUs int64) {
	for len(f.newcomers) > 0 && f.newcomers[0].dueUs <= nowUs {
		if n := f.networks[f.newcomers[0].id]; n != nil && !n.served {
			c := n.groups[0]
			c.due = min(c.due, c.bucket.clock)
			c.refresh()
		}
		f.newcomers = f.newcomers[1:]
	}
}

// earn distributes the tokens for one placement among the groups that can serve the queue.
func (q *queue) earn(s census) { q.advance(quotaSlack / float64(s.power)) }

// advance moves the virtual clocks of the queue's buckets forward.
func (q *queue) advance(by float64) {
	for _, p := range q.buckets {
		p.setClock(p.clock + by*float64(q.factor(p)))
	}
}

// setClock moves the virtual clock forward, and gives a turn to the idle groups that now have a token.
func (p *bucket) setClock(clock float64) {
	p.clock = max(p.clock, clock)
	for len(p.throttled) > 0 && p.throttled[0].due <= p.clock {
		p.throttled[0].setTurn(turnReady)
	}
}

// skipToNextTurn advances the clocks until another group has a turn. It reports false if no group waits for one.
func (q *queue) skipToNextTurn() bool {
	var next *workerGroup
	least := math.Inf(1)
	for _, p := range q.buckets {
		if len(p.throttled) == 0 {
			continue
		}
		if wait := (p.throttled[0].due - p.clock) / float64(q.factor(p)); wait < least {
			next = p.throttled[0]
			least = wait
		}
	}
	if next == nil {
		return false
	}
	q.advance(least)
	next.bucket.setClock(next.due) // Rounding may have left the clock just short.
	return true
}

// discardSavings leaves each group at most one token. It is called when work arrives at an idle fleet, because savings
// from earlier work would buy a large part of a short run.
func (q *queue) discardSavings() {
	for _, p := range q.buckets {
		p.savingSince = p.clock
	}
}

// placeFirst gives the first slot of a job to a group that has a turn. It reports false if none of them is eligible.
func (m *Matcher) placeFirst(j *job, q *queue, b *exclusions, s census, head uint64) (Placement, bool) {
	list, n := m.shortlister.shortlist(j, q, b, withTurn)
	if n == 0 && !hasIdleWorker(q.buckets, b, b.appliesSoft(q)) {
		return Placement{}, false
	}
	for n == 0 && s.manyFree() && q.skipToNextTurn() {
		list, n = m.shortlister.shortlist(j, q, b, withTurn)
	}
	if n == 0 {
		q.deferred = true
		return Placement{}, false
	}
	p, w := m.place(j, list[:n], head)
	w.peers.network.debt = 0
	m.fleet.charge(w.peers)
	q.earn(s)
	return p, true
}
