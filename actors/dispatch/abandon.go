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

// abandonment measures how long jobs have been without an eligible worker. It changes neither queues nor workers.
type abandonment struct {
	clock  *clock
	index  *classIndex
	roster *roster

	sweep           uint64                 // the number of sweeps so far
	timeoutUs       int64                  // that of the latest sweep
	dependences     map[string]*dependence // by pool; the empty name stands for unrestricted jobs
	servedElsewhere map[string]bool        // by pool; see Matcher.SetServedElsewhere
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
	m.Advance(nowUs)
	return m.abandonment.due(timeout)
}

// due makes one sweep over the waiting jobs, and returns the slots of those whose timeout has passed.
func (ab *abandonment) due(timeout time.Duration) []Slot {
	ab.sweep++
	ab.timeoutUs = timeout.Microseconds()
	ab.updateDependences()
	if ab.roster.onlyQuarantined() && len(ab.servedElsewhere) == 0 {
		return nil
	}
	var due []*job
	paused := ab.roster.pausedWorkers()
	served := map[string]bool{}
	for n, q := range ab.index.queues {
		if _, known := served[n.pool]; !known && len(q.flows) > 0 {
			served[n.pool] = ab.servedElsewhere[n.pool] || ab.roster.serves(n.pool)
		}
		// A job gives up a preference that no worker meets, so one that still has a preference is not stranded.
		if !served[n.pool] || n.traits != 0 {
			continue
		}
		for _, f := range q.flows {
			due = ab.appendStranded(due, q, f, paused)
		}
	}
	slices.SortFunc(due, func(a, b *job) int {
		return cmp.Or(cmp.Compare(a.hist.strandedSinceUs, b.hist.strandedSinceUs), cmp.Compare(a.seq, b.seq))
	})
	var slots []Slot
	for _, j := range due {
		for i := range j.slots {
			if j.slots[i].state == slotWaiting {
				slots = append(slots, Slot{Job: j.id, Number: j.slots[i].number})
			}
		}
	}
	return slots
}

// updateDependences begins and ends the dependences of the pools that have queues.
func (ab *abandonment) updateDependences() {
	pools := map[string]bool{"": true}
	for n, q := range ab.index.queues {
		pools[n.pool] = pools[n.pool] || q.jobs > 0 || ab.dependences[n.pool] != nil
	}
	before := ab.dependences
	ab.dependences = map[string]*dependence{}
	for pool, relevant := range pools {
		if relevant && !ab.roster.commonIdentity(pool).independent() {
			ab.dependences[pool] = cmp.Or(before[pool], &dependence{strandedSinceUs: math.MaxInt64})
		}
	}
}

// Serves reports whether a connected worker that is not in quarantine may take the jobs of the named
// pool. The empty name stands for unrestricted jobs.
func (m *Matcher) Serves(pool string) bool { return m.roster.serves(pool) }

// SetServedElsewhere records whether [Matcher.Serves] is true at another member of the cluster.
func (m *Matcher) SetServedElsewhere(pool string, served bool) {
	m.abandonment.setServedElsewhere(pool, served)
}

func (ab *abandonment) setServedElsewhere(pool string, served bool) {
	if !served {
		delete(ab.servedElsewhere, pool)
		return
	}
	if ab.servedElsewhere == nil {
		ab.servedElsewhere = map[string]bool{}
	}
	ab.servedElsewhere[pool] = true
}

// appendStranded appends to due the jobs of f that already have a result and have had no eligible
// worker for the whole timeout. It starts the timeout for jobs that are newly without one.
func (ab *abandonment) appendStranded(due []*job, q *queue, f *flow, paused []*worker) []*job {
	anyResult := slices.ContainsFunc(f.jobs, func(j *job) bool { return j.returned })
	if f.key.continues && len(f.excluded.keys) >= 2 {
		paused = nil // The user may not have asked for a third replica, so one paused worker must not stop the chunk.
	}
	if !anyResult || q.hasEligibleWorker(&f.excluded, paused) {
		return due
	}
	for _, j := range f.jobs {
		if !j.returned {
			continue
		}
		p := j.mutableHistory()
		strandedLastTime := p.strandedSweep != 0 && p.strandedSweep == ab.sweep-1
		if !strandedLastTime {
			p.strandedSinceUs = ab.clock.nowUs
		}
		if d := ab.dependences[q.need.pool]; d != nil {
			d.strandedSinceUs = min(d.strandedSinceUs, p.strandedSinceUs)
			p.strandedSinceUs = d.strandedSinceUs
		}
		p.strandedSweep = ab.sweep
		if ab.clock.nowUs-p.strandedSinceUs >= ab.timeoutUs {
			due = append(due, j)
		}
	}
	return due
}

// hasEligibleWorker reports whether any connected worker, even one that is busy or has zero credits
// (paused), could eventually take a slot from the queue under the given exclusions.
func (q *queue) hasEligibleWorker(b *exclusions, paused []*worker) bool {
	return hasUnbarredWorker(q.buckets, b, false) || slices.ContainsFunc(paused, func(w *worker) bool {
		return w.cap.meets(q.need) && !b.excludes(w, false)
	})
}

// Abandon removes a waiting slot from the queue. The matcher still tracks its job.
func (m *Matcher) Abandon(s Slot) {
	j := m.jobs[s.Job]
	if j == nil {
		return
	}
	sl := j.findSlot(s.Number)
	if sl == nil || sl.state != slotWaiting && sl.state != slotReserved {
		return
	}
	m.backlog.dequeue(j)
	m.endContinuation(sl)
	sl.state = slotIdle
	m.backlog.addWaiting(j, -1)
	m.backlog.enqueue(j)
}

// Anyone reports whether some available worker, busy or not, is eligible for a job with this spec
// and these barred workers.
func (m *Matcher) Anyone(spec *eventv1.JobSpec, barred []actors.Holder) bool {
	j := &job{terms: m.terms.termsOf(spec, nil), input: spec.GetInput().GetSize()}
	for _, h := range barred {
		j.mutableHistory().used = append(j.mutableHistory().used, identity{key: string(h.Worker), group: h.Group})
	}
	n, b := requirementOf(j), j.exclusions()
	for _, p := range m.index.buckets {
		if p.cap.meets(n) && hasUnbarredWorker([]*bucket{p}, &b, false) {
			return true
		}
	}
	return false
}

// explain describes when a job's waiting slots will be abandoned. It returns "" unless
// the last call of Abandoned found no eligible worker for the job.
func (ab *abandonment) explain(j *job) string {
	p := j.history()
	if p.strandedSweep == 0 || p.strandedSweep != ab.sweep {
		return ""
	}
	outcome := "the referee will take over"
	if j.terms.neverRefereed {
		outcome = "the job will be abandoned"
	}
	left := max(p.strandedSinceUs+ab.timeoutUs-ab.clock.nowUs, 0)
	return fmt.Sprintf("no connected worker is eligible: %s in %d s", outcome, (left+999_999)/1_000_000)
}
