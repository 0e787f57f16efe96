// Package collector tunes Go's garbage collector, so that a process with a small live heap and a
// high allocation rate does not collect many times a second.
//
// It sets GOGC for the whole process, so only one call to [Pace] should run at a time.
package collector

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// These are values for the floor argument of [Pace]: the size in bytes to which the heap may grow
// between two collections when little of it is live. A job allocates about 20 KB of garbage in the
// orchestrator, and a copy of its input in each worker.
const (
	OrchestratorFloor = 128 << 20
	WorkerFloor       = 32 << 20
)

// gcPercent returns the GOGC value that lets a heap with the given live bytes grow to the floor.
// The result is clamped so that the heap may always grow by half, and never to more than five times
// its live size.
func gcPercent(floor, live uint64) int {
	return int(min(max(100*floor/max(live, 1), 150), 500)) - 100
}

// Pace adjusts GOGC to the live heap size until ctx ends, so that the heap grows to about floor
// bytes between collections, but by at least half and to at most five times its live size. It does
// nothing if the GOGC environment variable is set. GOMEMLIMIT applies in either case.
func Pace(ctx context.Context, floor uint64) {
	if os.Getenv("GOGC") != "" {
		return
	}
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	live, percent := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}, 100
	defer debug.SetGCPercent(percent)
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		metrics.Read(live)
		// Skip changes of less than 10%, because SetGCPercent stops the world.
		if want := gcPercent(floor, live[0].Value.Uint64()); want < percent*9/10 || want > percent*11/10 {
			percent = want
			debug.SetGCPercent(percent)
		}
	}
}
