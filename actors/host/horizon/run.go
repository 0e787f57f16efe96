package horizon

import (
	"context"
	"errors"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/logread"
)

// Each drop records a fact and rewrites the base, so the rounds are a fraction of the period apart, within these limits.
const (
	roundsPerPeriod = 16
	minInterval     = 3 * time.Second
	maxInterval     = 10 * time.Minute
)

// Run drops what is older than keep in rounds, until ctx is done. It calls policy before each round, and sets the
// result's Keep and Before itself. report receives the outcome of each round, which is nil for a success.
func (h *Horizon) Run(ctx context.Context, keep time.Duration, policy func(context.Context) (Policy, error), report func(error)) {
	interval := min(max(keep/roundsPerPeriod, minInterval), maxInterval)
	// The first rounds come sooner. After a start, the projections are still catching up, and the disk may be full.
	for wait := minInterval; ctxtime.Sleep(ctx, wait) == nil; wait = min(2*wait, interval) {
		before := time.Now().Add(-keep)
		p, err := policy(ctx)
		p.Keep = keep
		p.Before = before
		if err == nil {
			err = h.round(ctx, p)
		} else {
			err = errors.Join(err, Finish(ctx, h.log)) // An interrupted drop slows down all readers.
		}
		if ctx.Err() == nil {
			report(err)
		}
	}
}

// round makes drops until a policy allows no more.
func (h *Horizon) round(ctx context.Context, p Policy) error {
	for {
		moved, err := h.Step(ctx, p)
		if err != nil && h.isOutdated(ctx) {
			h.logger.Debug("another process has dropped history meanwhile", "error", err)
			return nil
		}
		if moved == nil || err != nil {
			return err
		}
		h.logger.Debug("dropped history", "jobs", len(moved.Jobs), "other_streams", len(moved.Streams),
			"before", time.UnixMicro(moved.BeforeUs), "events_in_total", moved.Dropped)
	}
}

// isOutdated reports whether the log has a drop that the last step did not know.
func (h *Horizon) isOutdated(ctx context.Context) bool {
	base, err := logread.Horizon(ctx, h.log)
	return err == nil && base.GetNumber() != h.base.GetNumber()
}
