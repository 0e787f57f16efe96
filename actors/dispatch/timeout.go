package dispatch

import (
	"math"
	"math/bits"

	"github.com/shardy-network/orchestrator/actors/policy"
)

// Predicted times are capped to 2^32-1 ms (49 days) each, so that sums of them cannot overflow.

func runMs(fuel, fuelPerMs uint64) uint64 {
	return min(fuel/max(fuelPerMs, 1), math.MaxUint32)
}

// queuedMs is what a held slot adds to its worker's queue; nothing when the worker's rate is not known.
func queuedMs(fuel, fuelPerMs uint64) uint64 {
	if fuelPerMs == 0 {
		return 0
	}
	return runMs(fuel, fuelPerMs)
}

// transferMs allows for moving the input over the slowest link that is reckoned with.
func (m *Matcher) transferMs(j *job) uint64 {
	return min(j.input/m.cfg.TransferBytesPerMs, math.MaxUint32)
}

// sharedMs allows for fetching the shared data, which a worker does once, after its acknowledgement.
func (m *Matcher) sharedMs(j *job, w *worker) uint64 {
	if j.terms.bytes == 0 {
		return 0
	}
	if _, fresh := m.dataCache.has(w.key, j.terms.data); fresh {
		return 0
	}
	return min(j.terms.bytes/m.cfg.TransferBytesPerMs, math.MaxUint32)
}

// patience is how many times as long as the first holder of a slot the next one gets: when all machines are slow, or share
// one that is, a job takes longer instead of running out of attempts.
func (sl *slot) timeoutFactor() uint64 { return 1 << min(sl.placed, maxDoublings) }

const maxDoublings = 2

// ackTimeoutMs is the policy's ack timeout and the transfer, doubled for later attempts.
func (m *Matcher) ackTimeoutMs(j *job, sl *slot) uint32 {
	return uint32(min((uint64(j.terms.ackTimeoutMs)+m.transferMs(j))*sl.timeoutFactor(), policy.MaxTimeoutMs))
}

// executionTimeoutMs is slack times the predicted run time, and the transfer and what the worker has to do before,
// doubled for later attempts, within the policy's bounds.
func (m *Matcher) executionTimeoutMs(j *job, sl *slot, w *worker) uint32 {
	limit := uint64(j.terms.maxExecutionMs)
	if limit == 0 {
		limit = policy.MaxTimeoutMs
	}
	hi, run := bits.Mul64(runMs(j.terms.fuel, w.fuelPerMs), uint64(max(j.terms.slack, 1)))
	if hi != 0 || run > limit {
		return uint32(limit)
	}
	sum := run + m.transferMs(j) + m.sharedMs(j, w) + min(w.queuedMs, math.MaxUint32)
	return uint32(min(max(sum, uint64(j.terms.minExecutionMs))*sl.timeoutFactor(), limit))
}
