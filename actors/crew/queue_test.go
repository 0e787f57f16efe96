package crew

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueueKeepsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(4)
		q := c.Queue(1)
		var ran []int // needs no lock, because one job runs at a time
		for i := range 5000 {
			q.Go(Func(func() { ran = append(ran, i) }))
		}
		c.Close()
		if len(ran) != 5000 || !slices.IsSorted(ran) {
			t.Errorf("%d jobs ran, in order: %v", len(ran), slices.IsSorted(ran))
		}
	})
}

// Jobs that block, either on each other or each for a short time, must not stall the queue for
// long.
func TestBlockedJobsDoNotStallQueue(t *testing.T) {
	const jobs = 1000
	for name, wait := range map[string]func(*sync.WaitGroup){
		"for each other": (*sync.WaitGroup).Wait,
		"for a disk":     func(*sync.WaitGroup) { time.Sleep(5 * time.Millisecond) },
	} {
		synctest.Test(t, func(t *testing.T) {
			c, start := New(4), time.Now()
			q := c.Queue(1)
			var begun sync.WaitGroup
			begun.Add(jobs)
			for range jobs {
				q.Go(Func(func() {
					begun.Done()
					wait(&begun)
				}))
			}
			c.Close()
			if took := time.Since(start); took > 200*time.Millisecond {
				t.Errorf("jobs that wait %s took %v of virtual time", name, took)
			}
		})
	}
}

// Jobs that leave the queue do not delay the others, and their goroutines do not stay afterwards.
func TestQueueGoesOnWithoutJobsThatLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := New(4)
		defer pool.Close()
		q := pool.Queue(1)
		release := make(chan struct{})
		const n = 100
		var started atomic.Int64
		for range n {
			q.Go(Func(func() {
				started.Add(1)
				q.Leave()
				defer q.Rejoin()
				<-release
			}))
		}
		synctest.Wait() // No time passes, so the queue cannot have noticed a stall.
		if started.Load() != n {
			t.Errorf("%d of %d jobs have started", started.Load(), n)
		}
		close(release)
		synctest.Wait()
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.working != 0 || q.surplus != 0 {
			t.Errorf("%d goroutines are counted as working, and %d as surplus", q.working, q.surplus)
		}
	})
}
