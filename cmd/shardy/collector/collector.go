// Package collector keeps a process with a small heap and much garbage from collecting many times a second.
//
// It sets GOGC for the whole process: one caller at a time.
package collector

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// Floors are the sizes up to which a heap grows between two collections, however little of it is alive. A job leaves some
// 20 KB of garbage in the orchestrator, and its input in each worker.
const (
	OrchestratorFloor = 128 << 20
	WorkerFloor       = 32 << 20
)

// gcPercent is the GOGC that lets a heap with so many live bytes grow to the floor, and a large one by half.
func gcPercent(floor, live uint64) int {
	return int(min(max(100*floor/max(live, 1), 150), 500)) - 100
}

// Pace sets the process's GOGC until ctx ends, unless the operator has. GOMEMLIMIT holds either way.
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
		if want := gcPercent(floor, live[0].Value.Uint64()); want < percent*9/10 || want > percent*11/10 { // a change stops the world
			percent = want
			debug.SetGCPercent(percent)
		}
	}
}
