package dispatch

import "math"

const (
	// Ages are divided into bands. The first ends at firstBandUs, and the last begins after about two days.
	ageBands         = 80
	bandsPerDoubling = 4
	firstBandUs      = 250_000
	// The observations in a band lose a factor of e in memoryFactor times its age, or in minMemoryUs if that is longer.
	memoryFactor = 8
	minMemoryUs  = 600_000_000
	// minDepartures is the number of recent departures below which a fleet counts as stable.
	minDepartures = 6
)

// bandStartUs holds the age at which each band begins.
var bandStartUs = func() (starts [ageBands + 1]float64) {
	for i := range ageBands {
		starts[i+1] = firstBandUs * math.Exp2(float64(i)/bandsPerDoubling)
	}
	return starts
}()

func bandOf(ageUs float64) int {
	if ageUs < firstBandUs {
		return 0
	}
	return min(1+int(bandsPerDoubling*math.Log2(ageUs/firstBandUs)), ageBands-1)
}

// A lifeTable estimates how long workers stay from the age of their connections. It assumes no distribution: old
// connections are the best in a mixed fleet, and the worst if all workers stay for the same time.
type lifeTable struct {
	exposureUs [ageBands]float64 // the total time that connections have spent in each band
	departures [ageBands]float64

	// The method update computes the following fields.
	hazard     [ageBands]float64     // departures per microsecond
	cumulative [ageBands + 1]float64 // the integral of hazard up to the start of each band
}

// expose records that a connection has lasted from one age to another.
func (t *lifeTable) expose(fromUs, toUs float64) {
	last := bandOf(toUs)
	for i := bandOf(fromUs); i < last; i++ {
		t.exposureUs[i] += bandStartUs[i+1] - fromUs
		fromUs = bandStartUs[i+1]
	}
	t.exposureUs[last] += max(toUs-fromUs, 0)
}

// stable reports whether too few workers have left for an estimate.
func (t *lifeTable) stable() bool {
	sum := 0.0
	for _, n := range t.departures {
		sum += n
	}
	return sum < minDepartures
}

// update discounts the observations by the time that has passed, and estimates the hazards. A band with few
// observations follows the one before it, which counts as much as one connection.
func (t *lifeTable) update(passedUs float64) {
	hazard := 0.0
	for i := range ageBands {
		keep := math.Exp(-passedUs / max(memoryFactor*bandStartUs[i], minMemoryUs))
		t.exposureUs[i] *= keep
		t.departures[i] *= keep
		widthUs := bandStartUs[i+1] - bandStartUs[i]
		hazard = (t.departures[i] + hazard*widthUs) / (t.exposureUs[i] + widthUs)
		t.hazard[i] = hazard
		t.cumulative[i+1] = t.cumulative[i] + hazard*widthUs
	}
}

// survival returns the probability that a connection in the given band lasts for a further time.
func (t *lifeTable) survival(band int, furtherUs float64) float64 {
	ageUs := (bandStartUs[band] + bandStartUs[band+1]) / 2
	return math.Exp(t.hazardUpTo(ageUs) - t.hazardUpTo(ageUs+furtherUs))
}

func (t *lifeTable) hazardUpTo(ageUs float64) float64 {
	i := bandOf(ageUs)
	return t.cumulative[i] + t.hazard[i]*(ageUs-bandStartUs[i])
}

// meanSurvival returns the share of the workers that stay for a further time, or 1 if there are none.
func (t *lifeTable) meanSurvival(workers *ageHistogram, furtherUs float64) float64 {
	total := workers.weightFrom(0)
	if total == 0 {
		return 1
	}
	sum := 0.0
	for band, weight := range workers {
		sum += float64(weight) * t.survival(band, furtherUs)
	}
	return sum / float64(total)
}

// An ageHistogram holds the weight of some workers in each band.
type ageHistogram [ageBands]int64

func (h *ageHistogram) weightFrom(band int) (sum int64) {
	for _, weight := range h[band:] {
		sum += weight
	}
	return sum
}

// oldest returns the band in which the given oldest fraction of the weight begins.
func (h *ageHistogram) oldest(fraction float64) int {
	left := int64(fraction * float64(h.weightFrom(0)))
	for band := ageBands - 1; band > 0; band-- {
		left -= h[band]
		if left < 0 {
			return band
		}
	}
	return 0
}
