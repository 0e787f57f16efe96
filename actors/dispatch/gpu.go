package dispatch

import (
	"cmp"
	"maps"
	"slices"
)

// A GPU raises its worker's weight only for kernels. A job's spec does not say whether its module is one, so the
// matcher asks its caller.

const (
	// gpuMopsPerCore is the measured speed at which a GPU counts as one core.
	gpuMopsPerCore = 2000
	// maxGPUDoublings limits the factor by which a GPU multiplies the weight of its worker.
	maxGPUDoublings = 12
	// maxClassified is the number of classified modules at which they are forgotten.
	maxClassified = 1024
)

// gpuDoublings returns the binary logarithm of the factor by which a worker's GPU is faster than all of its cores.
func gpuDoublings(w Worker) uint8 {
	speedup := w.GPUMops / gpuMopsPerCore / uint64(w.claimedCores())
	return min(sizeClassFloor(speedup/2), maxGPUDoublings)
}

// factor returns the multiplier of a bucket's weights for the queue's jobs.
func (q *queue) factor(p *bucket) int64 {
	if q.need.kernel {
		return 1 << p.cap.gpu
	}
	return 1
}

// Unclassified returns the module of a waiting job that a worker with a GPU could take, and for which
// [Matcher.Classify] has not been called. It returns nil if there is none at the head of a queue.
func (m *Matcher) Unclassified() (module []byte) {
	for _, q := range m.index.order {
		if !slices.ContainsFunc(q.buckets, func(p *bucket) bool { return p.cap.gpu > 0 }) {
			continue
		}
		for _, l := range q.lanes {
			for _, f := range l.ready {
				name := f.jobs[0].terms.module
				if _, known := m.terms.kernels[name]; !known && name != "" {
					return []byte(name)
				}
			}
		}
	}
	return nil
}

// Classify records whether a module is a kernel. If so, it visits every job.
func (m *Matcher) Classify(module []byte, kernel bool) {
	m.terms.classify(string(module), kernel)
	if !kernel {
		return
	}
	for _, j := range slices.SortedFunc(maps.Values(m.jobs), func(a, b *job) int { return cmp.Compare(a.seq, b.seq) }) {
		if j.terms.module == string(module) {
			m.backlog.dequeue(j)
			j.terms.kernel = true
			m.backlog.enqueue(j)
		}
	}
}
