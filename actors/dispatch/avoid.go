package dispatch

import (
	"cmp"
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Avoid replaces the workers whose results a pipeline would discard. Like workers that have lost a slot, they get its
// jobs only if no other worker is eligible. The caller MUST clear the list when the pipeline ends.
func (m *Matcher) Avoid(pipeline string, workers []*eventv1.Party) {
	delete(m.avoided, pipeline)
	if len(workers) == 0 {
		return
	}
	if m.avoided == nil {
		m.avoided = map[string][]string{}
	}
	for _, w := range workers {
		m.avoided[pipeline] = append(m.avoided[pipeline], string(w.GetWorker()))
	}
	var jobs []*job
	for _, j := range m.jobs {
		if j.terms.pipeline == pipeline {
			jobs = append(jobs, j)
		}
	}
	slices.SortFunc(jobs, func(a, b *job) int { return cmp.Compare(a.seq, b.seq) })
	for _, j := range jobs {
		m.backlog.dequeue(j)
		m.backlog.unreserve(j)
		j.mutableHistory().avoided = m.avoided[pipeline]
		m.backlog.enqueue(j)
	}
}
