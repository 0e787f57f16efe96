package dispatch

import (
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Want is a slot that waits for a worker.
type Want struct {
	Slot
	Spec    *eventv1.JobSpec
	Barred  []actors.Holder // who may not have it
	SinceUs int64
}

// Wanting lists at most limit slots that nobody who is idle may take: higher priorities first, and of each kind of job
// those that wait longest. Call it after Match, which has placed all others.
func (m *Matcher) Wanting(limit int) []Want {
	var wants []Want
	for _, l := range m.levels {
		for depth := 0; len(wants) < limit; depth++ { // one of each flow in turn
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

// Jobs lists the jobs that are sought for, in order.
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

// Idle says how many more slots a worker would take now.
func (m *Matcher) Idle(key []byte) uint32 {
	w := m.workers[string(key)]
	if w == nil || !w.connected || w.draining {
		return 0
	}
	return w.freeCredits()
}

// Drop forgets a job altogether: the slots in workers' hands too.
func (m *Matcher) Drop(id string) {
	m.Forget(id)
	j := m.jobs[id]
	if j == nil {
		return
	}
	for i := range slices.Clone(j.slots) {
		if j.slots[i].state == slotHeld {
			m.unassign(j, &j.slots[i])
		}
	}
	delete(m.jobs, id)
}

// InFlight is the number of slots that count against a worker's credits.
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
