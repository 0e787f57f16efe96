package host

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/policy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A workCountBatcher combines the outcomes of each worker's results into one command per worker. A
// crash loses the counts of up to Config.CountEvery; verdicts do not depend on them.
//
// Outcomes that may change a worker's standing are sent at once: every wrong result, and in each
// interval the first results that suffice to end a trial.
type workCountBatcher struct {
	host     *Host
	interval time.Duration

	mu      sync.Mutex
	pending map[string]*workCounts // by worker key
	timer   *time.Timer
	stopped bool
}

type workCounts struct {
	batch *eventv1.RecordWork // nil if all outcomes have been sent
	// trialSent is set if enough agreed results to end a trial have been sent since the last wrong
	// one.
	trialSent bool
}

func newWorkCountBatcher(h *Host, every time.Duration) *workCountBatcher {
	return &workCountBatcher{host: h, interval: every, pending: map[string]*workCounts{}}
}

// add counts an outcome. job is the context of the slot that reports it, and may be nil.
func (c *workCountBatcher) add(x actors.CountWork, job *taskContext) {
	if x.Redo == nil {
		c.count(x)
		return
	}
	// Agreed results end a series of failures, so failures count only in jobs that can have them.
	if job == nil || job.policy.GetMargin() < 2 || job.policy.GetReferee() == eventv1.RefereeMode_REFEREE_MODE_NEVER {
		return
	}
	// A client could otherwise quarantine distant workers.
	if x.Redo.TimedOut && shortensTimeouts(job, c.host.cfg.Policy()) {
		return
	}
	c.host.checks.Failures.Confirm(x, job.spec)
}

// shortensTimeouts reports whether a job gives its workers less time than the deployment's policy does.
func shortensTimeouts(job *taskContext, p *eventv1.Policy) bool {
	deployed, _ := policy.ForKind(p, job.spec.GetKind()) // The kind of a submitted job is valid.
	return job.policy.GetAckTimeoutMs() < deployed.GetAckTimeoutMs() ||
		job.policy.GetMaxExecutionTimeoutMs() < deployed.GetMaxExecutionTimeoutMs()
}

// count counts an outcome that needs no further confirmation.
func (c *workCountBatcher) count(x actors.CountWork) {
	if urgent := c.merge(x); urgent != nil {
		c.send(x.Worker, urgent)
	}
}

// merge adds an outcome to its worker's batch. It removes and returns the batch if that is urgent.
func (c *workCountBatcher) merge(x actors.CountWork) *eventv1.RecordWork {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return nil
	}
	if c.timer == nil {
		c.timer = time.AfterFunc(c.interval, c.flush)
	}
	w := c.pending[string(x.Worker)]
	if w == nil {
		w = new(workCounts)
		c.pending[string(x.Worker)] = w
	}
	if w.batch == nil {
		w.batch = &eventv1.RecordWork{Delta: &eventv1.Tally{}}
	}
	b := w.batch
	addTally(b.Delta, x.Delta)
	b.FastestFuelPerMs = max(b.FastestFuelPerMs, x.FuelPerMs)
	b.FailedAtUs = max(b.FailedAtUs, x.FailedAtUs)
	if x.OutvotedIn != "" {
		b.OutvotedIn = append(b.OutvotedIn, x.OutvotedIn)
	}
	wrong := x.Delta.Contradicted > 0 || x.Delta.Refuted > 0
	if !wrong && (w.trialSent || b.Delta.Agreed < admission.TrialResults) {
		return nil
	}
	*w = workCounts{trialSent: !wrong}
	return b
}

func addTally(to, from *eventv1.Tally) {
	to.Agreed += from.Agreed
	to.Contradicted += from.Contradicted
	to.Rejected += from.Rejected
	to.TimedOut += from.TimedOut
	to.Dropped += from.Dropped
	to.Failed += from.Failed
	to.Fuel += from.Fuel
	to.RingersPassed += from.RingersPassed
	to.ChecksPassed += from.ChecksPassed
	to.RingersFailed += from.RingersFailed
	to.Refuted += from.Refuted
	to.Redone += from.Redone
}

func (c *workCountBatcher) flush() {
	c.mu.Lock()
	pending := c.pending
	c.pending = map[string]*workCounts{}
	c.timer = nil
	c.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(pending)) {
		if b := pending[key].batch; b != nil {
			c.send([]byte(key), b)
		}
	}
}

func (c *workCountBatcher) send(worker []byte, b *eventv1.RecordWork) {
	b.Policy = c.host.cfg.Policy().GetAdmission().GetQuarantine()
	c.host.Tell(actors.WorkerAddress(worker), &eventv1.Command{Kind: &eventv1.Command_RecordWork{RecordWork: b}}, nil)
}

func (c *workCountBatcher) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
	if c.timer != nil {
		c.timer.Stop()
	}
}
