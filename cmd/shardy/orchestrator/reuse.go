package orchestrator

import (
	"context"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// A verdictFinder proposes verdicts for reuse.
type verdictFinder struct {
	o     *Orchestrator
	index *readmodel.VerdictIndex
}

// find implements host.Config.FindVerdicts. An index that lags only costs a computation, but a ban
// that is missed can cause a wrong output. The wait for the bans therefore has no time limit.
func (f verdictFinder) find(ctx context.Context, keys []job.ReuseKey, current bool) ([]string, error) {
	if current {
		head, err := f.o.log.Head(ctx)
		if err != nil {
			return nil, err
		}
		if err := f.o.runner.WaitFor(ctx, f.o.open.Name(), head); err != nil {
			return nil, err
		}
	}
	return f.index.FindVerdicts(ctx, keys, current)
}
