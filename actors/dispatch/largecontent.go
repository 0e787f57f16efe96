package dispatch

import (
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Only a worker that transfers content in blocks has a Worker.ChunkBytes above blocks.MaxWhole. A job with a large
// output therefore has the same requirement as one with a large input.

// largeContent is the least size that needs such a worker.
const largeContent = blocks.MaxWhole + 1

func expectsLargeOutput(want *eventv1.OutputSpec) bool {
	return want.GetMaxBytes() >= largeContent && !want.GetMaxBytesIsDefault()
}

func (j *job) hasLargeOutput() bool { return j.terms.largeOutput || j.outgrown }

// largestContent returns the size that the job's workers must be able to transfer.
func (j *job) largestContent() uint64 {
	if j.hasLargeOutput() {
		return max(j.input, largeContent)
	}
	return j.input
}

// outputSpec returns an output spec that has the same effect on another matcher.
func (j *job) outputSpec() *eventv1.OutputSpec {
	if j.hasLargeOutput() {
		return &eventv1.OutputSpec{MaxBytes: largeContent}
	}
	return nil
}

// contentObstacle describes the workers that cannot transfer the job's content.
func (j *job) contentObstacle() string {
	if j.largestContent() > blocks.Threshold {
		return "unable to transfer so large an input, state or output (a browser tab, an earlier release, or a low --max-chunk)"
	}
	return "with a chunk size limit below the input's size"
}

// ExpectLargeOutput records that a job's output was too large for one of its workers. Its slots then wait for workers
// that can return more, provided that there is one for each. A false claim could otherwise halt the job.
func (m *Matcher) ExpectLargeOutput(id string) {
	j := m.jobs[id]
	if j == nil || j.decided || j.terms == unknownTerms {
		return
	}
	need := requirementOf(j)
	need.chunk = max(need.chunk, sizeClassCeil(largeContent))
	m.backlog.dequeue(j)
	j.outgrown = m.index.networksFor(need) >= minVoters
	if j.outgrown {
		m.backlog.unreserve(j)
	}
	m.backlog.enqueue(j)
}

// minVoters is the number of networks that a vote usually needs.
const minVoters = 2

// networksFor counts the groups of workers in the cluster that meet a requirement.
func (x *classIndex) networksFor(need requirement) (n float64) {
	for _, p := range x.buckets {
		if p.cap.meets(need) && !p.cap.borrowed {
			n += float64(len(p.all))
		}
	}
	for _, c := range x.elsewhere {
		if capacityOf(c.Worker).meets(need) {
			n += c.Networks
		}
	}
	return n
}

// lacksLargeContent returns Stats.LacksLargeContent.
func (m *Matcher) lacksLargeContent() bool {
	var able, unable float64
	count := func(c capacity, networks float64) {
		if c.chunk >= sizeClassCeil(largeContent) {
			able += networks
		} else {
			unable += networks
		}
	}
	for _, w := range m.roster.workers {
		if w.connected && !w.cap.borrowed && !w.cap.referee {
			count(w.cap, 1)
		}
	}
	for _, c := range m.index.elsewhere {
		count(capacityOf(c.Worker), c.Networks)
	}
	return unable > 0 && able < minVoters
}
