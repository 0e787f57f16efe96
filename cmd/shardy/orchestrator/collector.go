package orchestrator

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// heapFloor is the size up to which the heap grows between two collections, however little of it is alive. A job leaves
// some 25 KB of garbage and nothing else: by Go's default a busy orchestrator would collect six times a second.
const heapFloor = 128 << 20

// gcPercent is the GOGC that lets a heap with so many live bytes grow to the floor, and a large one by half.
func gcPercent(live uint64) int {
	return int(min(max(100*heapFloor/max(live, 1), 150), 500)) - 100
}

// paceCollector sets the process's GOGC until ctx ends, unless the operator has. GOMEMLIMIT holds either way.
func paceCollector(ctx context.Context) {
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
		if want := gcPercent(live[0].Value.Uint64()); want < percent*9/10 || want > percent*11/10 { // a change stops the world
			percent = want
			debug.SetGCPercent(percent)
		}
	}
}
