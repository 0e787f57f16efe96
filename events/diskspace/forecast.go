package diskspace

import (
	"fmt"
	"math"
	"slices"
)

const (
	hoursPerDay = 24
	// shortPeriod is in hours. It is longer than the cycles of compaction and retention.
	shortPeriod = 4
	// trendPeriods is the number of periods whose median growth is the trend. A single upload or deletion changes at
	// most two of them, and so cannot set the median of five.
	trendPeriods = 5
	// historyHours is the number of samples that a forecast uses. The growth of the oldest day needs the day before it.
	historyHours = (trendPeriods + 1) * hoursPerDay
	// horizonDays is the longest forecast that is put into words as a number.
	horizonDays = 365
)

// A Forecast says when a disk will have only its reserve left.
type Forecast struct {
	Name string  // the name of the Disk
	Days float64 // 0 if the disk is full, and +Inf if its use is not growing
}

// String returns the forecast as a sentence, without a capital or a period.
func (f Forecast) String() string {
	disk := "the disk of the " + f.Name + " directory"
	switch {
	case math.IsInf(f.Days, 1):
		return disk + " is not filling up"
	case f.Days > horizonDays:
		return disk + " will last for more than a year"
	case f.Days >= 1.5:
		return fmt.Sprintf("%s will be full in about %.0f days", disk, f.Days)
	case f.Days >= 1:
		return disk + " will be full in about a day"
	case f.Days > 0:
		return disk + " will be full within a day"
	}
	return disk + " is full"
}

// forecast returns the forecast for a disk, or false if its history covers less than a day. Each element of hours is
// the most bytes that were available during one hour, oldest first.
//
// Only the rate comes from the history. The space that is left is the present one, so the forecast follows an upload,
// a deletion or an enlargement at once.
func forecast(d Disk, hours []int64) (Forecast, bool) {
	left := d.available() - d.Reserve
	if left <= 0 {
		return Forecast{Name: d.Name}, true
	}
	if len(hours) <= hoursPerDay {
		return Forecast{}, false
	}
	rate := dailyGrowth(hours)
	if rate <= 0 {
		return Forecast{Name: d.Name, Days: math.Inf(1)}, true
	}
	return Forecast{Name: d.Name, Days: float64(left) / rate}, true
}

// dailyGrowth returns the bytes by which the use of a disk grows in a day. The hours must span more than a day.
//
// It is the higher of two trends. That of short periods notices a new, steady load within a day. It would mistake a
// load that pauses or is cleaned up every night for one that continues, so it is limited to the net growth of the last
// day. That of whole days notices work that comes in daily batches, each of which looks like a single upload.
func dailyGrowth(hours []int64) float64 {
	const periodsPerDay = hoursPerDay / shortPeriod
	short := peaks(hours, shortPeriod)
	lastDay := short[periodsPerDay] - short[0]
	recent := min(medianGrowth(short)*periodsPerDay, lastDay)
	return max(recent, medianGrowth(peaks(hours, hoursPerDay)))
}

// peaks divides the hours into periods, and returns the most space that was available in each, newest first. Space
// that is taken and released within a period, as by a compaction, does not lower its peak.
func peaks(hours []int64, period int) []float64 {
	var all []float64
	for end := len(hours); end > 0; end -= period {
		all = append(all, float64(slices.Max(hours[max(end-period, 0):end])))
	}
	return all
}

// medianGrowth returns the median of the space that was lost in the latest periods, given their peaks, newest first.
// A period before the beginning of the history counts as one without growth.
func medianGrowth(peaks []float64) float64 {
	lost := make([]float64, trendPeriods)
	for i := range min(trendPeriods, len(peaks)-1) {
		lost[i] = peaks[i+1] - peaks[i]
	}
	slices.Sort(lost)
	return lost[trendPeriods/2]
}
