package crew

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowQueueStopsGrowing runs jobs that hold one lock in turn, so that more goroutines do not
// make them faster.
func TestSlowQueueStopsGrowing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(2)
		defer p.Close()
		q, lock, most := p.Queue(2), make(chan struct{}, 1), 0
		var done sync.WaitGroup
		for range 10 * crowded {
			done.Add(1)
			q.Go(Func(func() {
				defer done.Done()
				lock <- struct{}{}
				q.mu.Lock()
				most = max(most, q.working)
				q.mu.Unlock()
				time.Sleep(time.Millisecond)
				<-lock
			}))
		}
		done.Wait()
		if most > crowded {
			t.Errorf("%d goroutines ran the jobs, want at most %d", most, crowded)
		}
	})
}

func TestBlockedQueueStartsEveryJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(2)
		defer p.Close()
		q, release, begun := p.Queue(2), make(chan struct{}), time.Now()
		defer close(release)
		var started sync.WaitGroup
		for range 10 * crowded {
			started.Add(1)
			q.Go(Func(func() { started.Done(); <-release }))
		}
		started.Wait()
		if took := time.Since(begun); took > time.Second {
			t.Errorf("the last job started after %s", took)
		}
	})
}
