package worker

import (
	"fmt"
	"math/bits"
)

// Speed is a sliding window of the speeds of completed work, in fuel per millisecond. It holds one
// sample per batch of results, the fastest.
type Speed struct {
	Rates [driftWindow]uint64 // ring buffer
	Next  uint32              // index in Rates of the next sample
	Count uint32              // number of samples in Rates
}

const driftWindow = 32

// driftRules define when a worker's benchmark results are discarded because its real work is too
// slow. A rule applies if the benchmarked speed exceeds the fastest of the last n samples,
// multiplied by Allowance, by a factor of more than halfThetas/2. The values were found by
// simulation. A speed that is overstated a hundredfold beyond Allowance is detected after one
// sample, and one overstated twofold after 32. An honest worker with light noise is not demoted in
// a thousand samples.
var driftRules = [...]struct {
	n          uint32
	halfThetas uint64
}{{1, 48}, {2, 24}, {4, 12}, {8, 6}, {16, 4}, {32, 3}}

// Allowance is the factor by which honest work may appear slower than the benchmark. It is
// unrelated to the budget in package allowance. The drift rules were calibrated for a single
// module, but workers run many different ones. Run time also counts from the acknowledgement, so
// tasks that are queued in the worker appear slow.
const Allowance = 8

func (w Speed) add(rate uint64) Speed {
	w.Rates[w.Next] = rate
	w.Next = (w.Next + 1) % driftWindow
	w.Count = min(w.Count+1, driftWindow)
	return w
}

// last returns the sample i positions before the latest one, which is last(0).
func (w *Speed) last(i uint32) uint64 {
	return w.Rates[(w.Next+2*driftWindow-1-i)%driftWindow]
}

// driftReason describes how the samples contradict the benchmarked speed proven, in fuel per
// millisecond, or returns "" if they do not. The text is recorded in a fact and must not change.
func (w *Speed) driftReason(proven uint64) string {
	var fastest uint64
	i := uint32(0)
	for _, rule := range driftRules {
		if w.Count < rule.n {
			return ""
		}
		for ; i < rule.n; i++ {
			fastest = max(fastest, w.last(i))
		}
		// Test whether fastest * Allowance * halfThetas/2 < proven, without overflow.
		hi, lo := bits.Mul64(fastest, Allowance*rule.halfThetas)
		if hi == 0 && lo/2 < proven {
			return fmt.Sprintf("the fastest of the last %d ran at %d fuel/ms, %d are proven", rule.n, fastest, proven)
		}
	}
	return ""
}
