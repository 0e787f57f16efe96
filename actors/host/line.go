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
	restAfter = 5 * time.Second        // that a job waits in memory
	restEvery = 500 * time.Millisecond // jobs are looked for that have waited so long, or are too many
	maxAwake  = 8192                   // jobs that wait in memory: of more, the newest leave
)

// What the dispatcher is told of jobs in line.
type (
	inLine struct {
		seek actors.Seek
		done func() // may be nil
	}
	rested struct{ jobs chan<- []string }
)

// call reads a job whose turn has come, and sends the slot's order on with what its job knows.
func (h *Host) call(id string, slot *order) {
	h.route(&order{
		to: actors.JobAddress(id), id: randomCommandID(), near: true, called: true,
		cmd: &eventv1.Command{Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}}},
		done: func(reply any, err error) {
			if err != nil {
				slot.answer(nil, err)
				return
			}
			slot.job = reply.(*jobContext)
			h.route(slot)
		},
	})
}

// called answers the dispatcher. The job's effects are not repeated: they were carried out before it left memory.
func (e *entityActor) called(o *order) error {
	if !e.loaded {
		if err := e.load(nil); err != nil {
			return err
		}
	}
	s, ok := e.entity.Look().(*job.State)
	if !ok || s.Phase != job.Open {
		e.repeat() // it leaves the line
		o.answer(nil, job.ErrDecided)
		return nil
	}
	o.answer(&jobContext{spec: s.Spec, policy: s.Policy}, nil)
	return nil
}

// line puts the slots of a job in line that has left memory.
func (d *dispatcher) line(m *inLine) {
	if d.opening[m.seek.Job] != nil { // it was loaded before, and its slots are being asked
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
func (d *dispatcher) rest(now time.Time) []string {
	type awake struct {
		id    string
		since time.Time
	}
	var jobs []string
	var young []awake
	for id, j := range d.jobs {
		switch {
		case j.placed > 0 || d.opening[id] != nil:
		case now.Sub(j.since) >= restAfter:
			jobs = append(jobs, id)
		default:
			young = append(young, awake{id, j.since})
		}
	}
	if more := len(young) - maxAwake; more > 0 {
		slices.SortFunc(young, func(a, b awake) int { return b.since.Compare(a.since) })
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
func (h *Host) letRest() {
	tick := time.NewTicker(restEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-h.ctx.Done():
			return
		}
		jobs := make(chan []string, 1)
		h.system.Root.Send(h.dispatch, &rested{jobs})
		select {
		case ids := <-jobs:
			for _, id := range ids {
				to := actors.JobAddress(id)
				h.shardOf(to).rest(to)
			}
		case <-h.ctx.Done():
			return
		}
	}
}
