package host

import (
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// failurePause is the time after which a report that has failed is tried again. Outages of the log
// do not fail a report, so the cause is rare, such as a panic.
const failurePause = 5 * time.Second

// afterFailure calls retry after failurePause, unless the host has been closed.
func (h *Host) afterFailure(retry func()) {
	time.AfterFunc(failurePause, func() {
		if h.ctx.Err() == nil {
			retry()
		}
	})
}

// A correctionSender delivers corrections to pipelines, and confirms them to their jobs. It sends
// them at once, because the outcomes that wait in a batch may complete the pipeline.
type correctionSender struct {
	host *Host

	mu       sync.Mutex
	inFlight map[correctionKey]*correctionDelivery
}

type correctionKey struct {
	job   string
	round uint32
}

type correctionDelivery struct {
	unanswered int   // the number of reports
	err        error // the error of one of the reports
}

// deliver does not block. A job repeats its correction whenever it is loaded, so a correction that
// is already on its way is ignored.
func (c *correctionSender) deliver(x actors.DeliverCorrection) {
	key := correctionKey{job: x.Job, round: x.Round}
	c.mu.Lock()
	_, repeated := c.inFlight[key]
	if !repeated {
		c.inFlight[key] = &correctionDelivery{unanswered: max(len(x.Reports), 1)}
	}
	c.mu.Unlock()
	if repeated {
		return
	}
	if x.Chain != nil {
		c.host.Tell(x.Chain.To, proto.CloneOf(x.Chain.Command), func(_ any, err error) { c.answered(key, err) })
	}
	for _, r := range x.Reports {
		report := &eventv1.SettleJobs{Stage: r.Stage, Jobs: []*eventv1.SettledJob{r.Job}}
		cmd := &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: report}}
		c.host.Tell(actors.PipelineAddress(r.Pipeline), cmd, func(_ any, err error) { c.answered(key, err) })
	}
}

// answered handles a pipeline's reply, which comes when its facts are durable.
func (c *correctionSender) answered(key correctionKey, err error) {
	c.mu.Lock()
	d := c.inFlight[key]
	if err != nil && !errors.Is(err, pipeline.ErrNotFound) {
		d.err = err
	}
	d.unanswered--
	last := d.unanswered == 0
	c.mu.Unlock()
	switch {
	case !last:
	case d.err != nil:
		c.finish(key, d.err)
	default:
		confirm := &eventv1.ConfirmCorrection{Round: key.round}
		cmd := &eventv1.Command{Kind: &eventv1.Command_ConfirmCorrection{ConfirmCorrection: confirm}}
		c.host.Tell(actors.JobAddress(key.job), cmd, func(_ any, err error) { c.finish(key, err) })
	}
}

// finish ends a delivery. After an error it reloads the job, which then repeats its correction.
func (c *correctionSender) finish(key correctionKey, err error) {
	h := c.host
	forget := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.inFlight, key)
	}
	if err == nil || errors.Is(err, ErrStopped) {
		forget()
		return
	}
	h.cfg.Logger.Warn("cannot deliver a correction; trying again", "job", key.job, "error", err)
	h.afterFailure(func() {
		forget()
		h.reopenOne(actors.JobAddress(key.job), kindReload, func() {})
	})
}
