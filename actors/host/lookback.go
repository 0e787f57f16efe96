package host

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// lookBack has the latest verdicts checked again that a caught worker agreed to.
type lookBack struct {
	host  *Host
	queue chan caughtWorker
}

// caught is a worker whose result the referee found wrong.
type caughtWorker struct {
	worker []byte
	job    string
}

func newLookBack(h *Host) *lookBack { return &lookBack{host: h, queue: make(chan caughtWorker, 1024)} }

// add never blocks. When very many are caught at once, some are left to their next lie.
func (l *lookBack) add(c caughtWorker) {
	if l.host.cfg.Agreed == nil {
		return
	}
	select {
	case l.queue <- c:
	default:
	}
}

func (l *lookBack) run() {
	for {
		select {
		case c := <-l.queue:
			l.reviewVerdicts(c)
		case <-l.host.ctx.Done():
			return
		}
	}
}

func (l *lookBack) reviewVerdicts(c caughtWorker) {
	h := l.host
	jobs, err := h.cfg.Agreed(h.ctx, c.worker, allowance.LookBack(h.cfg.Policy().GetAllowance()))
	if err != nil {
		if h.ctx.Err() == nil {
			h.cfg.Logger.Warn("a caught worker's earlier verdicts are not looked at again", "job", c.job, "error", err)
		}
		return
	}
	for _, id := range jobs {
		if id != c.job {
			h.Tell(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: &eventv1.ReviewJob{Lie: c.job}}}, nil)
		}
	}
}
