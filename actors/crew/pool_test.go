package crew

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/events/leaktest"
)

func TestPoolRunsEveryJobAndLeaksNoGoroutine(t *testing.T) {
	defer func() {
		if err := leaktest.Find(); err != nil {
			t.Error(err)
		}
	}()
	c := New(4)
	var ran atomic.Int64
	var jobs sync.WaitGroup
	for range 1000 {
		jobs.Add(1)
		c.Go(func() {
			defer jobs.Done()
			ran.Add(1)
		})
	}
	jobs.Wait()
	c.Close()
	if n := ran.Load(); n != 1000 {
		t.Fatalf("%d of 1000 jobs ran", n)
	}
}

// A job never waits for another one, however many are running.
func TestJobsDoNotWaitForEachOther(t *testing.T) {
	c := New(2)
	defer c.Close()
	const n = 50
	var all sync.WaitGroup
	all.Add(n)
	for range n {
		c.Go(func() {
			all.Done()
			all.Wait() // Each job needs all the others to have started.
		})
	}
	all.Wait()
}
