package liveness

import (
	"context"
	"errors"
	"sync"

	"github.com/shardy-network/orchestrator/actors/host/hosttest"
)

var errDown = errors.New("the connection is down")

// valve holds the condition of one simulated connection, such as stalled or down. Faults may
// overlap, and the worst of them applies.
type valve struct {
	mu      sync.Mutex
	active  [hosttest.Down + 1]int // faults by condition; guarded by mu
	changed chan struct{}          // closed at the next change; nil if there are no waiters; guarded by mu
}

// impose applies a condition until the returned function is called.
func (v *valve) impose(c hosttest.Condition) (lift func()) {
	v.add(c, 1)
	return func() { v.add(c, -1) }
}

func (v *valve) add(c hosttest.Condition, n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.active[c] += n
	if v.changed != nil {
		close(v.changed)
		v.changed = nil
	}
}

func (v *valve) condition() hosttest.Condition {
	c, _ := v.watch()
	return c
}

// watch returns the condition, and a channel that is closed when it may have changed.
func (v *valve) watch() (hosttest.Condition, <-chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.changed == nil {
		v.changed = make(chan struct{})
	}
	for c := hosttest.Down; c > hosttest.Up; c-- {
		if v.active[c] > 0 {
			return c, v.changed
		}
	}
	return hosttest.Up, v.changed
}

// pass waits while the connection is stalled, and fails when it is down.
func (v *valve) pass(ctx context.Context) error {
	for {
		switch c, changed := v.watch(); c {
		case hosttest.Down:
			return errDown
		case hosttest.Stalled:
			select {
			case <-changed:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		default:
			return nil
		}
	}
}
