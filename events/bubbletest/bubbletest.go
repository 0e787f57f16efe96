// Package bubbletest runs tests in a testing/synctest bubble without crashing the race detector.
//
// In Go 1.26, all timers of a bubble share one context of the race detector, and a timer that is
// already due runs on the thread that sets it or receives from it. Two such timers on two CPUs end
// the process with a segmentation fault (golang/go#78156). Tests cannot avoid them, because gRPC and
// libp2p create them too.
//
// This package is not offered to other programs, and may change in any release.
package bubbletest

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

// Run is synctest.Test. With the race detector, the whole process uses one CPU while any bubble is
// running. Races are still found, because the detector does not need accesses to overlap in time.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if soaktest.Race {
		defer useOneCPU()()
	}
	synctest.Test(t, test)
}

// GOMAXPROCS belongs to the process, so parallel tests share this state.
var (
	mu      sync.Mutex
	bubbles int // the number of bubbles that are running
	procs   int // GOMAXPROCS before the first of them began
)

func useOneCPU() (restore func()) {
	mu.Lock()
	defer mu.Unlock()
	if bubbles++; bubbles == 1 {
		procs = runtime.GOMAXPROCS(1)
	}
	return func() {
		mu.Lock()
		defer mu.Unlock()
		if bubbles--; bubbles == 0 {
			runtime.GOMAXPROCS(procs)
		}
	}
}
