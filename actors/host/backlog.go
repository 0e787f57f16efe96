package host

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Jobs that wait for their first worker may be very many, and are not kept in memory: the matcher knows what it takes to
// find somebody. After a start their actors are not loaded at all; of jobs that are submitted some wait in memory, for a while,
// because most are dispatched soon. When the turn of the others comes they are read again, before their slots are told of a worker.
const (
	evictWaitingAfter  = 5 * time.Second        // that a job waits in memory
	evictWaitingEvery  = 500 * time.Millisecond // jobs are looked for that have waited so long, or are too many
	maxResidentWaiting = 8192                   // jobs that wait in memory: of more, the newest leave
)

// What the dispatcher is told of jobs in line.
type (
	recoveredJob struct {
		seek actors.Seek
		done func() // may be nil
	}
	evictionQuery struct{ jobs chan<- []string }
)

// call reads a job whose turn has come, and sends the slot's order on with what its job knows.
func (h *Host) loadJobAndDispatch(id string, slot *request) {
	h.route(&request{
		to: actors.JobAddress(id), id: randomCommandID(), kind: kindJobContext,
		cmd: &eventv1.Command{Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}}},
		onReply: func(reply any, err error) {
			if err != nil {
				slot.reply(nil, err)
				return
			}
			slot.job = reply.(*jobContext)
			h.route(slot)
		},
	})
}

// called answers the dispatcher. The job's effects are not repeated: they were carried out before it left memory.
func (e *entityActor) replyWithJobContext(req *request) error {
	if !e.loaded {
		if err := e.load(nil); err != nil {
			return err
		}
	}
	s, ok := e.entity.Look().(*job.State)
	if !ok || s.Phase != job.Open {
		e.repeatEffects() // it leaves the line
		req.reply(nil, job.ErrDecided)
		return nil
	}
	req.reply(&jobContext{spec: s.Spec, policy: s.Policy}, nil)
	return nil
}

// line puts the slots of a job in line that has left memory.
func (d *dispatcher) enqueueRecovered(m *recoveredJob) {
	if d.loading[m.seek.Job] != nil { // it was loaded before, and its slots are being asked
		d.seek(m.seek)
	} else {
		d.matcher.Seek(m.seek)
	}
	if m.done != nil {
		m.done()
	}
}

// rest lists the jobs that have waited in memory for long enough, or are too many, and forgets what it has of them beside the
// matcher. Jobs of which somebody has had a slot stay.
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
			young = append(young, resident{id, j.since})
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

// letRest has jobs leave memory that wait for long, until the host is closed.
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
