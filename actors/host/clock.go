package host

import "time"

// Waiting is measured by the steady clock, which counts on whatever people and time servers do to the other: a time.Time
// of time.Now carries it, numbers since 1970 do not. The wall clock is for what goes into the log.

// wallUs is the time for commands, in µs since 1970.
func (h *Host) wallUs() int64 { return h.wall().UnixMicro() }

// steadyUs is a time in µs that never jumps. It looks like one since 1970, and is one as long as nobody sets the clock.
func (h *Host) monotonicUs() int64 {
	return h.started.UnixMicro() + time.Since(h.started).Microseconds()
}

// wallClock is time.Now without its steady clock.
func wallClock() time.Time { return time.Now().Round(0) }

const (
	tickInterval = 250 * time.Millisecond
	// standstill is how much later than it should a beat comes when this process stood still.
	minPause = time.Second
)

// pulse is the last sign of life of this process itself.
type pauseDetector struct {
	monotonic, wall time.Time
}

// beat takes the next sign of life and says for how long the process stood still before it: it was stopped, or its
// machine was suspended, moved or overloaded. While a machine is suspended its steady clock may stand still too; then the
// wall clock tells, and one that was only set forward does no harm. One that was set back says nothing.
func (p *pauseDetector) tick(monotonic, wall time.Time) (paused time.Duration) {
	gap := max(monotonic.Sub(p.monotonic), wall.Sub(p.wall))
	p.monotonic, p.wall = monotonic, wall
	if gap < tickInterval+minPause {
		return 0
	}
	return gap
}
