package orchestrator

import (
	"context"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// A verdictFinder proposes verdicts for reuse.
type verdictFinder struct {
	views *views
	index *readmodel.VerdictIndex
}

// find implements host.Config.FindVerdicts. An index that lags only costs a computation, but a ban
// that is missed can cause a wrong output. The wait for the bans therefore has no time limit.
func (f verdictFinder) find(ctx context.Context, keys []job.ReuseKey, current bool) ([]string, error) {
	if current {
		if err := f.views.awaitOpenWork(ctx); err != nil {
			return nil, err
		}
	}
	return f.index.FindVerdicts(ctx, keys, current)
}

// caughtWorkers implements host.Config.Caught.
func (v *views) caughtWorkers(
	ctx context.Context, after events.Position, current bool,
) ([][]byte, events.Position, error) {
	if current {
		if err := v.awaitOpenWork(ctx); err != nil {
			return nil, 0, err
		}
	}
	workers, until := v.open.Caught(after)
	return workers, until, nil
}

// awaitOpenWork waits until the projection of open work has reached the log's present head.
func (v *views) awaitOpenWork(ctx context.Context) error {
	head, err := v.storage.log.Head(ctx)
	if err != nil {
		return err
	}
	return v.runner.WaitFor(ctx, v.open.Name(), head)
}
