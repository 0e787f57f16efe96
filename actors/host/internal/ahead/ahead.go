// Package ahead lets the entities of a cluster member continue before a remote log has confirmed their appends.
//
// A Writer queues the appends of all shards and sends them in batches, one batch at a time. The appends of one
// ownership of a shard form a Chain, in which each append may depend on all earlier ones. The Writer guarantees that:
//
//   - The log executes the appends of a chain in order, and none after one that has failed. The appends that are
//     written are therefore always a prefix of their chain.
//   - Every outcome is definite. A batch whose outcome is unknown is sent again until the log answers, and the log
//     recognises the appends that it already has. The only exception is ErrStopped.
//   - Outcomes are reported one at a time, in the order in which the appends were queued.
package ahead

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/actors/host/internal/hosterr"
	"github.com/shardy-network/orchestrator/events"
)

// MaxSize is the largest append that a chain accepts, as events.Chained.Size counts it.
const MaxSize = events.MaxAppendBytes / 4

// maxQueuedBytes limits the total size of the appends without an outcome.
const maxQueuedBytes = 16 << 20

var (
	// ErrBroken is the error of the appends that follow a failed one in their chain.
	ErrBroken = fmt.Errorf("%w: %w", hosterr.ErrFenced, events.ErrSkipped)
	// ErrNoSpace is returned for an append that is larger than MaxSize, or while the queue is full.
	ErrNoSpace = errors.New("no space for the append in the queue")
)

// An Owner learns what has become of an append. Its methods run on the goroutine of Writer.Run, and MUST NOT block.
type Owner interface {
	// Delayed is called whenever the log turns out to be unavailable while the append has no outcome.
	Delayed(err error)
	// Finished is called once, with the location of the durable events or with the reason why they were not written.
	Finished(at events.Appended, err error)
}

// A Writer sends the appends of chains to a log. Its methods, and those of its chains and tickets, are safe for
// concurrent use.
type Writer struct {
	log  events.Chainer
	wake chan struct{} // capacity 1; signalled when the queue is no longer empty

	mu      sync.Mutex // guards the fields below, and those of all chains and tickets
	queue   []*Ticket  // the appends without an outcome, oldest first
	bytes   int        // their total size
	chains  int        // the number of chains created
	outage  *outage    // the next outage
	stopped bool
}

// An outage is a failed attempt to reach the log.
type outage struct {
	began chan struct{}
	err   error // set before began is closed
}

// A Chain is a sequence of appends that share a condition, and in which each may depend on all earlier ones.
type Chain struct {
	w       *Writer
	id      int
	fence   events.Batch
	onBreak func()
	last    *Ticket // the newest append, until it has an outcome
	broken  bool    // an append has failed; only Writer.Run sets it
}

// A Ticket stands for an append that a chain has accepted.
type Ticket struct {
	chain   *Chain
	parts   [2]events.Batch // the fence and the events
	size    int
	owner   Owner // nil once the append has an outcome
	err     error
	waiters []func(error)
}

// NewWriter returns a writer that sends nothing until Run is called.
func NewWriter(log events.Chainer) *Writer {
	return &Writer{log: log, wake: make(chan struct{}, 1), outage: &outage{began: make(chan struct{})}}
}

// NewChain returns a chain whose appends are conditional on the expectation of fence. When the first of them fails,
// onBreak is called before anyone else learns of that. It MUST NOT block.
func (w *Writer) NewChain(fence events.Batch, onBreak func()) *Chain {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.chains++
	return &Chain{w: w, id: w.chains, fence: fence, onBreak: onBreak}
}

// Append queues an append, whose expectation must be a revision or events.Absent, and keeps its events. It does not
// block. If it returns an error, the append is not queued and owner is never called.
func (c *Chain) Append(b events.Batch, owner Owner) (*Ticket, error) {
	t := &Ticket{chain: c, parts: [2]events.Batch{c.fence, b}, owner: owner}
	t.size = events.Chained{Parts: t.parts[:]}.Size()
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.stopped:
		return nil, hosterr.ErrStopped
	case c.broken:
		return nil, ErrBroken
	case t.size > MaxSize || w.bytes+t.size > maxQueuedBytes:
		return nil, ErrNoSpace
	}
	w.queue = append(w.queue, t)
	w.bytes += t.size
	c.last = t
	if len(w.queue) == 1 {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
	return t, nil
}

// Then calls f with the error of the append once its owner has been told, or at once if that has happened. f MUST NOT
// block.
func (t *Ticket) Then(f func(error)) {
	mu := &t.chain.w.mu
	mu.Lock()
	if t.owner != nil {
		t.waiters = append(t.waiters, f)
		mu.Unlock()
		return
	}
	mu.Unlock()
	f(t.err)
}

// Then calls f when all appends that the chain has accepted so far have an outcome. The error is nil if all were
// written. f MUST NOT block.
func (c *Chain) Then(f func(error)) {
	c.w.mu.Lock()
	last, broken := c.last, c.broken
	c.w.mu.Unlock()
	switch {
	case last != nil:
		last.Then(func(err error) {
			if err != nil {
				err = ErrBroken
			}
			f(err)
		})
	case broken:
		f(ErrBroken)
	default:
		f(nil)
	}
}

// Wait is like Then, but blocks. If the log turns out to be unavailable first, it returns that error.
func (c *Chain) Wait() error {
	c.w.mu.Lock()
	next := c.w.outage
	c.w.mu.Unlock()
	done := make(chan error, 1)
	c.Then(func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-next.began:
		return next.err
	}
}

// Then calls f when all appends that were queued so far have an outcome. f MUST NOT block.
func (w *Writer) Then(f func()) {
	w.mu.Lock()
	var last *Ticket
	if n := len(w.queue); n > 0 {
		last = w.queue[n-1]
	}
	w.mu.Unlock()
	if last == nil {
		f()
		return
	}
	last.Then(func(error) { f() })
}

// Run sends the appends until ctx is done. After the try-th consecutive failure to reach the log, counted from 0, it
// calls awaitLog, which returns true when it is time to try again and false to give up. In the end, the remaining
// appends fail with ErrStopped.
func (w *Writer) Run(ctx context.Context, awaitLog func(err error, try int) bool) {
	defer w.stop()
	for {
		tickets, appends := w.nextBatch()
		if len(tickets) == 0 {
			select {
			case <-w.wake:
				continue
			case <-ctx.Done():
				return
			}
		}
		outcomes, ok := w.send(ctx, appends, awaitLog)
		if !ok {
			return
		}
		for _, t := range tickets {
			o := events.Outcome{Err: ErrBroken}
			if len(appends) > 0 && &appends[0].Parts[0] == &t.parts[0] {
				o = outcomes[0]
				appends = appends[1:]
				outcomes = outcomes[1:]
			}
			w.finish(t, o)
		}
	}
}

// nextBatch returns as many of the oldest tickets as fit into one call, and their appends. It omits the appends of
// broken chains, because the log remembers a failure only for the duration of a call.
func (w *Writer) nextBatch() (tickets []*Ticket, appends []events.Chained) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, size := 0, 0
	for ; n < len(w.queue) && size+w.queue[n].size <= events.MaxAppendBytes; n++ {
		size += w.queue[n].size
	}
	tickets = slices.Clone(w.queue[:n])
	appends = make([]events.Chained, 0, n)
	for _, t := range tickets {
		if !t.chain.broken {
			appends = append(appends, events.Chained{Chain: t.chain.id, Parts: t.parts[:]})
		}
	}
	return tickets, appends
}

// send repeats a batch until the log has answered. It reports false if it gives up.
func (w *Writer) send(
	ctx context.Context, appends []events.Chained, awaitLog func(error, int) bool,
) ([]events.Outcome, bool) {
	for try := 0; len(appends) > 0; try++ {
		outcomes, err := w.log.AppendChains(ctx, appends)
		if try > 0 { // The log denies access before it looks for the earlier try, so the outcome is then still unknown.
			if i := slices.IndexFunc(outcomes, isDenied); i >= 0 {
				err = outcomes[i].Err
			}
		}
		if err == nil {
			return outcomes, true
		}
		if ctx.Err() != nil {
			return nil, false
		}
		if !errors.Is(err, events.ErrUnavailable) { // Whatever the cause, an earlier try may have been written.
			err = fmt.Errorf("%w: %w", events.ErrUnavailable, err)
		}
		w.reportOutage(err)
		if !awaitLog(err, try) {
			return nil, false
		}
	}
	return nil, true
}

func isDenied(o events.Outcome) bool { return errors.Is(o.Err, events.ErrDenied) }

// reportOutage tells the owners of all queued appends, and the callers of Wait, that the log is unavailable.
func (w *Writer) reportOutage(err error) {
	w.mu.Lock()
	o, queued := w.outage, slices.Clone(w.queue)
	w.outage = &outage{began: make(chan struct{})}
	w.mu.Unlock()
	o.err = err
	close(o.began)
	for _, t := range queued {
		t.owner.Delayed(err)
	}
}

// finish reports the outcome of the oldest append, t, and removes it from the queue.
func (w *Writer) finish(t *Ticket, o events.Outcome) {
	c := t.chain
	var at events.Appended
	switch {
	case o.Err == nil:
		at = o.At[1]
	case errors.Is(o.Err, hosterr.ErrStopped):
	case c.broken:
		o.Err = ErrBroken
	default:
		c.onBreak()
	}
	if o.Err != nil {
		w.mu.Lock()
		c.broken = true
		w.mu.Unlock()
	}
	t.owner.Finished(at, o.Err)
	w.mu.Lock()
	waiters := t.waiters
	t.owner = nil
	t.err = o.Err
	t.waiters = nil
	w.queue[0] = nil
	w.queue = w.queue[1:]
	w.bytes -= t.size
	if c.last == t {
		c.last = nil
	}
	w.mu.Unlock()
	for _, f := range waiters {
		f(o.Err)
	}
}

// stop refuses further appends, and fails those that are queued.
func (w *Writer) stop() {
	w.mu.Lock()
	w.stopped = true
	queued := slices.Clone(w.queue)
	w.mu.Unlock()
	for _, t := range queued {
		w.finish(t, events.Outcome{Err: hosterr.ErrStopped})
	}
}
