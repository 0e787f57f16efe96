package dispatch

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Want is a slot that is waiting for a worker.
type Want struct {
	Slot
	Spec    *eventv1.JobSpec
	Barred  []actors.Holder // workers that must not take it
	SinceUs int64
	Module  []byte
}

// Wanting returns at most limit slots that no idle worker can take. The tenants contribute one job
// each in turn, beginning with the one that is furthest below its share. A tenant has a turn for
// each pool, so that a pool without workers does not hide its other jobs. Call it after Match, which
// places all other slots. It omits those that wait for an established worker, which a borrowed one is not.
func (m *Matcher) Wanting(limit int) []Want {
	type source struct {
		account *account
		pool    string
	}
	var sources []source
	flows := map[source][]*flow{}
	add := func(list []*flow) {
		for _, f := range list {
			if f.isSuspended() || f.queue.need.traits&traitEstablished != 0 {
				continue
			}
			s := source{account: f.lane.account, pool: f.queue.need.pool}
			if flows[s] == nil {
				sources = append(sources, s)
			}
			flows[s] = append(flows[s], f)
		}
	}
	for _, q := range m.index.order {
		for _, l := range q.lanes {
			add(l.ready)
		}
		add(q.parked)
	}
	slices.SortStableFunc(sources, func(a, b source) int { return cmp.Compare(a.account.score(), b.account.score()) })
	jobs := make([][]*job, min(len(sources), limit))
	for i := range jobs {
		jobs[i] = firstJobs(flows[sources[i]], limit)
	}
	var wants []Want
	for turn, more := 0, true; more && len(wants) < limit; turn++ {
		more = false
		for _, list := range jobs {
			if turn < len(list) && len(wants) < limit {
				wants = list[turn].appendWants(wants, limit)
				more = true
			}
		}
	}
	return wants
}

// firstJobs returns at most limit jobs from the flows of one tenant. Higher priorities come first.
// Within a priority, it alternates between the flows, and prefers the jobs that have waited longest.
func firstJobs(flows []*flow, limit int) (jobs []*job) {
	slices.SortStableFunc(flows, func(a, b *flow) int { return cmp.Compare(b.key.priority, a.key.priority) })
	for len(flows) > 0 {
		n := 1
		for n < len(flows) && flows[n].key.priority == flows[0].key.priority {
			n++
		}
		for depth, more := 0, true; more; depth++ {
			more = false
			for _, f := range flows[:n] {
				if len(jobs) == limit {
					return jobs
				}
				if depth < len(f.jobs) {
					jobs, more = append(jobs, f.jobs[depth]), true
				}
			}
		}
		flows = flows[n:]
	}
	return jobs
}

func (j *job) appendWants(wants []Want, limit int) []Want {
	var barred []actors.Holder
	for i := range j.slots {
		if s := &j.slots[i]; s.state == slotHeld || s.state == slotReleased || s.state == slotReserved {
			barred = append(barred, actors.Holder{Slot: s.number, Worker: []byte(s.holder.key), Group: s.holder.group})
		}
	}
	for _, p := range j.history().used {
		barred = append(barred, actors.Holder{Worker: []byte(p.key), Group: p.group})
	}
	for i := range j.slots {
		if j.slots[i].state == slotWaiting && len(wants) < limit {
			wants = append(wants, Want{
				Slot:    Slot{Job: j.id, Number: j.slots[i].number},
				Spec:    j.spec(),
				Barred:  barred,
				SinceUs: j.since,
				Module:  []byte(j.terms.module),
			})
		}
	}
	return wants
}

// Jobs returns the sorted IDs of the jobs for which Seek was called and Forget was not.
func (m *Matcher) Jobs() []string {
	var ids []string
	for id, j := range m.jobs {
		if j.hasSpec {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// SeekForeign is like Seek for a placeholder of another cluster member's slot, which only this member's own workers can
// take.
func (m *Matcher) SeekForeign(s actors.Seek) {
	m.job(s.Job).foreign = true
	m.Seek(s)
}

// Tenant returns the tenant of a job, or "" if it has none or is unknown.
func (m *Matcher) Tenant(job string) string {
	if j := m.jobs[job]; j != nil {
		return j.terms.tenant
	}
	return ""
}

// Idle returns the number of additional slots that a worker can take now.
func (m *Matcher) Idle(key []byte) uint32 {
	w := m.roster.connectedWorker(key)
	if w == nil || w.draining {
		return 0
	}
	return w.freeCredits()
}

// HeldBack reports whether a worker gets no tasks because it has been late.
func (m *Matcher) HeldBack(key []byte) bool { return m.watch.workers[string(key)].heldBack() }

// Drop removes a job completely. Unlike Forget, it also releases the slots that workers hold.
func (m *Matcher) Drop(id string) {
	m.Forget(id)
	j := m.jobs[id]
	if j == nil {
		return
	}
	for i := range slices.Clone(j.slots) {
		if j.slots[i].state == slotHeld {
			m.unassign(j, &j.slots[i], false)
		}
	}
	delete(m.jobs, id)
}

// InFlight returns the number of slots that currently use a worker's credits.
func (m *Matcher) InFlight(key []byte) uint32 {
	if w := m.roster.workers[string(key)]; w != nil {
		return w.inflight
	}
	return 0
}

// Evict drops every job that the predicate selects, whether it waits or not, and returns the worker of each held slot.
func (m *Matcher) Evict(selected func(job string) bool) (workers [][]byte) {
	for _, id := range slices.Sorted(maps.Keys(m.jobs)) {
		if !selected(id) {
			continue
		}
		for _, s := range m.jobs[id].slots {
			if s.state == slotHeld {
				workers = append(workers, []byte(s.holder.key))
			}
		}
		m.Drop(id)
	}
	return workers
}
