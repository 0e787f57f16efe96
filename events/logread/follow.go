package logread

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
)

// Tailer is the part of [events.Log] that waits for new events.
type Tailer interface {
	Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error]
}

// errTailEnded means that a log has ended a tail without giving a reason, which its contract forbids.
var errTailEnded = errors.New("log tail ended without an error")

// Tail passes the ticks after a position to handle, until the log or handle fails or ctx is done. It returns the
// cause, which is never nil.
func Tail(
	ctx context.Context, log Tailer, after events.Position, f events.Filter, handle func(events.Tick) error,
) error {
	for tick, err := range log.Tail(ctx, after, f) {
		if ctx.Err() != nil {
			break
		}
		if err == nil {
			err = handle(tick)
		}
		if err != nil {
			return err
		}
	}
	return cmp.Or(context.Cause(ctx), errTailEnded)
}

// A Follower tails a log through its outages. Its functions are called on the goroutine of Run.
type Follower struct {
	Log    Tailer
	Filter events.Filter
	Pause  time.Duration // the wait between a failure and the next tail
	Handle func(events.Tick)
	// Resume, if set, receives each failure. It returns the position after which to continue, or false to stop.
	// Without it, the follower continues after the last tick, so that no event is skipped or repeated.
	Resume func(failure error) (events.Position, bool)
}

// Run follows the log after a position, until ctx is done or Resume stops it.
func (f Follower) Run(ctx context.Context, after events.Position) {
	for ctx.Err() == nil {
		err := Tail(ctx, f.Log, after, f.Filter, func(tick events.Tick) error {
			after = tick.Pos
			f.Handle(tick)
			return nil
		})
		if f.Resume != nil {
			position, ok := f.Resume(err)
			if !ok {
				return
			}
			after = position
		}
		_ = ctxtime.Sleep(ctx, f.Pause) // The loop condition checks ctx.
	}
}
