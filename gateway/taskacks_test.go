package gateway

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors"
)

// TestAcksWaitForTheirResults: who is overtaken is not told, everybody else is, after the same pause.
func TestTaskAcksAreDelayedUntilResultOrTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type forwarded struct {
			token uint64
			at    time.Duration // when it came
			after time.Duration // until it was told
		}
		var mu sync.Mutex
		var got []forwarded
		begin := time.Now()
		a := newAckDelayer(func(x actors.Task, at time.Time) {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, forwarded{x.Token, at.Sub(begin), time.Since(at)})
		})
		add := func(token uint64, timeout time.Duration) {
			a.add(actors.Task{Token: token, AckDeadlineUs: time.Now().Add(timeout).UnixMicro()})
		}
		add(1, time.Minute)
		add(2, time.Minute)
		time.Sleep(20 * time.Millisecond)
		add(3, time.Minute)
		add(4, time.Second) // its slot cannot wait
		if at := a.cancel(1); !at.Equal(begin) {
			t.Errorf("the first came %v after it came", at.Sub(begin))
		}
		if at := a.cancel(5); !at.IsZero() {
			t.Errorf("one that never came waits since %v", at)
		}
		time.Sleep(time.Second)
		add(6, time.Minute)
		a.close()
		mu.Lock()
		defer mu.Unlock()
		want := []forwarded{{4, 20 * time.Millisecond, 0}, {2, 0, ackDelay}, {3, 20 * time.Millisecond, ackDelay}, {6, time.Second + 20*time.Millisecond, 0}}
		if !slices.Equal(got, want) {
			t.Errorf("told %v, want %v", got, want)
		}
		if at := a.cancel(2); !at.IsZero() {
			t.Error("one that was told still waits")
		}
		if len(a.queue) > 0 || len(a.pending) > 0 {
			t.Errorf("%d are kept", len(a.queue))
		}
	})
}
