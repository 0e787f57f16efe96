package host

import "time"

// Timeouts use the monotonic clock, which is not affected when the system time is set. A time.Time
// from time.Now carries a monotonic reading; a Unix time does not. The wall clock is used only for
// times that are written to the log.

// wallUs returns the timestamp for a command, in microseconds since the Unix epoch.
func (h *Host) wallUs() int64 { return h.wall().UnixMicro() }

// monotonicUs returns a time in microseconds that never jumps. It equals the Unix time unless the
// system time has been set since the host was created.
func (h *Host) monotonicUs() int64 {
	return h.started.UnixMicro() + time.Since(h.started).Microseconds()
}

// wallClock is time.Now without the monotonic reading.
func wallClock() time.Time { return time.Now().Round(0) }

const (
	tickInterval = 250 * time.Millisecond
	// minPause is how late a tick must be to count as a pause of the process.
	minPause = time.Second
)

// A pauseDetector holds the time of the latest tick on both clocks.
type pauseDetector struct {
	monotonic, wall time.Time
}

// tick records a tick. If the process was paused since the previous tick, it returns the time
// between the two, and otherwise 0. A pause means that the process was stopped, or that its machine
// was suspended, migrated or overloaded.
//
// The monotonic clock may stop while a machine is suspended, so the wall clock is compared too. A
// wall clock that is set forward is then mistaken for a pause, which is harmless. One that is set
// back has no effect.
func (p *pauseDetector) tick(monotonic, wall time.Time) (paused time.Duration) {
	gap := max(monotonic.Sub(p.monotonic), wall.Sub(p.wall))
	p.monotonic = monotonic
	p.wall = wall
	if gap < tickInterval+minPause {
		return 0
	}
	return gap
}
