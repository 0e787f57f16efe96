package crew

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueueKeepsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(4)
		q := c.Queue(1)
		var ran []int // without a lock: one job runs at a time
		for i := range 5000 {
			q.Go(Func(func() { ran = append(ran, i) }))
		}
		c.Close()
		if len(ran) != 5000 || !slices.IsSorted(ran) {
			t.Errorf("%d jobs ran, in order: %v", len(ran), slices.IsSorted(ran))
		}
	})
}

// TestJobsThatWaitDoNotHoldUpAQueue, whether they wait for each other or each for a moment.
func TestBlockedJobsDoNotStallQueue(t *testing.T) {
	const jobs = 1000
	for name, wait := range map[string]func(*sync.WaitGroup){
		"for all others": (*sync.WaitGroup).Wait,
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
				t.Errorf("jobs that wait %s took %v of the test's clock", name, took)
			}
		})
	}
}
