package crew

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestPoolRunsEveryJobAndLeaksNoGoroutine(t *testing.T) {
	defer func() {
		if err := soaktest.FindLeaks(); err != nil {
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

// A job starts just as the last one ends and Close is about to return.
func TestJobsMayStartWhileThePoolCloses(t *testing.T) {
	for range 20_000 {
		p := New(1)
		var all sync.WaitGroup
		all.Go(p.Close)
		for range 4 {
			ran := make(chan struct{})
			p.Go(func() { close(ran) })
			<-ran
			runtime.Gosched()
		}
		all.Wait()
		p.Close()
	}
}
