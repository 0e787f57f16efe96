package dispatch

import "slices"

// The backlog keeps the jobs with waiting slots in their queues, and selects the one to serve next. Between
// calls to the matcher, each such job is either in one flow or has one reservation.
//
// A job's flow follows from its slots, its history and its terms. A caller that changes which workers may take
// a job MUST therefore dequeue it before the change, and enqueue it afterwards.
type backlog struct {
	clock       *clock
	index       *classIndex
	shares      *shares
	preferences *preferences

	waiting int // the sum of job.waiting over all jobs, plus the continuations
}

// addWaiting changes the number of a job's waiting slots by n, which may be negative.
func (bl *backlog) addWaiting(j *job, n int32) {
	j.waiting += n
	bl.waiting += int(n)
}

// noteDemand MUST be called before a job of the tenant gets further waiting slots. The shares depend on whether
// any slot, and any job of this tenant, was waiting until now, which cannot be seen afterwards.
func (bl *backlog) noteDemand(name string) {
	if bl.waiting == 0 {
		bl.shares.calmUs = bl.clock.nowUs
	}
	if a := bl.shares.account(name, bl.clock.nowUs); a.jobs == 0 {
		a.activate(bl.clock.nowUs)
	}
}

// enqueue queues a job, if it has a waiting slot, with the other jobs that have the same
// requirement, tenant, priority and exclusions.
func (bl *backlog) enqueue(j *job) {
	if j.waiting == 0 {
		bl.unreserve(j)
		return
	}
	if j.reservation != nil {
		return
	}
	b := j.exclusions()
	j.traits = bl.preferences.traitsFor(j, &b)
	q := bl.index.queue(j.preferring(j.traits))
	if q.jobs == 0 && !q.need.started {
		if s := bl.index.census(q); s.limited && s.mostFree() {
			q.discardSavings()
		}
	}
	key := flowKey{tenant: j.terms.tenant, exclusions: b.key(), priority: j.priority(), continues: j.terms.continues}
	f := q.flows[key]
	if f == nil {
		f = &flow{key: key, queue: q, lane: q.lane(bl.shares.account(key.tenant, bl.clock.nowUs)), excluded: b}
		q.flows[key] = f
		f.lane.flows++
	}
	q.jobs++
	f.lane.account.jobs++
	j.flow = f
	f.jobs.push(j)
	switch {
	case len(f.jobs) == 1:
		f.lane.ready.push(f)
	case !f.parked && j.at == 0:
		f.lane.ready.fix(f.at)
	}
}

// dequeue removes a job from the waiting jobs, if it is queued. It does not change the job's slots.
func (bl *backlog) dequeue(j *job) {
	f := j.flow
	if f == nil {
		return
	}
	q := f.queue
	first := j.at == 0
	f.jobs.remove(int(j.at))
	j.flow = nil
	q.jobs--
	f.lane.account.jobs--
	switch {
	case len(f.jobs) == 0:
		delete(q.flows, f.key)
		if f.parked {
			q.unpark(f)
		} else {
			f.lane.ready.remove(f.at)
		}
		f.lane.flows--
		if f.lane.flows == 0 {
			q.removeLane(f.lane)
		}
	case first && !f.parked:
		f.lane.ready.fix(f.at)
	}
}

// leaveFlow dequeues a job whose slot is being placed or reserved. The job will exclude the slot's worker, so
// it no longer belongs to its flow. The flow has been served, so it is no longer losing.
func (bl *backlog) leaveFlow(j *job) {
	if j.flow != nil {
		j.flow.losing = false
		bl.dequeue(j)
	}
}

// reserve makes the job's next slot wait for a busy group that the lottery has drawn.
func (bl *backlog) reserve(j *job, c *workerGroup) {
	bl.leaveFlow(j)
	q := bl.index.queue(j.preferring(j.traits))
	r := new(bl.newReservation(j))
	r.group = c
	r.queue = q
	r.patient = j.terms.segment && (j.returned || !j.terms.continues)
	q.reserved.push(queuedReservation{r})
	r.account.jobs++
	q.jobs++
	j.reservation = r
	c.reserved.push(r)
	c.refresh()
}

func (bl *backlog) newReservation(j *job) reservation {
	a := bl.shares.account(j.terms.tenant, bl.clock.nowUs)
	return reservation{job: j, account: a, dueUs: bl.clock.nowUs + max(minReservationUs, 2*a.meanUs)}
}

// unreserve ends the job's reservation, if it has one. It does not queue the job.
func (bl *backlog) unreserve(j *job) {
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

// next returns the flow (one tenant's waiting jobs with the same requirements and exclusions) to
// serve next, or nil if no waiting slot can be placed. inflight is the number of slots that workers hold.
// The continuations in ready compete with the queued flows.
func (bl *backlog) next(inflight int, ready []*continuation) *flow {
	s := bl.shares
	s.beginContest()
	for _, c := range ready {
		if !c.isSuspended() {
			s.offer(&c.flow)
		}
	}
	for _, q := range bl.index.order {
		if q.idle == 0 || len(q.lanes) == 0 || !bl.index.census(q).permits(q) {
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
	return s.winner(inflight, bl.clock.nowUs)
}

// requeueIfOutdated moves the oldest job of a flow to another queue if its preference has changed, and reports whether
// it did.
func (bl *backlog) requeueIfOutdated(f *flow) bool {
	j := f.jobs[0]
	if bl.preferences.traitsFor(j, &f.excluded) == j.traits {
		return false
	}
	bl.dequeue(j)
	bl.enqueue(j)
	return true
}

// reviewPreferences ends the waits for workers that are no longer there, and finds work for those that are passed over.
func (bl *backlog) reviewPreferences() {
	for _, q := range slices.Clone(bl.index.order) {
		bl.redrawShortJobs(q)
		if q.need.traits == 0 {
			continue
		}
		flows := slices.Clone(q.parked)
		for _, l := range q.lanes {
			flows = append(flows, l.ready...)
		}
		for _, f := range flows {
			for moved := true; moved && len(f.jobs) > 0; {
				moved = bl.requeueIfOutdated(f)
			}
		}
		onlyForLength := q.need.traits&^lengthTraits == 0
		if onlyForLength {
			bl.openToAll(q, slices.DeleteFunc(flows, func(f *flow) bool { return len(f.jobs) == 0 || f.isSuspended() }))
		}
	}
}

// redrawShortJobs ends the reservations that short jobs have made at workers for which long ones now wait.
func (bl *backlog) redrawShortJobs(q *queue) {
	for _, r := range slices.Clone(q.reserved) {
		if r.group.bucket.cap.lacks&traitLeftOver == 0 || !bl.preferences.isShort(r.job) {
			continue
		}
		if b := r.job.exclusions(); bl.preferences.traitsFor(r.job, &b)&traitLeftOver != 0 {
			bl.unreserve(r.job)
			bl.enqueue(r.job)
		}
	}
}

// openToAll ends the preference of as many of a queue's jobs as the other workers need. It takes recent jobs, from each
// of the flows in turn and then from the reservations, so that the oldest get suited workers.
func (bl *backlog) openToAll(q *queue, flows []*flow) {
	next := func() *job {
		switch {
		case len(flows) > 0:
			f := flows[0]
			flows = flows[1:]
			if len(f.jobs) > 1 {
				flows = append(flows, f)
			}
			return f.jobs[len(f.jobs)-1]
		case len(q.reserved) > 0:
			return q.reserved[len(q.reserved)-1].job
		}
		return nil
	}
	j := next()
	if j == nil {
		return
	}
	for credits := bl.preferences.unusedCredits(j); credits > 0 && j != nil; j = next() {
		credits -= int(j.waiting)
		bl.dequeue(j)
		bl.unreserve(j)
		j.anyWorker = true
		bl.enqueue(j)
	}
}
