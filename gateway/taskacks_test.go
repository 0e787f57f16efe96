package gateway

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/bubbletest"
)

// An acknowledgement whose result arrives first is dropped. All others are forwarded after the same
// delay.
func TestTaskAcksAreDelayedUntilResultOrTimeout(t *testing.T) {
	t.Parallel()
	bubbletest.Run(t, func(t *testing.T) {
		type forwarded struct {
			token uint64
			at    time.Duration // arrival time
			after time.Duration // delay until it was forwarded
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
		add(4, time.Second) // Its deadline is too close for a delay.
		if at := a.cancel(1); !at.Equal(begin) {
			t.Errorf("cancel returned an arrival time that is off by %v", at.Sub(begin))
		}
		if at := a.cancel(5); !at.IsZero() {
			t.Errorf("cancel of an unknown token returned %v, want the zero time", at)
		}
		time.Sleep(time.Second)
		add(6, time.Minute)
		a.close()
		mu.Lock()
		defer mu.Unlock()
		want := []forwarded{{4, 20 * time.Millisecond, 0}, {2, 0, ackDelay}, {3, 20 * time.Millisecond, ackDelay}, {6, time.Second + 20*time.Millisecond, 0}}
		if !slices.Equal(got, want) {
			t.Errorf("forwarded %v, want %v", got, want)
		}
		if at := a.cancel(2); !at.IsZero() {
			t.Error("a forwarded acknowledgement is still pending")
		}
		if len(a.queue) > 0 || len(a.pending) > 0 {
			t.Errorf("%d acknowledgements are still queued after close", len(a.queue))
		}
	})
}
