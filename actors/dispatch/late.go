package dispatch

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
)

// A lostSlot is a slot with a worker that has lost it, and may still be computing it.
type lostSlot struct {
	number uint32
	holder identity
}

// rememberHolder notes the worker that has lost a released slot.
func (j *job) rememberHolder(sl *slot) {
	h := j.mutableHistory()
	h.lost = append(h.lost, lostSlot{number: sl.number, holder: sl.holder})
	h.lost = slices.Delete(h.lost, 0, max(len(h.lost)-maxExcluded, 0))
}

// slotLostBy returns the waiting slot that the worker, its owner or its network has lost most recently, or nil. If the
// worker received another slot of the job, BeginLateResult would have to refuse the result of the lost attempt.
func (j *job) slotLostBy(w *worker) *slot {
	for _, l := range slices.Backward(j.history().lost) {
		b := exclusions{keys: []string{l.holder.key}, groups: slices.Collect(quorum.GroupParts(l.holder.group))}
		if sl := j.findSlot(l.number); sl.state == slotWaiting && b.excludes(w, false) {
			return sl
		}
	}
	return nil
}

// BeginLateResult reports whether a worker that has lost a slot may still return its result, because
// it is independent of the workers of the job's other slots. If so, those slots exclude it from now on,
// and the caller MUST call [Matcher.EndLateResult].
func (m *Matcher) BeginLateResult(id string, h actors.Holder) bool {
	j := m.jobs[id]
	if j == nil || !j.hasSpec { // Without a Seek, the workers that have returned results are unknown.
		return false
	}
	late := identity{key: string(h.Worker), group: h.Group}
	if b := j.exclusionsFor(h.Slot); b.excludesGroup(late.group) || b.excludesKey(late.key, false) {
		return false
	}
	m.backlog.dequeue(j)
	j.mutableHistory().used = append(j.history().used, late)
	m.backlog.enqueue(j)
	return true
}

// EndLateResult records whether the slot has accepted the result.
func (m *Matcher) EndLateResult(id string, h actors.Holder, accepted bool) {
	j := m.jobs[id]
	if j == nil || j.hist == nil {
		return
	}
	late := identity{key: string(h.Worker), group: h.Group}
	at := slices.Index(j.hist.used, late)
	if at < 0 { // The job has been decided and requeued since.
		return
	}
	m.backlog.dequeue(j)
	if accepted {
		j.returned = true
		j.slot(h.Slot).done = true
	} else {
		j.hist.used = slices.Delete(j.hist.used, at, at+1)
	}
	m.backlog.enqueue(j)
	if accepted {
		// The slot asked for another worker when it lost this one, and that request may still be waiting.
		m.Withdraw(actors.Withdraw{Job: id, Slot: h.Slot})
	}
}
