package download

const (
	// initialTurns and minTurns are numbers of downloads at full speed.
	initialTurns, minTurns = 16, 4
	// significantChange is the share by which the throughput must follow a change of the limit.
	significantChange = 0.1
	// slowFactor is how much slower than the fastest download another must be to need less than a turn.
	slowFactor = 4
	// restMeasurements is how long the search pauses after the link has carried all downloads.
	restMeasurements = 8
	// sampleBytes is the amount from which a download's rate can be judged. Proxies and receivers accept
	// data in bursts of hundreds of kilobytes.
	sampleBytes = 512 << 10
)

// A limit searches for the smallest number of downloads that fills the link, whose capacity is unknown.
type limit struct {
	turns  float64
	raised bool   // the last change was an increase
	undone bool   // that increase reversed a decrease
	rate   uint64 // of the last measurement, in bytes per second
	rest   int    // measurements until the search continues
}

// next returns the limit after a measurement of the given rate, during which some turns were unused.
//
// If the rate has followed the last change, then the limit is the bottleneck, and doubles. Otherwise
// the link is the bottleneck, and fewer downloads would each finish sooner.
func (l limit) next(rate uint64, unused float64, waiting bool) limit {
	change := float64(rate) - float64(l.rate)
	if !l.raised {
		change = -change
	}
	followed := change >= significantChange*float64(l.rate)
	switch {
	case waiting && (followed || l.rest > 0 || l.turns == minTurns):
		return limit{turns: 2 * l.turns, raised: true, undone: !l.raised, rate: rate}
	case l.undone && followed:
		return limit{turns: l.turns, rate: rate, rest: restMeasurements}
	case l.rest > 0:
		return limit{turns: l.turns, rate: rate, rest: l.rest - 1}
	}
	return limit{turns: max(0.7*(l.turns-unused), minTurns), rate: rate}
}

// weightOf returns the part of a turn that a download needs. Downloads share a full link about equally,
// so one that is much slower than the fastest is limited by its reader, and leaves capacity for others.
//
// A weight falls gradually, because a reader may be between two bursts. It rises only with the bytes
// sent, because a slow reader is the fastest while the fast ones wait.
func weightOf(previous float64, bytes, fastest uint64) float64 {
	measured := slowFactor * float64(bytes) / float64(max(fastest, 1))
	return min(max(measured, previous/4), previous+float64(bytes)/(2*sampleBytes), 1)
}
