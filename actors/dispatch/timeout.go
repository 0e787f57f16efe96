package dispatch

import (
	"math"
	"math/bits"

	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/events/blocks"
)

// Each predicted time is capped at 2^32-1 ms (49 days), so that sums of them cannot overflow.

func runMs(fuel, fuelPerMs uint64) uint64 {
	return min(fuel/max(fuelPerMs, 1), math.MaxUint32)
}

// queuedMs returns the predicted time that a held slot adds to its worker's backlog, or 0 if the
// worker's speed is unknown.
func queuedMs(fuel, fuelPerMs uint64) uint64 {
	if fuelPerMs == 0 {
		return 0
	}
	return runMs(fuel, fuelPerMs)
}

// timeouts computes the time limits of an attempt.
type timeouts struct {
	bytesPerMs uint64 // see Config.TransferBytesPerMs
	dataCache  *dataCache
}

// transferMs returns the time to transfer the job's input over the slowest supported link. An input in blocks
// extends its task's deadline while it arrives.
func (t *timeouts) transferMs(j *job) uint64 {
	return min(j.input, blocks.MaxWhole) / t.bytesPerMs
}

// sharedMs returns the time that the worker needs to download the job's shared data, or 0 if it has
// the data cached. A worker downloads the data once, after it has acknowledged the task.
func (t *timeouts) sharedMs(j *job, w *worker) uint64 {
	if j.terms.bytes == 0 {
		return 0
	}
	if _, fresh := t.dataCache.has(w.key, j.terms.data); fresh {
		return 0
	}
	return min(j.terms.bytes/t.bytesPerMs, math.MaxUint32)
}

// timeoutFactor returns the multiplier for the timeouts of the slot's next attempt: 1, then 2, and
// then 4. If all machines are slow, or several workers share one slow machine, a job thus takes
// longer instead of running out of attempts.
func (sl *slot) timeoutFactor() uint64 { return 1 << min(sl.placed, maxDoublings) }

const maxDoublings = 2

// ackTimeoutMs returns the policy's acknowledgement timeout plus the transfer time, multiplied by
// timeoutFactor.
func (t *timeouts) ackTimeoutMs(j *job, sl *slot) uint32 {
	firstMs := uint64(j.terms.ackTimeoutMs) + t.transferMs(j)
	return uint32(min(firstMs*sl.timeoutFactor(), policy.MaxTimeoutMs))
}

// executionTimeoutMs returns the execution timeout of a slot on a worker. It is the sum of the
// predicted run time multiplied by the policy's slack, the transfer times and the worker's backlog.
// The sum is raised to the policy's minimum, multiplied by timeoutFactor, and capped at the
// policy's maximum. The run time, the backlog and the maximum are stretched by the worker's CPU share.
func (t *timeouts) executionTimeoutMs(j *job, sl *slot, w *worker) uint32 {
	limit := uint64(j.terms.maxExecutionMs)
	if limit == 0 {
		limit = policy.MaxTimeoutMs
	}
	limit = min(w.stretch(limit), policy.MaxTimeoutMs)
	hi, run := bits.Mul64(w.stretch(runMs(j.terms.fuel, w.fuelPerMs)), uint64(max(j.terms.slack, 1)))
	if hi != 0 || run > limit {
		return uint32(limit)
	}
	sum := run + t.transferMs(j) + t.sharedMs(j, w) + w.stretch(min(w.queuedMs, math.MaxUint32))
	firstMs := max(sum, uint64(j.terms.minExecutionMs))
	return uint32(min(firstMs*sl.timeoutFactor(), limit))
}

// minCPUShare limits a false claim to four times the usual timeout. The default slack covers honest shares below it.
const minCPUShare = 25

// stretch returns the time in which a worker computes for ms. Only timeouts use it: the search for stragglers ignores
// the claim, so it cannot delay a spare.
func (w *worker) stretch(ms uint64) uint64 {
	if w.cpuShare == 0 || w.cpuShare >= 100 {
		return ms
	}
	return ms * 100 / uint64(max(w.cpuShare, minCPUShare))
}
