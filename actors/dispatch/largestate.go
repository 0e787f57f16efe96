package dispatch

import (
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events/blocks"
)

// A segment with a large state lasts for many absences of a volunteer. If each caused a draw, most work would be done twice,
// and colluders, who never leave, would collect its votes. Two rules prevent that:
//
//   - A slot waits for its absent worker for about as long as another one would need for the segment.
//   - No task is queued behind such segments. It would have no save when its worker leaves, and would be drawn again and
//     again until it reached a colluder.

const (
	// maxLongWaitUs limits the wait for the worker of a segment with a large state.
	maxLongWaitUs = 24 * 3600 * 1_000_000
	// unfinishedFactor estimates the length of segments of which none has finished, from the longest that has been seen. The
	// first result ends that estimate, so it delays a short chunk only if all of its workers are absent.
	unfinishedFactor = 4
	// minLongMs is the length below which a queued task saves more time, by overlapping the transfers, than it risks.
	minLongMs = 600_000
	// nominalFuelPerUs converts a segment's length in fuel to a time.
	nominalFuelPerUs = 10_000
)

// isLong reports whether a task of the job would keep a core for too long to queue another one behind it. A chunk that has
// outlasted its first segment is presumed to do so until its cohort has a result.
func (j *job) isLong(c *cohort) bool {
	return j.terms.largeState && (c.longestMs >= minLongMs || j.terms.continues && !c.returned)
}

// longestUs returns the longest time for which a task like those of the job has been seen running.
func (x *watch) longestUs(j *job) int64 {
	if c := x.findCohort(j.terms); c != nil {
		return 1000 * int64(c.longestMs)
	}
	return 0
}

// longWaitUs returns the time for which a job waits for an absent worker because its state is large, or 0. The worker has
// computed for progressUs, and similar tasks have run for up to similarUs.
//
// The fuel limit alone is no estimate of a segment's length, because the chunk may end at any moment. The wait follows from
// work that has been done instead: by the worker, by the workers of similar segments, and in the previous segment, which was
// about as long as this one if it has returned a large state.
func (x *watch) longWaitUs(j *job, progressUs, similarUs int64) int64 {
	if !j.terms.largeState {
		return 0
	}
	c := x.findCohort(j.terms)
	anyResult := j.returned || c != nil && c.returned
	waitUs := progressUs
	switch {
	case j.terms.continues && j.input > blocks.Threshold:
		length := max(j.terms.fuel/limitPerSegment, j.input*segment.FuelPerLargeByte) // The chunk's own limit may cut the segment's.
		waitUs += int64(min(length, j.terms.fuel) / nominalFuelPerUs)
	case !anyResult:
		similarUs = unfinishedFactor * max(similarUs, progressUs)
	}
	similarUs = min(similarUs, int64(j.terms.fuel/nominalFuelPerUs)) // A worker may have stalled.
	return min(max(waitUs, similarUs), maxLongWaitUs)
}
