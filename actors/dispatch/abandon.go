package dispatch

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Slot names a slot of a job.
type Slot struct {
	Job    string
	Number uint32
}

// Abandoned lists, those first that wait longest, the slots to be given up: of jobs with at least one returned replica,
// waiting although for the length of patience no connected worker that does not drain would have been eligible, had all
// of them free credits. Call it every few seconds: a job's patience begins with the first call that finds nobody, and
// anew after one that finds somebody. While no worker at all is connected nobody is out of patience: that is an outage,
// which ends, and not a shortage. nowUs is as for Match: with a clock that was set back patience would begin anew only
// when it has caught up.
//
// It places and removes nothing; Abandon does. It costs little: jobs that bar the same workers are looked at together,
// and one eligible worker ends the search.
func (m *Matcher) Abandoned(nowUs int64, timeout time.Duration) []Slot {
	m.nowUs = max(m.nowUs, nowUs)
	m.sweep++
	m.abandonAfterUs = timeout.Microseconds()
	if m.counts.connected == 0 {
		return nil
	}
	var due []*job
	paused := m.pausedWorkers()
	for _, q := range m.queues {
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

// strandedIn marks the jobs of a flow that nobody may take, and appends those that are out of patience.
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
		p.strandedSweep = m.sweep
		if m.nowUs-p.strandedSinceUs >= m.abandonAfterUs {
			due = append(due, j)
		}
	}
	return due
}

// eligible reports whether a connected worker, busy or paused, would get a slot sooner or later.
func (m *Matcher) hasEligibleWorker(q *queue, b *exclusions, paused []*worker) bool {
	return hasUnbarredWorker(q.pools, b, false) || slices.ContainsFunc(paused, func(w *worker) bool {
		return w.cap.meets(q.need) && !b.excludes(w, false)
	})
}

// paused are the connected workers without credits that do not drain: no pool has them.
func (m *Matcher) pausedWorkers() []*worker {
	var paused []*worker
	for _, w := range m.workers {
		if w.connected && !w.draining && w.credits == 0 {
			paused = append(paused, w)
		}
	}
	return paused
}

// Abandon takes a slot that waits out of the queue. The job is still remembered.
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

// Anyone reports whether some willing worker, busy or not, may take a job of this kind from which these are barred.
func (m *Matcher) Anyone(spec *eventv1.JobSpec, barred []actors.Holder) bool {
	j := &job{terms: m.termsOf(spec, nil), input: spec.GetInput().GetSize()}
	for _, h := range barred {
		j.mutableHistory().used = append(j.mutableHistory().used, identity{string(h.Worker), h.Group})
	}
	n, b := requirementOf(j), j.exclusions()
	for _, p := range m.pools {
		if p.cap.meets(n) && hasUnbarredWorker([]*pool{p}, &b, false) {
			return true
		}
	}
	return false
}

// deadline says when a job's waiting slots will be given up; nothing when they will not.
func (m *Matcher) explainAbandonment(j *job) string {
	p := j.history()
	if p.strandedSweep == 0 || p.strandedSweep != m.sweep {
		return ""
	}
	outcome := "the referee is asked"
	if j.terms.neverRefereed {
		outcome = "the job is given up"
	}
	left := max(p.strandedSinceUs+m.abandonAfterUs-m.nowUs, 0)
	return fmt.Sprintf("nobody who is connected may have it: %s in %d s", outcome, (left+999_999)/1_000_000)
}
