package orchestrator

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// closers holds the functions that close the components of a process. All parts of the process share
// one list, because a component may use any that was opened before it. It is not safe for concurrent use.
type closers []func() error

func (c *closers) add(f func() error) { *c = append(*c, f) }

// run calls f in a new goroutine. Closing cancels f's context and waits for f to return.
func (c *closers) run(f func(context.Context)) {
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	c.add(func() error {
		stop()
		running.Wait()
		return nil
	})
}

// closeAll closes everything that was opened, in reverse order.
func (c *closers) closeAll() error {
	var err error
	for _, f := range slices.Backward(*c) {
		err = errors.Join(err, f())
	}
	*c = nil
	return err
}
