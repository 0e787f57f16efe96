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
