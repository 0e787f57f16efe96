package dispatch

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// This file observes how long workers stay, and gives them the traits for which jobs wait (see preference.go).

const (
	// Reviews are at least minReviewUs apart, and reviewPerItemUs for each worker and run time that the last one visited.
	minReviewUs     = 250_000
	reviewPerItemUs = 25

	// Workers are suited to a task length, best first, until they have suitedWeight of the fleet's weight and would finish
	// suitedResults of the tasks that the whole fleet would. Both limit what colluders gain by staying connected.
	suitedWeight  = 1.0 / 3
	suitedResults = 0.75
	// similarChance is the fraction of those workers' mean chance to finish from which any other worker is suited too.
	similarChance = 0.8

	// An established worker has a quarter of the age of the oldest tenth, or establishedUs if that is less.
	establishedBands = 2 * bandsPerDoubling
	establishedUs    = 600_000_000
	// keepEstablishedUs is how long established workers remain a class of their own after a job last needed one.
	keepEstablishedUs = 60_000_000

	// targetSurvival is the share of the workers that stay for Stats.TaskTarget. About a tenth of the work is then lost.
	targetSurvival = 0.8
	minTaskTarget  = time.Second
	maxTaskTarget  = 10 * time.Minute
	// poorSurvival is the chance to finish a task below which Explain reports that workers leave too early.
	poorSurvival = 0.3
)

// A stay is the time for which a worker has been connected. It continues if the worker reconnects and keeps its tasks.
type stay struct {
	active    bool  // false between stays, and for borrowed workers and the referee's
	sinceUs   int64 // its beginning
	countedUs int64 // the time up to which the life table includes it
	// pausedUs is when its credits last fell to zero, as they do while the gateway waits for it to reconnect.
	pausedUs int64
	booking        // of its long tasks; see preferences.book
	taskUs   int64 // when it last received or returned a task
	proven   bool  // it has returned a result, and lost no task since except as a straggler
}

// stays is the matcher's knowledge of how long workers stay.
type stays struct {
	table            lifeTable
	lastUs, nextUs   int64 // the times of the last review and of the next one
	establishUntilUs int64 // the time until which traitEstablished is in use

	segments   *simplelru.LRU[identity, segmentBooking] // by network; see bookSegments
	forgivenUs int64                                    // how far the clock of those bookings is ahead

	// A review computes the following fields.
	ages       ageHistogram     // of the available workers
	inUse      traits           // the traits that a worker may lack
	lacking    [ageBands]traits // by the age of a worker
	longest    traits           // see preferences.longestAwaited
	needsProof bool             // a worker without stay.proven is not established
	// fewOverbooked is false if a third of the fleet is overbooked. The estimate of a length is then too high.
	fewOverbooked bool
}

// noteCredits records the start of a stay or of a pause. It compares the new credits with the old ones, so it
// MUST be called before w.credits changes.
func (s *stays) noteCredits(w *worker, credits uint32, nowUs int64) {
	switch {
	case credits == 0 && w.credits > 0:
		w.stay.pausedUs = nowUs
	case credits > 0 && !w.stay.active && !w.cap.borrowed && !w.cap.referee:
		w.stay = stay{active: true, sinceUs: nowUs, countedUs: nowUs, taskUs: nowUs}
	}
}

// count adds a worker's stay to the life table, as far as the worker is known to have been present, and returns its
// band.
func (s *stays) count(w *worker, nowUs int64) (band int) {
	if w.credits == 0 {
		nowUs = w.stay.pausedUs
	}
	ageUs := float64(nowUs - w.stay.sinceUs)
	s.table.expose(float64(w.stay.countedUs-w.stay.sinceUs), ageUs)
	w.stay.countedUs = nowUs
	return bandOf(ageUs)
}

// end records a departure.
func (s *stays) end(w *worker, nowUs int64) {
	if w.stay.active {
		s.table.departures[s.count(w, nowUs)]++
		w.stay = stay{}
	}
}

// noteRelease records the end of a task. A worker that loses a running task across a pause has left, even if it has
// come back with the same key before the gateway reported it as gone.
func (s *stays) noteRelease(l *lease, returned bool, nowUs int64) {
	w := l.worker
	w.stay.taskUs = nowUs
	straggled := l.task.asked
	w.stay.proven = returned || w.stay.proven && straggled
	ranAcrossPause := l.task.started && l.fromUs < w.stay.pausedUs
	if !returned && ranAcrossPause {
		s.end(w, nowUs)
		s.noteCredits(w, w.credits, nowUs)
	}
}

// lacks returns the traits in use that a worker does not have. A worker without a stay, such as a borrowed one,
// has no known age. It counts as suited to tasks of any length, but not as established.
func (s *stays) lacks(w *worker, nowUs int64) traits {
	if s.inUse == 0 || !w.stay.active {
		return s.inUse & traitEstablished
	}
	lacking := s.lacking[bandOf(float64(nowUs-w.stay.sinceUs))]
	if s.needsProof && !w.stay.proven {
		lacking |= traitEstablished
	}
	if s.fewOverbooked && w.stay.overbooked(nowUs) || s.hasTooManySegments(w, nowUs) {
		lacking |= lengthTraits | traitWithinShare
	}
	return lacking & s.inUse
}

// reviewStays updates the traits of the workers and the preferences of the jobs, if that is due.
func (m *Matcher) reviewStays() {
	s := m.stays
	if m.clock.nowUs < s.nextUs {
		return
	}
	s.nextUs = m.clock.nowUs + minReviewUs
	s.table.update(float64(m.clock.nowUs - s.lastUs))
	s.lastUs = m.clock.nowUs
	if s.table.stable() && s.inUse == 0 && m.clock.nowUs >= s.establishUntilUs {
		return
	}
	workers := slices.Collect(membersOf(slices.SortedFunc(maps.Values(m.index.buckets), compareCapacity)))
	proven, untested := s.survey(workers, m.clock.nowUs)
	s.forgiveSegments(m.fleet.all, m.clock.nowUs)
	before := s.inUse
	s.inUse = 0
	clear(s.lacking[:])
	visited := len(workers)
	if !s.table.stable() {
		visited += s.classifyLengths(m.watch.cohorts, before)
	}
	s.classifyLeftOver(m.preferences.longestAwaited())
	if m.clock.nowUs < s.establishUntilUs {
		s.classifyEstablished(&proven, &untested)
	}
	s.nextUs = max(s.nextUs, m.clock.nowUs+int64(visited)*reviewPerItemUs)
	for _, w := range workers {
		m.roster.updateTraits(w)
	}
	m.backlog.reviewPreferences()
}

// membersOf yields the workers of some buckets.
func membersOf(buckets []*bucket) iter.Seq[*worker] {
	return func(yield func(*worker) bool) {
		for _, p := range buckets {
			for _, c := range p.all {
				for _, w := range c.members {
					if !yield(w) {
						return
					}
				}
			}
		}
	}
}

// survey brings the life table and the ages up to date, and returns the ages of the proven workers and of the others
// that hold a task. The members of a network share its weight, so further keys add none.
func (s *stays) survey(workers []*worker, nowUs int64) (proven, untested ageHistogram) {
	clear(s.ages[:])
	var overbooked int64
	for _, w := range workers {
		if !w.stay.active {
			continue
		}
		band := s.count(w, nowUs)
		weight := w.peers.tally.cores / int64(len(w.peers.members))
		s.ages[band] += weight
		if w.stay.overbooked(nowUs) {
			overbooked += weight
		}
		if w.stay.proven {
			proven[band] += weight
		} else if w.inflight > 0 {
			untested[band] += weight
		}
	}
	s.fewOverbooked = 3*overbooked < s.ages.weightFrom(0)
	s.table.update(0)
	return proven, untested
}

// classifyLengths finds the ages that are unsuited to the tasks of each cohort. It returns the run times that it
// visited. A trait comes into use when some worker lacks it. It then remains, because each change moves the waiting
// jobs.
func (s *stays) classifyLengths(cohorts map[cohortKey]*cohort, usedBefore traits) (visited int) {
	var done traits
	for key, c := range cohorts {
		visited += len(c.groups)
		c.estimateLength()
		trait, lengthUs := lengthTrait(c.lengthMs)
		if key.segment && trait != 0 { // A chunk has many draws, so even a moderate excess of colluders spoils it.
			s.inUse |= trait | traitWithinShare
		}
		if trait&^done == 0 {
			continue
		}
		done |= trait
		for _, band := range unsuitedBands(&s.table, &s.ages, lengthUs) {
			s.lacking[band] |= trait
			if s.ages[band] > 0 || usedBefore&trait != 0 {
				s.inUse |= trait | traitWithinShare
			}
		}
	}
	return visited
}

// unsuitedBands returns the ages at which workers are clearly less likely than others to finish a task.
func unsuitedBands(t *lifeTable, ages *ageHistogram, lengthUs float64) []int {
	var chance [ageBands]float64
	var allResults float64
	bands := make([]int, ageBands)
	for band := range bands {
		bands[band] = band
		// The task may have to wait for another one at its worker.
		chance[band] = (t.survival(band, lengthUs) + t.survival(band, 2*lengthUs)) / 2
		allResults += chance[band] * float64(ages[band])
	}
	slices.SortStableFunc(bands, func(a, b int) int { return cmp.Compare(chance[b], chance[a]) })
	allWeight := float64(ages.weightFrom(0))
	var weight, results float64
	for len(bands) > 0 && (weight < suitedWeight*allWeight || results < suitedResults*allResults) {
		weight += float64(ages[bands[0]])
		results += chance[bands[0]] * float64(ages[bands[0]])
		bands = bands[1:]
	}
	return slices.DeleteFunc(bands, func(band int) bool { return chance[band]*weight >= similarChance*results })
}

// classifyLeftOver gives traitLeftOver to the ages that are unsuited to the longest tasks.
func (s *stays) classifyLeftOver(longest traits) {
	s.longest = longest
	if longest == 0 {
		return
	}
	s.inUse |= traitLeftOver
	for band, lacking := range s.lacking {
		if lacking&longest == 0 {
			s.lacking[band] |= traitLeftOver
		}
	}
}

// classifyEstablished decides which workers are established. Age alone decides until a third of the old workers with
// tasks are proven, because liars answer long before honest workers have finished their first tasks.
func (s *stays) classifyEstablished(proven, untested *ageHistogram) {
	oldest := max(s.ages.oldest(0.1), proven.oldest(0.1))
	if proven.weightFrom(0) == 0 {
		// Without a proven worker, nothing rules out that new attackers are more than nine tenths of the fleet. The
		// oldest tenth would then include some of them, so the oldest worker sets the age.
		oldest = s.ages.oldest(0)
	}
	first := min(max(oldest-establishedBands, 0), bandOf(establishedUs))
	for band := range first {
		s.lacking[band] |= traitEstablished
	}
	s.needsProof = 2*proven.weightFrom(first) > untested.weightFrom(first)
	s.inUse |= traitEstablished
}

// taskTarget returns the value of Stats.TaskTarget.
func (s *stays) taskTarget() time.Duration {
	fits := func(d time.Duration) bool {
		return s.table.meanSurvival(&s.ages, float64(d.Microseconds())) >= targetSurvival
	}
	if s.table.stable() || fits(maxTaskTarget) {
		return 0
	}
	target := minTaskTarget
	for fits(2 * target) {
		target *= 2
	}
	return target
}

// explainDepartures names the remedy if even the suited workers rarely stay for a task of the given length.
// Otherwise it returns "". Clients recognise the line by its first four words.
func (s *stays) explainDepartures(lengthMs uint64, segment bool) string {
	if s.table.stable() {
		return ""
	}
	trait, _ := lengthTrait(lengthMs)
	suited := s.ages
	for band, lacking := range s.lacking {
		if lacking&trait != 0 {
			suited[band] = 0
		}
	}
	if s.table.meanSurvival(&suited, 1000*float64(lengthMs)) >= poorSurvival {
		return ""
	}
	length := time.Duration(math.Ceil(float64(lengthMs)/1000)) * time.Second
	parts, flags := "chunks", "--chunk-size, --split lines=N or --chunk-samples"
	if segment {
		parts, flags = "segments", "--segment"
	}
	return fmt.Sprintf("workers leave too early: most do not stay for the %v or more that such a task takes; use %s of at most %v "+
		"(%s), or connect workers that stay", length, parts, cmp.Or(s.taskTarget(), maxTaskTarget), flags)
}
