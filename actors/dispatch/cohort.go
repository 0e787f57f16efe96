package dispatch

import (
	"cmp"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/verification/quorum"
)

// A cohort holds the run times of similar tasks: those of one pipeline stage or, outside pipelines,
// those of one tenant with the same module, shared data and requirements.
//
// It keeps one time for each identity group, however many results the group returns. Workers that
// answer instantly thus cannot lower the usual time below that of an honest group, unless they are
// two thirds of the groups.
type cohort struct {
	groups   map[identity]*groupTimes
	placed   uint64 // number of tasks so far
	bytes    uint64 // total size of their inputs
	lengthMs uint64 // see estimateLength
	measured bool   // lengthMs is more than a lower bound
	bypass   bool   // its late tasks are moved
	recalled bool   // Unmeasured has reported it
	removed  bool   // no longer in watch.cohorts

	longestMs uint64 // the longest time for which any of its tasks has been seen running
	returned  bool   // one of its tasks has had a result

	usual      usualTime // valid if usualCheck equals watch.check
	usualCheck uint64
}

// cohortKey holds the fields that the jobs of a cohort have in common.
type cohortKey struct {
	tenant, pool, module, pipeline string
	stage, tier                    uint32
	fuel, memory                   uint64
	data                           dataset
	bypass, segment                bool
}

func (t *terms) cohortKey() cohortKey {
	fuel := t.fuel
	if t.segment { // Its limit varies with the size of its state.
		fuel = maxSizeOf(sizeClassFloor(fuel))
	}
	return cohortKey{
		tenant: t.tenant, pool: t.pool, module: t.module, pipeline: t.pipeline, stage: t.stage, tier: t.tier,
		fuel: fuel, memory: t.memory, data: t.data, bypass: t.bypass, segment: t.segment,
	}
}

// groupTimes holds the run times of one identity group in a cohort.
type groupTimes struct {
	tasks    int   // tasks that the group holds
	usedUs   int64 // when a task last ended
	finished bool  // whether a run time has been measured
	// longestMs is the longest recent run time. It decays with each result, so that a first task,
	// which includes the compilation of the module, is forgotten in time.
	longestMs uint64
	meanMs    uint64 // moving average of its run times
	fuelPerMs uint64 // benchmarked speed of the worker that finished last

	runningMs    uint64 // age of its oldest running task in the check with the number runningCheck
	runningCheck uint64
}

// usualTime describes the time within which two thirds of a cohort's groups finish a task.
type usualTime struct {
	ms     uint64
	fuel   uint64 // the same quantile of each group's time multiplied by its benchmarked speed
	groups int    // groups that have finished a task; 0 if they are too few to judge by
}

const (
	// minGroups is the number of groups that must have finished a task, unless the fleet is smaller.
	// With fewer, a minority of colluders would too often be two thirds of them by chance.
	minGroups = 8
	// longestDecay is the inverse of the share by which groupTimes.longestMs shrinks per result.
	longestDecay = 64
	// keepTimesUs is how long the times of a group that holds no task are kept.
	keepTimesUs = 10 * 60 * 1_000_000
	// maxScale limits the factor by which a large input extends the usual time.
	maxScale = 1000
)

// twoThirds returns two thirds of n, rounded up.
func twoThirds(n int) int { return (2*n + 2) / 3 }

// findCohort returns the cohort of the jobs with these terms, or nil if there is none.
func (x *watch) findCohort(t *terms) *cohort {
	if t.cohort == nil || t.cohort.removed {
		t.cohort = x.cohorts[t.cohortKey()]
	}
	return t.cohort
}

// cohortOf is like findCohort, but creates the cohort if necessary.
func (x *watch) cohortOf(t *terms) *cohort {
	if x.findCohort(t) == nil {
		t.cohort = &cohort{groups: make(map[identity]*groupTimes), bypass: t.bypass}
		x.cohorts[t.cohortKey()] = t.cohort
	}
	return t.cohort
}

// lengthMs returns the estimated run time of the tasks with these terms, or 0 if it is unknown.
func (x *watch) lengthMs(t *terms) uint64 {
	if c := x.findCohort(t); c != nil {
		return c.lengthMs
	}
	return 0
}

// estimateLength sets lengthMs to the median of the groups' run times. A running or lost attempt gives only a lower
// bound, so it counts if it raises the estimate. Until a task has finished, the longest attempt is the estimate.
func (c *cohort) estimateLength() {
	var times, bounds []uint64
	for _, g := range c.groups {
		if g.finished {
			times = append(times, g.meanMs)
		} else {
			bounds = append(bounds, g.runningMs)
		}
	}
	c.measured = len(times) > 0
	if !c.measured {
		c.lengthMs = slices.Max(append(bounds, c.lengthMs))
		return
	}
	slices.Sort(times)
	finishedMs := times[len(times)/2]
	times = append(times, slices.DeleteFunc(bounds, func(ms uint64) bool { return ms <= finishedMs })...)
	slices.Sort(times)
	// A new class of lengths moves all waiting jobs to another queue, so small changes are ignored.
	ms := times[len(times)/2]
	differsByAnEighth := 8*ms < 7*c.lengthMs || 8*ms > 9*c.lengthMs
	if differsByAnEighth {
		c.lengthMs = ms
	}
}

// add counts a task that a worker has received, and returns the times of the worker's group.
func (c *cohort) add(holder identity, input uint64) *groupTimes {
	g := c.group(holder)
	g.tasks++
	c.placed++
	c.bytes += input
	return g
}

// group returns the times of a worker's group, creating them if necessary.
func (c *cohort) group(holder identity) *groupTimes {
	id := identity{group: quorum.PrimaryPart(holder.group)}
	if id.group == "" {
		id.key = holder.key
	}
	g := c.groups[id]
	if g == nil {
		g = new(groupTimes)
		c.groups[id] = g
	}
	return g
}

func (g *groupTimes) record(ms, fuelPerMs uint64) {
	g.meanMs = (3*cmp.Or(g.meanMs, ms) + ms) / 4
	g.finished = true
	g.fuelPerMs = fuelPerMs
	decayMs := (g.longestMs + longestDecay - 1) / longestDecay // rounded up, so that short times decay too
	g.longestMs = max(ms, g.longestMs-decayMs)
}

// usualTime returns the cohort's usual time in the given check. A group that has not finished a
// task counts as slower than all others, and one whose task is still running as at least that slow.
// If the tasks become longer for all workers, none of them is therefore late. fleet is the number
// of groups that could take such a task.
func (c *cohort) usualTime(check uint64, fleet int) usualTime {
	if c.usualCheck == check {
		return c.usual
	}
	c.usualCheck = check
	c.usual = usualTime{}
	var times, fuels []uint64
	asked := 0
	for _, g := range c.groups {
		if g.finished || g.tasks > 0 {
			asked++
		}
		if !g.finished {
			continue
		}
		ms := g.longestMs
		if g.runningCheck == check {
			ms = max(ms, g.runningMs)
		}
		fuel := min(ms, math.MaxUint32) * min(g.fuelPerMs, math.MaxUint32)
		times = append(times, ms)
		fuels = append(fuels, fuel)
	}
	need := max(twoThirds(asked), min(twoThirds(fleet), minGroups), 1)
	if len(times) >= need {
		slices.Sort(times)
		slices.Sort(fuels)
		c.usual = usualTime{ms: times[need-1], fuel: fuels[need-1], groups: len(times)}
	}
	return c.usual
}

// expectedMs returns the time that a task should take: the usual time, extended if the worker's
// benchmark was slower than usual or the input is larger than average. It is never less than the
// time that the worker's group has needed before.
func (c *cohort) expectedMs(u usualTime, g *groupTimes, fuelPerMs, input uint64) uint64 {
	ms := max(u.ms, queuedMs(u.fuel, fuelPerMs), g.longestMs)
	return scaleUp(ms, input, c.bytes/c.placed)
}

// scaleUp returns ms multiplied by a/b if that ratio is known and above 1, and otherwise ms.
func scaleUp(ms, a, b uint64) uint64 {
	if b == 0 || a <= b {
		return ms
	}
	const unit = 16 // the ratio is computed in sixteenths
	ratio := min(min(a, math.MaxUint64/unit)*unit/b, maxScale*unit)
	return min(min(ms, math.MaxUint32)*max(ratio, unit)/unit, math.MaxUint32)
}

// forgetOldTimes removes the groups that have held no task for a long time, and the cohorts that
// have no group left.
func (x *watch) forgetOldTimes(nowUs int64) {
	for key, c := range x.cohorts {
		for id, g := range c.groups {
			if g.tasks == 0 && (!g.finished || nowUs-g.usedUs > keepTimesUs) {
				delete(c.groups, id)
			}
		}
		if len(c.groups) == 0 {
			c.removed = true
			c.groups = nil
			delete(x.cohorts, key)
		}
	}
}
