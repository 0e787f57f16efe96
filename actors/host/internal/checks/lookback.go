package checks

import (
	"context"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A lookBack requests reviews of the latest verdicts that a worker agreed to, after the worker has
// returned a wrong result.
type lookBack struct {
	cfg   *Config
	host  Host
	queue chan caughtWorker
}

// A caughtWorker is a worker whose result for a job the referee has found to be wrong.
type caughtWorker struct {
	worker []byte
	job    string
}

func newLookBack(cfg *Config, host Host) *lookBack {
	return &lookBack{cfg: cfg, host: host, queue: make(chan caughtWorker, 1024)}
}

// add queues a worker whose earlier verdicts are to be reviewed. It does not block. If the queue is
// full, those verdicts are not reviewed until the worker is caught again.
func (l *lookBack) add(c caughtWorker) {
	if l.cfg.Agreed == nil {
		return
	}
	select {
	case l.queue <- c:
	default:
	}
}

func (l *lookBack) run(ctx context.Context) {
	for {
		select {
		case c := <-l.queue:
			l.reviewVerdicts(ctx, c)
		case <-ctx.Done():
			return
		}
	}
}

func (l *lookBack) reviewVerdicts(ctx context.Context, c caughtWorker) {
	jobs, err := l.cfg.Agreed(ctx, c.worker, allowance.LookBack(l.cfg.Policy().GetAllowance()))
	if err != nil {
		if ctx.Err() == nil {
			l.cfg.Logger.Warn("cannot list the earlier verdicts of a worker that returned a wrong result; they are not reviewed", "job", c.job, "error", err)
		}
		return
	}
	for _, id := range jobs {
		if id != c.job {
			l.host.Tell(actors.JobAddress(id), &eventv1.Command{
				Kind: &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Lie: c.job}},
			}, nil)
		}
	}
}
