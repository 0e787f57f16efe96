package worker

import (
	"fmt"
	"math/bits"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Speed is a sliding window of the speeds of completed work, in fuel per millisecond. It holds one
// sample per batch of results, the fastest.
type Speed struct {
	Rates [driftWindow]uint64 // ring buffer
	Next  uint32              // index in Rates of the next sample
	Count uint32              // number of samples in Rates
}

const driftWindow = 32

// minDriftSamples is the fewest samples that can call a benchmark into question, so that a busy
// moment cannot.
const minDriftSamples = 8

// speedSample returns a lower bound on the worker's speed during a batch, in fuel per millisecond,
// or 0 if the batch has no task that is long enough to be measured.
//
// The fastest task alone would underestimate a worker with a long queue, because its run time
// includes the wait there. Such a worker is never idle, so its throughput shows its speed instead.
func (s *State) speedSample(c *eventv1.RecordWork, atUs int64) uint64 {
	if c.FastestFuelPerMs == 0 {
		return 0
	}
	// Verdicts can arrive in bursts, so a batch may follow the previous one sooner than its work could be done.
	// Counting at least a second limits how far that overstates the speed.
	elapsedUs := max(atUs-s.countedUs, 1_000_000)
	return max(c.FastestFuelPerMs, perMs(c.Delta.GetFuel(), uint64(elapsedUs)))
}

// driftRules define when a worker is benchmarked again because its real work is too
// slow. A rule applies if the benchmarked speed exceeds the fastest of the last n samples,
// multiplied by Allowance, by a factor of more than halfThetas/2. The values were found by
// simulation. An honest worker with light noise meets none of them in a thousand samples.
var driftRules = [...]struct {
	n          uint32
	halfThetas uint64
}{
	{n: 1, halfThetas: 48},
	{n: 2, halfThetas: 24},
	{n: 4, halfThetas: 12},
	{n: 8, halfThetas: 6},
	{n: 16, halfThetas: 4},
	{n: 32, halfThetas: 3},
}

// Allowance is the factor by which honest work may appear slower than the benchmark. It is
// unrelated to the budget in package allowance. The drift rules were calibrated for a single
// module, but workers run many different ones.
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
// millisecond, or returns "" if they do not. It applies only the rules for at least minSamples
// samples. The text is recorded in a fact and must not change.
func (w *Speed) driftReason(proven uint64, minSamples uint32) string {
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
		if rule.n >= minSamples && hi == 0 && lo/2 < proven {
			return fmt.Sprintf("the fastest of the last %d ran at %d fuel/ms, %d are proven", rule.n, fastest, proven)
		}
	}
	return ""
}
