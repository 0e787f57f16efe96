package dispatch

import "github.com/shardy-network/orchestrator/actors/verification/quorum"

// The roster holds the workers and accounts for their credits. It keeps each available worker in the bucket of
// its capacity, and all others out of the buckets.
type roster struct {
	clock      *clock
	index      *classIndex
	fleet      *fleet
	stays      *stays
	backlog    *backlog // takes back the jobs that were reserved for a group which has gone
	maxCredits uint32   // see Config

	continuations *continuations

	workers map[string]*worker // by key; includes disconnected workers that hold a slot from before a restart
	freed   []*workerGroup     // groups that may have both a reservation and a free credit

	connected int // the number of connected workers
	draining  int // the number of those that are draining
	inflight  int // the sum of worker.inflight over workers
}

// worker returns the worker with a key. If there is none, it adds a disconnected one with the given progress.
func (ro *roster) worker(key string, p *progress) *worker {
	w := ro.workers[key]
	if w == nil {
		w = &worker{key: key, progress: p}
		ro.workers[key] = w
	}
	return w
}

// connectedWorker returns the worker with a key, or nil if it is not connected.
func (ro *roster) connectedWorker(key []byte) *worker {
	w := ro.workers[string(key)]
	if w == nil || !w.connected {
		return nil
	}
	return w
}

// isLocal reports whether a worker is connected to this process.
func (ro *roster) isLocal(key string) bool {
	w := ro.workers[key]
	return w != nil && w.connected && !w.cap.borrowed
}

// connect marks a worker as connected, and gives it the properties that the gateway has reported.
func (ro *roster) connect(w *worker, r Worker) {
	class := capacityOf(r)
	class.lacks = w.cap.lacks
	cores := int(min(r.Cores, ro.maxCredits))
	claimed := r.claimedCores()
	if class != w.cap || r.Group != w.group || claimed != w.claimedCores {
		ro.removeFromBucket(w)
	}
	if w.connected {
		ro.connected--
		if w.draining {
			ro.draining--
		}
	}
	w.connected = true
	if w.group != r.Group {
		delete(ro.fleet.pausedGroups, w.networkID())
	}
	w.group = r.Group
	w.draining = r.Draining
	w.quarantined = r.Quarantined
	w.hasOwner = r.HasOwner
	w.claimedMemory = max(class.memory, memoryClassFloor(r.ClaimedMemoryBytes))
	w.cap = class
	w.cores = cores
	w.claimedCores = claimed
	w.fuelPerMs = r.FuelPerMs
	w.mflops = r.MFlops
	w.cpuShare = r.CPUShare
	w.throughput = r.Throughput
	ro.setCredits(w, r.Credits)
	if w.peers != nil {
		ro.fleet.include(w)
	}
	if p := w.progress; p != nil {
		p.cores = ro.fleet.plausibleCores(w)
		p.fuelPerMs = w.fuelPerMs
		p.fillCores(ro.clock.nowUs)
	}
	ro.connected++
	if w.draining {
		ro.draining++
	}
	ro.updateAvailability(w)
	if r.Borrowed && w.peers != nil {
		w.peers.grantTurn()
	}
}

// disconnect removes a connected worker. Its leases still refer to it, but no longer count as in flight.
func (ro *roster) disconnect(w *worker) {
	ro.removeFromBucket(w)
	ro.stays.end(w, ro.clock.nowUs)
	delete(ro.fleet.pausedGroups, w.networkID())
	delete(ro.workers, w.key)
	ro.connected--
	if w.draining {
		ro.draining--
	}
	ro.inflight -= int(w.inflight)
	w.connected = false
	w.gone = true
	ro.continuations.noteChange(w.key)
	if !w.cap.borrowed {
		ro.continuations.departed.Add(w.key, struct{}{})
	}
}

// drain sets whether a connected worker is draining.
func (ro *roster) drain(w *worker, on bool) {
	if w.draining == on {
		return
	}
	w.draining = on
	if on {
		ro.draining++
	} else {
		ro.draining--
	}
	ro.updateAvailability(w)
}

// changeCredits applies a connected worker's new credits. If an available worker is left without any, its
// network still counts for a while; see pauseGraceUs.
func (ro *roster) changeCredits(w *worker, n uint32) {
	c := w.peers
	former := ro.fleet.pausedGroups[w.networkID()]
	ro.setCredits(w, n)
	ro.updateAvailability(w)
	if c != nil && n == 0 {
		ro.fleet.beginPause(c, w.cap, ro.clock.nowUs)
	}
	if former != nil && w.peers != nil {
		w.peers.resume(former)
	}
}

// setCredits sets a worker's credits. The caller must then call updateAvailability.
func (ro *roster) setCredits(w *worker, n uint32) {
	n = min(n, ro.maxCredits)
	if c := w.peers; c != nil {
		c.credits += int64(n) - int64(w.credits)
		c.refresh()
	}
	ro.stays.noteCredits(w, n, ro.clock.nowUs)
	w.credits = n
	if n > 0 {
		w.withheld = ""
	}
	ro.fleet.changes++
}

// useCredit records that a worker has received a slot with the predicted run time runMs.
func (ro *roster) useCredit(w *worker, runMs uint64) {
	ro.inflight++
	w.inflight++
	w.stay.taskUs = ro.clock.nowUs
	w.queuedMs += runMs
	ro.updateAvailability(w)
}

// freeCredit undoes useCredit, unless disconnect has already discarded the worker's credits. A worker that has
// not connected since a restart is known only for its slots, so it is removed with the last of them.
func (ro *roster) freeCredit(w *worker, runMs uint64) {
	if w == nil || w.gone {
		return
	}
	ro.inflight--
	w.inflight--
	w.queuedMs -= runMs
	if !w.connected && w.inflight == 0 {
		delete(ro.workers, w.key)
		return
	}
	ro.updateAvailability(w)
}

// progressChanged updates the availability of p's worker, if it is connected.
func (ro *roster) progressChanged(p *progress) {
	if w := ro.workers[p.key]; w != nil {
		ro.updateAvailability(w)
	}
}

// updateTraits moves a worker to another bucket if its traits have changed. That can remove the worker's group,
// which a placement charges after it has assigned the slot. It therefore MUST NOT be called during a placement.
func (ro *roster) updateTraits(w *worker) {
	if w.peers != nil && w.cap.lacks != ro.stays.lacks(w, ro.clock.nowUs) {
		ro.removeFromBucket(w)
		ro.updateAvailability(w)
	}
}

// updateAvailability moves a worker into or out of its bucket and its group's idle list, according to
// its state.
func (ro *roster) updateAvailability(w *worker) {
	if !w.connected || w.draining || w.credits == 0 || w.progress.heldBack() {
		ro.removeFromBucket(w)
		return
	}
	if w.peers == nil {
		ro.addToBucket(w)
	}
	holdsTrialTask := w.inflight > 0 && w.progress.onTrial()
	idle := w.freeCredits() > 0 && !holdsTrialTask
	wasIdle := w.idleAt >= 0
	if idle == wasIdle {
		return
	}
	if idle {
		w.peers.markIdle(w)
		ro.continuations.noteChange(w.key)
		if c := w.peers; len(c.reserved) > 0 && !c.freed {
			c.freed = true
			ro.freed = append(ro.freed, c)
		}
		for _, q := range w.peers.bucket.queues {
			q.wake(func(f *flow) bool { return !f.excluded.excludes(w, false) })
		}
		return
	}
	w.peers.markBusy(w)
}

// networkID returns the identity of the worker's workerGroup.
func (w *worker) networkID() identity {
	id := identity{group: quorum.PrimaryPart(w.group)}
	if id.group == "" {
		id.key = w.key
	}
	return id
}

// addToBucket adds a worker to its group, creating the group and the bucket if necessary.
func (ro *roster) addToBucket(w *worker) {
	w.cap.lacks = ro.stays.lacks(w, ro.clock.nowUs)
	p := ro.index.bucket(w.cap)
	id := w.networkID()
	c := p.groups[id]
	if c == nil {
		c = &workerGroup{group: id.group, id: id, bucket: p, allAt: len(p.all), idleAt: -1}
		p.groups[id] = c
		p.all = append(p.all, c)
		p.lottery.grow()
		ro.fleet.join(c, ro.clock.nowUs)
	}
	w.peers = c
	w.memberAt = len(c.members)
	w.idleAt = -1
	c.members = append(c.members, w)
	c.claimedCores += w.claimedCores
	c.credits += int64(w.credits)
	c.continuations += len(ro.continuations.byWorker[w.key])
	ro.fleet.include(w)
}

// removeFromBucket removes a worker from its group, if it is in one, and deletes the group and the
// bucket if they become empty.
func (ro *roster) removeFromBucket(w *worker) {
	c := w.peers
	if c == nil {
		return
	}
	if w.idleAt >= 0 {
		c.markBusy(w)
	}
	c.members = swapRemove(c.members, w.memberAt, func(w *worker) *int { return &w.memberAt })
	w.peers = nil
	c.claimedCores -= w.claimedCores
	c.credits -= int64(w.credits)
	c.continuations -= len(ro.continuations.byWorker[w.key])
	ro.fleet.changes++
	p := c.bucket
	// A worker that lost a slot of a job becomes eligible for it again if no other worker is, so
	// the flows with such exclusions must be examined again.
	for _, q := range p.queues {
		q.wake(func(f *flow) bool { return len(f.excluded.soft) > 0 })
	}
	if len(c.members) > 0 {
		ro.fleet.weigh(c.network)
		return
	}
	ro.removeGroup(c)
}

// removeGroup deletes an empty group, and its bucket if that becomes empty. Its reserved slots are drawn again.
func (ro *roster) removeGroup(c *workerGroup) {
	for len(c.reserved) > 0 {
		j := c.reserved[0].job
		ro.backlog.unreserve(j)
		ro.backlog.enqueue(j)
	}
	ro.fleet.leave(c)
	p := c.bucket
	p.tally.add(c.tally, -1)
	delete(p.groups, c.id)
	// The last group moves into the place of the removed one, so its weight in the lottery moves too.
	end := len(p.all) - 1
	p.lottery.add(c.allAt, p.all[end].tally.cores-c.tally.cores)
	p.lottery = p.lottery[:end]
	p.all = swapRemove(p.all, c.allAt, func(c *workerGroup) *int { return &c.allAt })
	if len(p.all) == 0 {
		ro.index.removeBucket(p)
	}
}

// nextFreed returns a group that has both a reservation and a free credit, or nil if there is none.
func (ro *roster) nextFreed() *workerGroup {
	for len(ro.freed) > 0 {
		last := len(ro.freed) - 1
		c := ro.freed[last]
		if len(c.idle) > 0 && len(c.reserved) > 0 {
			return c
		}
		c.freed = false
		ro.freed[last] = nil
		ro.freed = ro.freed[:last]
	}
	return nil
}

// serves implements [Matcher.Serves].
func (ro *roster) serves(pool string) bool {
	for _, w := range ro.workers {
		if w.connected && !w.quarantined && w.cap.serves(pool) {
			return true
		}
	}
	return false
}

// onlyQuarantined reports whether every connected worker, if there is any, is in quarantine.
func (ro *roster) onlyQuarantined() bool {
	if ro.connected > ro.draining {
		return false
	}
	for _, w := range ro.workers {
		if w.connected && !w.quarantined {
			return false
		}
	}
	return true
}

// pausedWorkers returns the connected, non-draining workers that have no credits or are held back
// as stragglers. They are not in any bucket.
func (ro *roster) pausedWorkers() []*worker {
	var paused []*worker
	for _, w := range ro.workers {
		if w.connected && !w.draining && (w.credits == 0 || w.progress.heldBack()) {
			paused = append(paused, w)
		}
	}
	return paused
}
