package host

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// opening is a job that was loaded and has asked its open slots how they stand. Until all have answered, the dispatcher
// does not know who has or had one of them, and could give a second slot to the same worker.
type loadingJob struct {
	job string

	// The dispatcher's.
	pending  int // slots that have not answered
	seeks    []actors.Seek
	returned []actors.Holder // whose results the job may not know yet
}

// slotOpened says that a slot has answered: what it had to tell the dispatcher lies before this.
type slotReported struct{ job *loadingJob }

// openingOf announces a loaded job to the dispatcher if its effects ask slots.
func (e *entityActor) announceLoading(effects []actors.Effect) *loadingJob {
	if e.addr.Room != actors.JobType {
		return nil
	}
	o := &loadingJob{job: e.addr.ID}
	for _, effect := range effects {
		if opensSlot(effect) {
			o.pending++
		}
	}
	if o.pending == 0 {
		return nil
	}
	e.parent.host.toDispatcher(o)
	return o
}

func opensSlot(effect actors.Effect) bool {
	t, ok := effect.(actors.Tell)
	if !ok {
		return false
	}
	_, ok = t.Command.Kind.(*eventv1.Command_OpenSlot)
	return ok
}

// open begins to hold a job's slots back. A job that is loaded again begins again.
func (d *dispatcher) beginLoading(o *loadingJob) {
	if before := d.loading[o.job]; before != nil {
		o.seeks, o.returned = before.seeks, before.returned
	}
	d.loading[o.job] = o
}

func (d *dispatcher) slotReported(m *slotReported) {
	o := m.job
	o.pending--
	if o.pending > 0 || d.loading[o.job] != o {
		return
	}
	seeks := o.seeks
	o.seeks = nil
	for _, s := range seeks {
		d.seek(s)
	}
	if len(o.returned) == 0 {
		delete(d.loading, o.job)
	}
}

// returned notes the worker of a result that a slot of a loaded job has.
func (d *dispatcher) noteReturned(r actors.Release) {
	o := d.loading[r.Job]
	if o == nil || !r.Returned {
		return
	}
	if !slices.ContainsFunc(o.returned, func(h actors.Holder) bool { return h.Slot == r.Holder.Slot }) {
		o.returned = append(o.returned, r.Holder)
	}
}

// seek puts slots in line, when it is known who may not have them.
func (d *dispatcher) seek(s actors.Seek) {
	if o := d.loading[s.Job]; o != nil {
		if o.pending > 0 {
			o.seeks = append(o.seeks, s)
			return
		}
		s.Used = slices.Concat(s.Used, o.returned)
	}
	if d.jobs[s.Job] == nil {
		d.jobs[s.Job] = &openJob{context: &jobContext{spec: s.Spec, policy: s.Policy}, since: time.Now()}
	}
	d.matcher.Seek(s)
}
