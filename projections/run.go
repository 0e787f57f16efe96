package projections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/logread"
)

// projectionRun is the state of one running projection.
type projectionRun struct {
	p    Projection
	log  Log
	feed *feed // nil if the projection always uses its own tail
	opts Options
	// drops is set by attempt, before it starts a tail.
	drops logread.Drops

	mu     sync.Mutex // guards the following fields
	status Status
	// behindSince is when the watchdog first saw the projection behind the head of the log. It is
	// zero if the projection is not behind.
	behindSince   time.Time
	lag           lagMeter
	advanced      chan struct{} // closed and replaced when the projection's position changes
	waiters       int           // the number of callers in waitFor
	waiterArrived chan struct{} // capacity 1; signalled when a caller enters waitFor
	rate          rateMeter
	rebuilds      []chan error            // one reply channel for each pending rebuild request
	stop          context.CancelCauseFunc // ends the current attempt, or the rest of a Standby
	src           source
	neededAt      time.Time // when a Standby last stopped resting, or a caller of waitFor last had to wait
}

func newProjectionRun(p Projection, log Log, o Options) *projectionRun {
	return &projectionRun{
		p: p, log: log, opts: o.forProjection(p), advanced: make(chan struct{}), waiterArrived: make(chan struct{}, 1),
		status: Status{Name: p.Name(), Position: p.Position()},
	}
}

// loop follows the log and retries after failures, until ctx is done or the log is closed.
func (r *projectionRun) loop(ctx context.Context) error {
	failures := 0 // since the projection last advanced
	for {
		if s, ok := r.p.(Standby); ok {
			r.rest(ctx, s)
		}
		before := r.p.Position()
		err := r.attempt(ctx)
		if skipper, ok := r.p.(Skipper); ok && errors.Is(err, events.ErrDropped) {
			err = r.skipToHorizon(ctx, skipper)
			if err == nil {
				continue
			}
		}
		switch {
		case ctx.Err() != nil:
			r.answerRebuilds(ctx.Err())
			return nil
		case errors.Is(err, events.ErrClosed):
			r.recordFailure(err)
			r.answerRebuilds(err)
			return err
		case errors.Is(err, errUnneeded):
			continue
		case errors.Is(err, errRebuild), errors.Is(err, events.ErrDropped):
			if !errors.Is(err, errRebuild) {
				r.opts.Logger.Warn("projection is behind the horizon and will be rebuilt", "projection", r.p.Name())
			}
			err = r.p.Reset(ctx)
			r.recordReset(err == nil)
			r.answerRebuilds(err)
			if err == nil {
				continue
			}
		case errors.Is(err, errLost):
			if e := r.p.(Loser).Recover(ctx); e != nil {
				err = e
			}
		}
		r.recordFailure(err)
		if r.p.Position() != before {
			failures = 0
		}
		delay := ctxtime.Jitter(ctxtime.Backoff(r.opts.MinBackoff, r.opts.MaxBackoff, failures))
		failures++
		r.opts.Logger.Warn("projection failed and will be restarted",
			"projection", r.p.Name(), "error", err, "again_in", delay)
		_ = ctxtime.Sleep(ctx, delay)
	}
}

func (r *projectionRun) skipToHorizon(ctx context.Context, skipper Skipper) error {
	streams, ok := r.log.(logread.StreamReader)
	if !ok {
		return errors.New("the log has a gap, but its horizon cannot be read")
	}
	base, err := logread.Horizon(ctx, streams)
	if err != nil {
		return err
	}
	horizon := events.Position(base.GetPosition())
	if horizon <= r.p.Position() {
		return fmt.Errorf("%w: the log has a gap after its horizon", events.ErrCorrupt)
	}
	r.opts.Logger.Warn("projection is behind the horizon and skips to it", "projection", r.p.Name())
	skipper.SkipTo(horizon)
	return nil
}

// attempt follows the log from the projection's position until an error occurs. The calling
// goroutine applies the batches. Other goroutines read ahead (unless the shared feed does), run the
// watchdog and, for a Loser, wait for a loss of data.
func (r *projectionRun) attempt(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	r.mu.Lock()
	r.stop = stop
	r.status.Position = r.p.Position() // The position moves back after a reset or a recovery.
	asked := len(r.rebuilds) > 0
	r.mu.Unlock()
	if asked {
		return errRebuild
	}
	if streams, ok := r.log.(logread.StreamReader); ok && r.p.Position() == 0 {
		drops, err := logread.DropsBefore(ctx, streams, 0)
		if err != nil {
			return err
		}
		r.drops = drops
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop(nil)
	if l, ok := r.p.(Loser); ok {
		lost := l.Lost()
		wg.Go(func() {
			select {
			case <-lost:
				stop(errLost)
			case <-ctx.Done():
			}
		})
	}
	src := &switchingSource{run: r, tail: func() (*buffer, func()) { return r.startTail(ctx, stop, &wg) }}
	src.toTail()
	defer src.unsubscribe()
	wg.Go(func() { r.watch(ctx, stop) })
	return r.follow(ctx, src)
}

// startTail starts reading the log from the projection's position into a new buffer.
func (r *projectionRun) startTail(
	ctx context.Context, stop context.CancelCauseFunc, wg *sync.WaitGroup,
) (b *buffer, end func()) {
	ctx, end = context.WithCancel(ctx)
	at := r.p.Position()
	b = newBuffer(r.opts.MaxBatch, r.opts.MaxBatchBytes, at)
	wg.Go(func() {
		filter := r.p.Filter()
		err := logread.Tail(ctx, r.log, at, filter.WithGaps(), func(tick events.Tick) error {
			if tick.Event == nil {
				return b.put(ctx, tick)
			}
			if err := r.drops.Check(tick.Event); err != nil {
				return err
			}
			if !r.receives(&filter, tick.Event) {
				tick.Event = nil
			}
			return b.put(ctx, tick)
		})
		// The tail is also ended when the projection switches to the shared feed, which is not a failure.
		if ctx.Err() == nil {
			stop(err)
		}
	})
	return b, end
}

// receives reports whether a record of the projection's own tail is passed to the projection.
func (r *projectionRun) receives(filter *events.Filter, record *events.Record) bool {
	switch {
	case !filter.Match(record.Stream, record.Type):
		return false
	case record.IsGap() && slices.Contains(filter.Types, events.GapType):
		return true
	}
	return !r.opts.OwnStreams || rooms.Owns(record.Stream)
}

// setSource records the current source for the watchdog.
func (r *projectionRun) setSource(src source) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.src = src
}

// follow applies batches from src until an error occurs.
func (r *projectionRun) follow(ctx context.Context, src source) error {
	var took time.Duration // the duration of the last Apply
	if f, ok := r.p.(Lazy); ok {
		defer f.Unfold()
	}
	for {
		b, err := r.collect(ctx, src, took)
		if err != nil {
			return err
		}
		upTo, live := b.upTo, b.live
		took = 0
		if b.count > 0 || upTo != r.p.Position() {
			begin := time.Now()
			if err := r.p.Apply(ctx, b.records, upTo); err != nil {
				return cmp.Or(context.Cause(ctx), err)
			}
			took = time.Since(begin)
		}
		r.recordBatch(upTo, b.count, live, b.folding+took)
		src.recycle(b.records)
	}
}

// watch is the watchdog. It compares the tail's position with the head of the log, and stops a tail
// that is behind and makes no progress although its buffer has space.
func (r *projectionRun) watch(ctx context.Context, stop context.CancelCauseFunc) {
	every := time.NewTicker(r.opts.Watch)
	defer every.Stop()
	var lastSeen, lastHead events.Position
	for first := true; ; first = false {
		if r.mayRest() {
			stop(errUnneeded)
			return
		}
		r.mu.Lock()
		src := r.src
		r.mu.Unlock()
		seen, full := src.progress()
		head, err := r.log.Head(ctx)
		if err == nil {
			r.recordHead(head)
			if !first && !full && seen == lastSeen && seen < lastHead {
				if s, ok := src.(*subscription); ok {
					s.f.abort(errStalled)
				}
				stop(errStalled)
				return
			}
		}
		lastSeen, lastHead = seen, head
		select {
		case <-every.C:
		case <-ctx.Done():
			return
		}
	}
}

// recordHead records the head of the log.
func (r *projectionRun) recordHead(head events.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Head = head
	r.lag.sawHead(head, r.status.Position, time.Now())
	switch {
	case r.status.Position >= head:
		r.behindSince = time.Time{}
	case r.behindSince.IsZero():
		r.behindSince = time.Now()
	}
}

// recordWaiting records that a batch with this first record has been read, but not applied.
func (r *projectionRun) recordWaiting(first *events.Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lag.read(first.Time)
}

// recordBatch updates the status after a batch has been applied.
func (r *projectionRun) recordBatch(to events.Position, records int, live bool, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Live = live
	r.status.Err = nil
	r.status.Position = to
	r.status.Records += uint64(records)
	r.status.Batches++
	r.status.Busy += took
	now := time.Now()
	if records > 0 {
		r.status.Applied = now
	}
	r.rate.add(now, records)
	r.lag.applied(to, live || to >= r.status.Head)
	if to >= r.status.Head {
		r.behindSince = time.Time{}
	}
	r.notifyWaiters()
}

// notifyWaiters wakes the callers of waitFor. r.mu must be held.
func (r *projectionRun) notifyWaiters() {
	close(r.advanced)
	r.advanced = make(chan struct{})
}

// recordReset updates the status after a call of Reset.
func (r *projectionRun) recordReset(ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Position = r.p.Position()
	if ok {
		r.status.Rebuilds++
		r.status.Err = nil
	}
	r.notifyWaiters()
}

func (r *projectionRun) recordFailure(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.Err = err
	r.status.Live = false
	r.status.LastErr = err
	r.status.LastFail = time.Now()
	r.status.Restarts++
}

// hasWaiters reports whether a caller is waiting for the projection to advance.
func (r *projectionRun) hasWaiters() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.waiters > 0
}

func (r *projectionRun) waitFor(ctx context.Context, pos events.Position) error {
	r.mu.Lock()
	r.waiters++
	signal(r.waiterArrived)
	defer func() {
		r.mu.Lock()
		r.waiters--
		r.mu.Unlock()
	}()
	for r.status.Position < pos {
		r.neededAt = time.Now()
		if r.status.Resting {
			r.stop(nil)
		}
		advanced := r.advanced
		r.mu.Unlock()
		select {
		case <-advanced:
		case <-ctx.Done():
			return ctx.Err()
		}
		r.mu.Lock()
	}
	r.mu.Unlock()
	return nil
}

func (r *projectionRun) rebuild(ctx context.Context) error {
	answer := make(chan error, 1)
	r.mu.Lock()
	r.rebuilds = append(r.rebuilds, answer)
	if r.stop != nil {
		r.stop(errRebuild)
	}
	r.mu.Unlock()
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *projectionRun) answerRebuilds(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, answer := range r.rebuilds {
		answer <- err
	}
	r.rebuilds = nil
}

func (r *projectionRun) report() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.status
	s.Rate = r.rate.at(time.Now())
	s.Lag = r.lag.at(time.Now())
	if !r.behindSince.IsZero() {
		s.Behind = time.Since(r.behindSince)
	}
	return s
}
