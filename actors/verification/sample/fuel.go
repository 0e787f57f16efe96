package sample

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

const (
	// plausibleFactor is the multiple of a stage's usual fuel up to which a claim needs no check.
	plausibleFactor = 2
	// excessDivisor sets the excess over that limit from which a claim is always checked, as a part of the
	// stage's fuel so far.
	excessDivisor = 10
	// maxThreshold is above every fuel limit, and converts to an integer exactly.
	maxThreshold = 1 << 63
)

// A FuelHistory selects the results of a stage whose fuel the referee checks before they are accepted.
// The zero value is the history of a stage without results.
//
// Workers are paid, and tenants are charged, for the fuel that a result claims. A result with false fuel
// is a wrong result, so the sample bounds their number. It does not bound their sum, because a single
// claim may be a thousand times too high, and a new key has no other pay to forfeit.
//
// A claim is therefore left to the sample only if it is at most twice the usual fuel. A higher one is
// checked with a probability that is proportional to its excess, and that reaches 1 when the excess is a
// tenth of the stage's fuel so far. However an invented excess is divided among results, it multiplies
// the stage's fuel by x without being found with a probability of at most x^-10. An honest stage needs
// one check if its chunks are alike, and on average at most seven for each doubling of its fuel otherwise.
type FuelHistory struct {
	results   float64 // the number of accepted results
	total     float64 // their fuel
	confirmed float64 // the highest fuel that the referee has confirmed
}

// usual returns the mean fuel. Workers could raise the mean step by step with claims that are each
// plausible, so it counts only up to the highest confirmed fuel.
func (h FuelHistory) usual() float64 { return min(h.total/max(h.results, 1), h.confirmed) }

// Threshold returns the least claim that must be checked, which is at least 1. random MUST be uniformly
// distributed, unknown to workers, and the same in all calls for one job.
func (h FuelHistory) Threshold(random uint64) uint64 {
	excess := float64(random) / (1 << 64) * h.total / excessDivisor
	return uint64(min(plausibleFactor*h.usual()+excess, maxThreshold)) + 1
}

// Accept adds an accepted result. confirmed says that the referee has computed it.
func (h FuelHistory) Accept(fuel uint64, confirmed bool) FuelHistory {
	h.results++
	h.total += float64(fuel)
	if confirmed {
		h.confirmed = max(h.confirmed, float64(fuel))
	}
	return h
}

// Refute returns the history after a claim was found to exceed the actual fuel. The accepted results
// may include further false claims, so the history starts again. The worker has chosen the chunk, which
// must therefore not raise the usual fuel.
func (h FuelHistory) Refute(actual uint64) FuelHistory {
	usual := min(h.usual(), float64(actual))
	if usual == 0 {
		return FuelHistory{}
	}
	return FuelHistory{results: 1, total: usual, confirmed: usual}
}

// SetFuelThreshold sets the threshold in a command that can end a wave of a job, and ignores other commands.
func SetFuelThreshold(cmd *eventv1.Command, threshold uint64) {
	switch k := cmd.Kind.(type) {
	case *eventv1.Command_RecordReplica:
		k.RecordReplica.FuelThreshold = threshold
	case *eventv1.Command_RecordFailure:
		k.RecordFailure.FuelThreshold = threshold
	}
}
