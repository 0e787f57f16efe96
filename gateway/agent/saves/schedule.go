package saves

import "time"

const (
	// Interval is the usual time between two saves of a task.
	Interval = 3 * time.Minute
	// maxInterval leaves a minute for the next pause and the save, so that a power failure costs at most ten.
	maxInterval = 9 * time.Minute
	// A directory's budget for writing is bytesPerSecond, of which it can save up burstTime.
	bytesPerSecond = 2 << 20
	burstTime      = 8 * time.Minute
)

// A writeBudget is the time from which a directory may be written to again. The zero value is a full budget.
type writeBudget time.Time

func (b writeBudget) allows(now time.Time) bool { return !now.Before(time.Time(b)) }

// spend returns the budget after a write. Its debt is limited, because overdue saves do not wait for it.
func (b writeBudget) spend(bytes int64, now time.Time) writeBudget {
	ahead := max(time.Time(b).Sub(now), -burstTime) + time.Duration(bytes)*time.Second/bytesPerSecond
	return writeBudget(now.Add(min(ahead, maxInterval)))
}

// isDue reports whether to save a task that has used some time and fuel since it was last saved. intervalFuel is the
// client's wish, or 0.
func isDue(elapsed time.Duration, fuel, intervalFuel uint64, hasBudget bool) bool {
	wanted := elapsed >= Interval || intervalFuel > 0 && fuel >= intervalFuel
	return wanted && hasBudget || elapsed >= maxInterval
}
