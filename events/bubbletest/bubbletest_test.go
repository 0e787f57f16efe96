package bubbletest

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// With synctest.Test in place of Run, this test crashes the race detector.
func TestDueTimersInManyGoroutines(t *testing.T) {
	const goroutines, timers = 8, 2000
	Run(t, func(t *testing.T) {
		var fired atomic.Int64
		var all sync.WaitGroup
		for range goroutines {
			all.Go(func() {
				for range timers {
					time.AfterFunc(0, func() { fired.Add(1) })
					<-time.After(0)
				}
			})
		}
		all.Wait()
		synctest.Wait()
		if got := fired.Load(); got != goroutines*timers {
			t.Errorf("%d timers fired, want %d", got, goroutines*timers)
		}
	})
}

func TestCPUsReturnAfterTheLastBubble(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	endFirst, endSecond := useOneCPU(), useOneCPU()
	endFirst()
	if got := runtime.GOMAXPROCS(0); got != 1 {
		t.Errorf("GOMAXPROCS is %d while a bubble is running, want 1", got)
	}
	endSecond()
	if got := runtime.GOMAXPROCS(0); got != 3 {
		t.Errorf("GOMAXPROCS is %d after the last bubble, want 3", got)
	}
}
