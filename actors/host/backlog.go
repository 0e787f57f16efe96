package host

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
)

// These limits decide when a job that waits for its first worker is evicted. The package comment
// explains why such jobs need no actors.
const (
	evictWaitingAfter  = 5 * time.Second        // how long a waiting job stays in memory
	evictWaitingEvery  = 500 * time.Millisecond // the interval between eviction rounds
	maxResidentWaiting = 8192                   // the most waiting jobs in memory; beyond it, the newest are evicted
)

// These are the messages to the dispatcher about waiting jobs without actors. A recoveredJob queues
// a job that was read from the log, and an evictionQuery asks which jobs to remove from memory.
type (
	recoveredJob struct {
		seek actors.Seek
		done func() // may be nil
	}
	evictionQuery struct{ jobs chan<- []string }
)

// loadJobAndDispatch loads a job that is not in memory to get its spec and policy. It adds them to
// slot, which is a dispatch request for one of the job's slots, and then routes that request.
func (h *Host) loadJobAndDispatch(id string, slot *request) {
	h.route(&request{
		to: actors.JobAddress(id), id: randomCommandID(), kind: kindQuery, query: replyWithTaskContext,
		cmd: reopenJobCommand(),
		onReply: func(reply any, err error) {
			if err != nil {
				slot.reply(nil, err)
				return
			}
			slot.task = reply.(*taskContext)
			h.route(slot)
		},
	})
}

// replyWithTaskContext is the query for a job's taskContext. It does not repeat the effects of an open
// job, because they ran before the job was evicted.
func replyWithTaskContext(e *entityActor, req *request) error {
	if !e.loaded {
		if err := e.load(nil); err != nil {
			return err
		}
	}
	s, ok := e.entity.Look().(*job.State)
	if !ok || s.Phase != job.Open {
		if err := e.awaitDurable(); err != nil {
			return err
		}
		e.repeatEffects() // The effects of a decided job remove it from the dispatcher's matcher.
		req.reply(nil, job.ErrDecided)
		return nil
	}
	req.reply(&taskContext{spec: s.Spec, policy: s.Policy, submittedUs: s.SubmittedUs}, nil)
	return nil
}

// enqueueRecovered queues the slots of a job that a recoveryScan has read from the log after a
// start or a takeover.
func (d *dispatcher) enqueueRecovered(m *recoveredJob) {
	// If the job's actor has been loaded meanwhile, the request must wait until the job's slots
	// have reported their state.
	if d.loading[m.seek.Job] != nil {
		d.seek(m.seek)
	} else {
		d.matcher.Seek(m.seek)
	}
	if m.done != nil {
		m.done()
	}
}

// jobsToEvict returns the waiting jobs that have been in memory too long or exceed
// maxResidentWaiting, and removes them from d.jobs. They stay in the matcher. A job is never
// evicted here once one of its slots has been dispatched.
func (d *dispatcher) jobsToEvict(now time.Time) []string {
	type resident struct {
		id    string
		since time.Time
	}
	var jobs []string
	var young []resident
	for id, j := range d.jobs {
		switch {
		case j.placed > 0 || d.loading[id] != nil:
		case now.Sub(j.since) >= evictWaitingAfter:
			jobs = append(jobs, id)
		default:
			young = append(young, resident{id: id, since: j.since})
		}
	}
	if more := len(young) - maxResidentWaiting; more > 0 {
		slices.SortFunc(young, func(a, b resident) int { return b.since.Compare(a.since) })
		for _, j := range young[:more] {
			jobs = append(jobs, j.id)
		}
	}
	for _, id := range jobs {
		delete(d.jobs, id)
	}
	return jobs
}

// runBacklogEviction periodically evicts waiting jobs, until the host is closed.
func (h *Host) runBacklogEviction() {
	tick := time.NewTicker(evictWaitingEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-h.ctx.Done():
			return
		}
		jobs := make(chan []string, 1)
		h.toDispatcher(&evictionQuery{jobs})
		select {
		case ids := <-jobs:
			for _, id := range ids {
				to := actors.JobAddress(id)
				h.shardOf(to).evict(to)
			}
		case <-h.ctx.Done():
			return
		}
	}
}
