package dispatch

import (
	"cmp"
	"maps"
	"slices"
)

// A job's spec says neither whether its module is a kernel, nor whether it is portable. The matcher asks its caller if
// the answer matters for some worker. Until then, the module counts as neither.

// maxClassified is the number of classified modules at which they are forgotten.
const maxClassified = 1024

// A ModuleClass has the properties of a module that affect the choice of its workers.
type ModuleClass struct {
	Kernel   bool // a GPU can compute it
	Portable bool // see Worker.PortableOnly
}

// NeedsPortability reports whether the matcher has ever had a worker that takes only portable modules. A borrowed
// worker is returned at once if it has no job, so the present workers do not show that.
func (m *Matcher) NeedsPortability() bool { return m.terms.portabilityMatters }

// Unclassified returns the module of a waiting job whose class matters, and for which [Matcher.SetClass] has not been
// called. It returns nil if there is none.
func (m *Matcher) Unclassified() (module []byte) {
	for _, q := range m.index.order {
		// A job that no worker may take stays at the head of its flow, so portability must be known for all of them.
		all := m.NeedsPortability() && !q.need.portable
		if !all && !slices.ContainsFunc(q.buckets, func(p *bucket) bool { return p.cap.gpu > 0 }) {
			continue
		}
		flows := slices.Clone(q.parked)
		for _, l := range q.lanes {
			flows = append(flows, l.ready...)
		}
		for _, f := range flows {
			for _, j := range f.jobs {
				if !j.terms.classified && j.terms.module != "" {
					return []byte(j.terms.module)
				}
				if !all {
					break
				}
			}
		}
	}
	return nil
}

// Classify is like [Matcher.SetClass] for a module that is not known to be portable.
func (m *Matcher) Classify(module []byte, kernel bool) {
	m.SetClass(module, ModuleClass{Kernel: kernel})
}

// SetClass records the class of a module. It visits every job.
func (m *Matcher) SetClass(module []byte, class ModuleClass) {
	m.terms.classify(string(module), class)
	jobs := slices.DeleteFunc(slices.Collect(maps.Values(m.jobs)), func(j *job) bool {
		return j.terms.module != string(module) || j.terms == unknownTerms
	})
	slices.SortFunc(jobs, func(a, b *job) int { return cmp.Compare(a.seq, b.seq) })
	for _, j := range jobs {
		j.terms.class = class
		j.terms.classified = true
		if class != (ModuleClass{}) {
			m.backlog.dequeue(j)
			m.backlog.enqueue(j)
		}
	}
}
