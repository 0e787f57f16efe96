package dispatch

import (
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
}

// Wanting returns at most limit slots that no idle worker can take. Higher priorities come first.
// Within a priority, it alternates between tenants and requirements, and prefers the jobs that have
// waited longest. Call it after Match, which places all other slots.
func (m *Matcher) Wanting(limit int) []Want {
	var wants []Want
	for _, l := range m.levels {
		for depth := 0; len(wants) < limit; depth++ { // Take one job from each flow (set of similar jobs) in turn.
			more := false
			for _, q := range l.queues {
				for _, flows := range [...][]*flow{q.ready, q.parked} {
					for _, f := range flows {
						if depth < len(f.jobs) {
							more = true
							wants = f.jobs[depth].appendWants(wants, limit)
						}
					}
				}
			}
			if !more {
				break
			}
		}
	}
	return wants
}

func (j *job) appendWants(wants []Want, limit int) []Want {
	var barred []actors.Holder
	for i := range j.slots {
		if s := &j.slots[i]; s.state == slotHeld || s.state == slotReleased {
			barred = append(barred, actors.Holder{Slot: s.number, Worker: []byte(s.holder.key), Group: s.holder.group})
		}
	}
	for _, p := range j.history().used {
		barred = append(barred, actors.Holder{Worker: []byte(p.key), Group: p.group})
	}
	for i := range j.slots {
		if j.slots[i].state == slotWaiting && len(wants) < limit {
			wants = append(wants, Want{Slot: Slot{j.id, j.slots[i].number}, Spec: j.spec(), Barred: barred, SinceUs: j.since})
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

// Idle returns the number of additional slots that a worker can take now.
func (m *Matcher) Idle(key []byte) uint32 {
	w := m.workers[string(key)]
	if w == nil || !w.connected || w.draining {
		return 0
	}
	return w.freeCredits()
}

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
	if w := m.workers[string(key)]; w != nil {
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
