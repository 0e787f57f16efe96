package dispatch

import (
	"cmp"
	"slices"
)

// This file lets jobs wait for workers with certain traits. Traits are a part of a worker's capacity and of a job's
// requirement, so quotas and the lottery apply among the preferred workers as they do in any other class.

// traits is a set. Each bit in lengthTraits stands for being suited to one class of task lengths.
type traits uint64

const (
	// traitEstablished marks a worker that has been connected for relatively long and returns results.
	traitEstablished traits = 1
	// traitLeftOver marks a worker that the longest waiting tasks pass over. The later slots of short jobs are drawn among
	// those. Otherwise they would wait behind long tasks until their pipelines had no other open job.
	traitLeftOver traits = 2
	// traitWithinShare marks a worker that has not had too many long tasks; see preferences.book.
	traitWithinShare traits = 4
	lengthTraits            = ^(traitEstablished | traitLeftOver | traitWithinShare)

	bandsPerLength = 2
	// shortClasses is the number of classes by which a short task is below a long one: a factor of four.
	shortClasses = 4
	// maxSuspectLosses is the number of workers that may lose a job without an excuse before it waits for an
	// established one.
	maxSuspectLosses = 4
	// maxNarrowing is the largest factor by which a task's length reduces the networks and the cores that are eligible.
	maxNarrowing = 4
	// idleFraction is the inverse of the part of a long task for which an unsuited worker waits for other work.
	idleFraction = 32
)

// lengthTrait returns the trait for a task length, and the typical length of its class. The shortest tasks have none.
func lengthTrait(ms uint64) (trait traits, lengthUs float64) {
	class := bandOf(1000*float64(ms)) / bandsPerLength
	return 1 << class & lengthTraits, bandStartUs[class*bandsPerLength+bandsPerLength/2]
}

// Excuse records that a worker has lost its slot of a job by an ordinary departure, which has not brought the
// slot close to failing. A job that several workers have lost without an excuse waits for an established
// worker. If ordinary departures counted, heavy churn would leave all jobs to those few workers.
//
// Call it after Release, which removes the worker's earlier excuse.
func (m *Matcher) Excuse(id string, worker []byte) {
	if j := m.jobs[id]; j != nil && !j.decided {
		h := j.mutableHistory()
		h.excused = appendRecent(h.excused, string(worker))
	}
}

// noteLoss records that a worker has released a slot without a result. The job waits for a suited worker again,
// and an excuse for an earlier loss by this worker does not cover the new one.
func (j *job) noteLoss(worker string) {
	j.anyWorker = false
	if j.hist != nil {
		j.hist.excused = slices.DeleteFunc(j.hist.excused, func(key string) bool { return key == worker })
	}
}

// endangered reports whether so many workers have lost the job that they may be attacking it. This holds before a
// slot's last attempt at the latest.
func (j *job) endangered() bool {
	h := j.history()
	var losses uint32
	for _, key := range h.excluded {
		if !slices.Contains(h.excused, key) {
			losses++
		}
	}
	attempts := cmp.Or(j.terms.maxAttempts, maxSuspectLosses+1)
	nextIsLast := losses > 0 && losses+1 >= attempts
	return losses >= maxSuspectLosses || nextIsLast
}

// preferring returns the job's requirement with the given traits.
func (j *job) preferring(t traits) requirement {
	n := requirementOf(j)
	n.traits = t
	return n
}

// preferences decides for which traits a job waits. It moves no job; the backlog does that.
type preferences struct {
	clock *clock
	stays *stays      // says which traits are in use
	watch *watch      // knows the lengths of tasks
	index *classIndex // knows how many workers have a trait
	fleet *fleet
}

// traitsFor returns the traits for which a job should wait. Some worker that has them, busy or not, is eligible for it.
func (pr *preferences) traitsFor(j *job, b *exclusions) traits {
	if pr.stays.inUse == 0 {
		return 0
	}
	own, _ := lengthTrait(pr.watch.lengthMs(j.terms))
	length := own & pr.stays.inUse
	if length != 0 && !pr.leavesEnough(j, length) {
		length = 0
	}
	served := func(t traits) bool { return hasUnbarredWorker(pr.index.queue(j.preferring(t)).buckets, b, true) }
	widelyServed := func(t traits) bool { return pr.leavesEnough(j, t) && served(t) }
	switch {
	case pr.stays.inUse&traitEstablished != 0 && j.endangered() && served(length|traitEstablished):
		pr.stays.establishUntilUs = pr.clock.nowUs + keepEstablishedUs
		return length | traitEstablished
	case j.started() && pr.isShort(j) && widelyServed(length|traitLeftOver):
		return length | traitLeftOver
	case length != 0 && !j.anyWorker && served(length):
		return length
	case pr.stays.inUse&own != 0 && widelyServed(traitWithinShare):
		return traitWithinShare
	}
	return 0
}

// isShort reports whether a job is known to be much shorter than others that wait for suited workers.
func (pr *preferences) isShort(j *job) bool {
	c := pr.watch.findCohort(j.terms)
	if c == nil || !c.measured || pr.stays.longest == 0 {
		return false
	}
	length, _ := lengthTrait(c.lengthMs)
	return length<<shortClasses <= pr.stays.longest
}

// longestAwaited returns the trait of the longest tasks that wait for suited workers, or 0.
func (pr *preferences) longestAwaited() (longest traits) {
	for _, q := range pr.index.order {
		if len(q.reserved) > 0 || q.hasReadyFlow() {
			longest = max(longest, q.need.traits&lengthTraits&pr.stays.inUse)
		}
	}
	return longest
}

// book records that a worker has received a task whose length matters. A worker that receives clearly more than its
// weight can compute gets no such task for a while. Quotas alone would not limit liars, who are always free and may be
// a third of the suited networks.
func (pr *preferences) book(j *job, w *worker) {
	c := w.peers
	power := float64(c.tally.power) / unit * float64(w.claimedCores) / float64(c.claimedCores)
	if j.terms.class.Kernel {
		power *= float64(int(1) << w.cap.gpu)
	}
	lengthUs := 1000 * int64(pr.watch.lengthMs(j.terms))
	s := &w.stay
	if s.bookedUs <= pr.clock.nowUs {
		s.bookedUs = pr.clock.nowUs
		s.aheadUs = 0
	}
	s.bookedUs += int64(float64(lengthUs) / quotaSlack / power)
	s.aheadUs = max(s.aheadUs, lengthUs*int64(pr.fleet.medianCredits+2))
}

// leavesEnough reports whether enough of a job's eligible workers have a trait. Traits are relative to the whole fleet,
// so they may be rare in one tier or pool.
func (pr *preferences) leavesEnough(j *job, t traits) bool {
	all := pr.index.census(pr.index.queue(requirementOf(j)))
	preferred := pr.index.census(pr.index.queue(j.preferring(t)))
	return maxNarrowing*preferred.networks >= all.networks && maxNarrowing*preferred.cores >= all.cores
}

// needEstablished records that a job needs an established worker. Workers are classified only while some job
// does, so this may have to bring the next review forward to the next call of Match.
func (s *stays) needEstablished(nowUs int64) {
	s.establishUntilUs = nowUs + keepEstablishedUs
	if s.inUse&traitEstablished == 0 {
		s.nextUs = 0
	}
}

// unusedCredits counts the credits of the workers that a job passes over although they have nothing else to do.
func (pr *preferences) unusedCredits(j *job) (credits int) {
	idleSinceUs := pr.clock.nowUs - 1000*int64(pr.watch.lengthMs(j.terms))/idleFraction
	passedOver := slices.DeleteFunc(slices.Clone(pr.index.queue(requirementOf(j)).buckets), func(p *bucket) bool {
		return p.cap.lacks&j.traits == 0 || pr.shorterJobWaits(p.cap, j.traits)
	})
	for w := range membersOf(passedOver) {
		hasWaited := w.progress.hasFreeCore() && w.stay.taskUs <= idleSinceUs
		withinShare := w.cap.lacks&traitWithinShare == 0
		if hasWaited && withinShare {
			credits += min(int(w.freeCredits()), pr.fleet.plausibleCores(w)+1)
		}
	}
	return credits
}

// shorterJobWaits reports whether workers of a capacity could take a waiting job that prefers none, or has a lower
// length.
func (pr *preferences) shorterJobWaits(c capacity, length traits) bool {
	c.lacks &^= lengthTraits
	return slices.ContainsFunc(pr.index.order, func(q *queue) bool {
		t := q.need.traits
		if t >= length || !c.meets(q.need) {
			return false
		}
		reservesLeftOver := t&traitLeftOver != 0 && len(q.reserved) > 0
		return q.hasReadyFlow() || reservesLeftOver
	})
}
