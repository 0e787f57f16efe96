package dispatch

import (
	"cmp"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Only a worker that transfers content in blocks has a Worker.ChunkBytes above blocks.MaxWhole. A job with a large
// output, or with more shared data than other workers take, therefore has the same requirement as one with a large input.

// largeContent is the least size that needs such a worker.
const largeContent = blocks.MaxWhole + 1

func expectsLargeOutput(want *eventv1.OutputSpec) bool {
	return want.GetMaxBytes() >= largeContent && !want.GetMaxBytesIsDefault()
}

func (j *job) hasLargeOutput() bool { return j.terms.largeOutput || j.outgrown }

// largestContent returns the size that the job's workers must be able to transfer.
func (j *job) largestContent() uint64 {
	if j.hasLargeOutput() || j.terms.bytes > blocks.MaxSmallShared {
		return max(j.input, largeContent)
	}
	return j.input
}

// Fits reports whether the worker claims the memory for a job, and can transfer its content. It is meant for the gateway,
// and is not offered to other programs.
func (w Worker) Fits(spec *eventv1.JobSpec) bool {
	j := job{terms: &terms{termsKey: termsKey{largeOutput: expectsLargeOutput(spec.GetOutput())}}, input: spec.GetInput().GetSize()}
	_, j.terms.bytes = datasetOf(spec.GetShared())
	hasMemory := memoryClassFloor(max(w.MemoryBytes, w.ClaimedMemoryBytes)) >= memoryClassCeil(spec.GetMinMemoryBytes())
	return hasMemory && sizeClassFloor(w.ChunkBytes) >= sizeClassCeil(j.largestContent())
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
		return "unable to transfer so large an input, state, output or shared data (a browser tab, an earlier release, or a low --max-chunk)"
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
	j.outgrown = m.hasVoters(func(c capacity) bool { return c.meets(need) })
	if j.outgrown {
		m.backlog.unreserve(j)
	}
	m.backlog.enqueue(j)
}

// hasVoters reports whether the cluster has workers of at least two networks whose capacity suits, as a vote usually needs.
func (m *Matcher) hasVoters(suits func(capacity) bool) bool {
	var elsewhere float64
	for _, c := range m.index.elsewhere {
		if suits(capacityOf(c.Worker)) {
			elsewhere += c.Networks
		}
	}
	here := make(map[string]bool)
	for _, w := range m.roster.workers {
		if w.connected && !w.cap.borrowed && suits(w.cap) {
			here[w.network()] = true
		}
		if len(here) == 2 {
			break
		}
	}
	return elsewhere+float64(len(here)) >= 2
}

// voteMemory returns Stats.VoteMemoryBytes.
func (m *Matcher) voteMemory() uint64 {
	var most, second uint64
	var first string // the network with the most
	for _, w := range m.roster.workers {
		if !w.connected || w.cap.borrowed || w.cap.referee {
			continue
		}
		switch network, memory := w.network(), maxMemoryOf(w.claimedMemory); {
		case network == first:
			most = max(most, memory)
		case memory > most:
			second = most
			most = memory
			first = network
		default:
			second = max(second, memory)
		}
	}
	return second
}

func (w *worker) network() string { return cmp.Or(quorum.PrimaryPart(w.group), w.key) }

// lacksLargeContent returns Stats.LacksLargeContent.
func (m *Matcher) lacksLargeContent() bool {
	isAble := func(c capacity) bool { return !c.referee && c.chunk >= sizeClassCeil(largeContent) }
	return !m.hasVoters(isAble) && m.hasVoters(func(c capacity) bool { return !c.referee && !isAble(c) })
}
