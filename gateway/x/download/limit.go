package download

const (
	// initialTurns and minTurns are numbers of downloads at full speed.
	initialTurns, minTurns = 16, 4
	// significantChange is the share by which the throughput must follow a change of the limit.
	significantChange = 0.1
	// slowFactor is how much slower than the fastest download another must be to need less than a turn.
	slowFactor = 4
	// restMeasurements is how long the search pauses after the link has carried all downloads.
	restMeasurements = 15
)

// A limit searches for the smallest number of downloads that fills the link, whose capacity is unknown.
type limit struct {
	turns  float64
	raised bool   // the last change was an increase
	bytes  uint64 // sent in the last measurement
	rest   int    // measurements until the search continues
}

// next returns the limit after a measurement in which the given bytes were sent.
//
// If the throughput has followed the last change, then the limit is the bottleneck, and doubles.
// Otherwise the link is the bottleneck, and fewer downloads would each finish sooner.
func (l limit) next(bytes uint64, waiting bool) limit {
	change := float64(bytes) - float64(l.bytes)
	if !l.raised {
		change = -change
	}
	followed := change >= significantChange*float64(l.bytes)
	switch {
	case waiting && (followed || l.rest > 0 || l.turns == minTurns):
		return limit{turns: 2 * l.turns, raised: true, bytes: bytes}
	case l.raised && followed:
		return limit{turns: l.turns, bytes: bytes, rest: restMeasurements}
	case l.rest > 0:
		return limit{turns: l.turns, bytes: bytes, rest: l.rest - 1}
	}
	return limit{turns: max(0.75*l.turns, minTurns), bytes: bytes}
}

// weightOf returns the part of a turn that a download needs. Downloads share a full link about equally,
// so one that is much slower than the fastest is limited by its reader, and leaves capacity for others.
// A weight rises only gradually, because a slow reader is the fastest while the fast ones wait.
func weightOf(previous float64, bytes, fastest uint64) float64 {
	return min(slowFactor*float64(bytes)/float64(max(fastest, 1)), previous+0.05, 1)
}
