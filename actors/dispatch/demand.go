package dispatch

// Demand describes the work that competes with a benchmark of one worker, and the work that would gain from it.
type Demand struct {
	// Current is set if tasks occupy all of the worker's cores, or if a job waits whose requirements it meets.
	Current bool
	// Higher is set if a job waits for which the worker lacks only the tier, the memory or the chunk size.
	Higher bool
	// LargeMemory is the most memory in bytes that a waiting job needs, if that is from 768 MiB to 4 GiB, and otherwise 0.
	// It does not depend on the worker.
	LargeMemory uint64
}

// Demand returns the demand for a worker, whatever its credits are. It visits each class of jobs, and ignores the
// workers that single jobs exclude.
func (m *Matcher) Demand(r Worker) Demand {
	d := Demand{Current: m.InFlight(r.Key) >= max(r.Cores, 1) || m.continuations.byWorker[string(r.Key)] != nil}
	current := capacityOf(r)
	for _, q := range m.index.order {
		if q.jobs > 0 && q.need.memory > firstStepClass && q.need.memory <= lastStepClass {
			d.LargeMemory = max(d.LargeMemory, maxMemoryOf(q.need.memory))
		}
		enlarged := current
		enlarged.tier = q.need.tier
		enlarged.memory = q.need.memory
		enlarged.chunk = q.need.chunk
		switch {
		case q.jobs == 0:
		case current.meets(q.need):
			d.Current = true
		case enlarged.meets(q.need):
			d.Higher = true
		}
	}
	return d
}
