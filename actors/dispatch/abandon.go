package dispatch

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Slot identifies a slot of a job.
type Slot struct {
	Job    string
	Number uint32
}

// A dependence is a period in which no two workers can check each other's results for the jobs of one pool.
type dependence struct {
	strandedSinceUs int64 // when its first job was stranded; math.MaxInt64 until then
}

// Abandoned returns the slots that should be abandoned, longest waiting first. A waiting slot
// qualifies if its job has at least one returned replica and has been stranded for the length of
// timeout. A job is stranded if no connected, non-draining worker would be eligible for it, even if
// all workers had free credits.
//
// Call Abandoned every few seconds. A job's timeout starts at the first call that finds no eligible
// worker, and starts again after a call that finds one. No slot times out while no worker at all is
// connected, apart from quarantined ones, because that is a temporary outage and not a shortage of
// eligible workers. The same holds for the slots of a pool that no worker serves, here or at another
// member of the cluster. As for Match, nowUs must come from a monotonic clock; if it went
// backwards, timeouts would not advance until it had caught up.
//
// While no two workers can check each other, the timeout is served only once: jobs that are stranded
// later count from the time at which the first one was.
//
// Abandoned neither places nor removes slots; use [Matcher.Abandon] to remove them. It is cheap,
// because jobs that exclude the same workers are examined together and the search stops at the
// first eligible worker.
func (m *Matcher) Abandoned(nowUs int64, timeout time.Duration) []Slot {
	m.nowUs = max(m.nowUs, nowUs)
	m.sweep++
	m.abandonAfterUs = timeout.Microseconds()
	m.updateDependences()
	if m.onlyQuarantined() {
		return nil
	}
	var due []*job
	paused := m.pausedWorkers()
	served := map[string]bool{}
	for n, q := range m.queues {
		if _, known := served[n.pool]; !known && len(q.flows) > 0 {
			served[n.pool] = m.servedElsewhere[n.pool] || m.Serves(n.pool)
		}
		if !served[n.pool] || n.traits != 0 { // A job gives up a preference that no worker meets.
			continue
		}
		for _, f := range q.flows {
			due = m.appendStranded(due, q, f, paused)
		}
	}
	slices.SortFunc(due, func(a, b *job) int {
		return cmp.Or(cmp.Compare(a.hist.strandedSinceUs, b.hist.strandedSinceUs), cmp.Compare(a.seq, b.seq))
	})
	var slots []Slot
	for _, j := range due {
		for i := range j.slots {
			if j.slots[i].state == slotWaiting {
				slots = append(slots, Slot{j.id, j.slots[i].number})
			}
		}
	}
	return slots
}

// updateDependences begins and ends the dependences of the pools that have queues.
func (m *Matcher) updateDependences() {
	pools := map[string]bool{"": true}
	for n, q := range m.queues {
		pools[n.pool] = pools[n.pool] || q.jobs > 0 || m.dependences[n.pool] != nil
	}
	before := m.dependences
	m.dependences = map[string]*dependence{}
	for pool, relevant := range pools {
		if relevant && !m.commonIdentity(pool).independent() {
			m.dependences[pool] = cmp.Or(before[pool], &dependence{strandedSinceUs: math.MaxInt64})
		}
	}
}

// onlyQuarantined reports whether every connected worker, if there is any, is in quarantine.
func (m *Matcher) onlyQuarantined() bool {
	if m.counts.connected > m.counts.draining {
		return false
	}
	for _, w := range m.workers {
		if w.connected && !w.quarantined {
			return false
		}
	}
	return true
}

// Serves reports whether a connected worker that is not in quarantine may take the jobs of the named
// pool. The empty name stands for unrestricted jobs.
func (m *Matcher) Serves(pool string) bool {
	for _, w := range m.workers {
		if w.connected && !w.quarantined && w.cap.serves(pool) {
			return true
		}
	}
	return false
}

// SetServedElsewhere records whether [Matcher.Serves] is true at another member of the cluster.
func (m *Matcher) SetServedElsewhere(pool string, served bool) {
	if !served {
		delete(m.servedElsewhere, pool)
		return
	}
	if m.servedElsewhere == nil {
		m.servedElsewhere = map[string]bool{}
	}
	m.servedElsewhere[pool] = true
}

// appendStranded appends to due the jobs of f that already have a result and have had no eligible
// worker for the whole timeout. It starts the timeout for jobs that are newly without one.
func (m *Matcher) appendStranded(due []*job, q *queue, f *flow, paused []*worker) []*job {
	if !slices.ContainsFunc(f.jobs, func(j *job) bool { return j.returned }) || m.hasEligibleWorker(q, &f.excluded, paused) {
		return due
	}
	for _, j := range f.jobs {
		if !j.returned {
			continue
		}
		p := j.mutableHistory()
		if p.strandedSweep == 0 || p.strandedSweep != m.sweep-1 {
			p.strandedSinceUs = m.nowUs
		}
		if d := m.dependences[q.need.pool]; d != nil {
			d.strandedSinceUs = min(d.strandedSinceUs, p.strandedSinceUs)
			p.strandedSinceUs = d.strandedSinceUs
		}
		p.strandedSweep = m.sweep
		if m.nowUs-p.strandedSinceUs >= m.abandonAfterUs {
			due = append(due, j)
		}
	}
	return due
}

// hasEligibleWorker reports whether any connected worker, even one that is busy or has zero credits
// (paused), could eventually take a slot from the queue under the given exclusions.
func (m *Matcher) hasEligibleWorker(q *queue, b *exclusions, paused []*worker) bool {
	return hasUnbarredWorker(q.buckets, b, false) || slices.ContainsFunc(paused, func(w *worker) bool {
		return w.cap.meets(q.need) && !b.excludes(w, false)
	})
}

// pausedWorkers returns the connected, non-draining workers that have no credits or are held back
// as stragglers. They are not in any bucket.
func (m *Matcher) pausedWorkers() []*worker {
	var paused []*worker
	for _, w := range m.workers {
		if w.connected && !w.draining && (w.credits == 0 || w.progress.heldBack()) {
			paused = append(paused, w)
		}
	}
	return paused
}

// Abandon removes a waiting slot from the queue. The matcher still tracks its job.
func (m *Matcher) Abandon(s Slot) {
	j := m.jobs[s.Job]
	if j == nil {
		return
	}
	i, ok := slices.BinarySearchFunc(j.slots, s.Number, func(sl slot, n uint32) int { return cmp.Compare(sl.number, n) })
	if !ok || j.slots[i].state != slotWaiting {
		return
	}
	m.dequeue(j)
	j.slots[i].state = slotIdle
	j.waiting--
	m.counts.waiting--
	m.enqueue(j)
}

// Anyone reports whether some available worker, busy or not, is eligible for a job with this spec
// and these barred workers.
func (m *Matcher) Anyone(spec *eventv1.JobSpec, barred []actors.Holder) bool {
	j := &job{terms: m.termsOf(spec, nil), input: spec.GetInput().GetSize()}
	for _, h := range barred {
		j.mutableHistory().used = append(j.mutableHistory().used, identity{string(h.Worker), h.Group})
	}
	n, b := requirementOf(j), j.exclusions()
	for _, p := range m.buckets {
		if p.cap.meets(n) && hasUnbarredWorker([]*bucket{p}, &b, false) {
			return true
		}
	}
	return false
}

// explainAbandonment describes when a job's waiting slots will be abandoned. It returns "" unless
// the last call of Abandoned found no eligible worker for the job.
func (m *Matcher) explainAbandonment(j *job) string {
	p := j.history()
	if p.strandedSweep == 0 || p.strandedSweep != m.sweep {
		return ""
	}
	outcome := "the referee will take over"
	if j.terms.neverRefereed {
		outcome = "the job will be abandoned"
	}
	left := max(p.strandedSinceUs+m.abandonAfterUs-m.nowUs, 0)
	return fmt.Sprintf("no connected worker is eligible: %s in %d s", outcome, (left+999_999)/1_000_000)
}
