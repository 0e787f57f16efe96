package host

import (
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A loadingJob is a job that was loaded and has asked its open slots to report their state. Until
// all have done so, the dispatcher does not know which workers have or had a slot of the job. The
// dispatcher therefore holds back the job's requests for workers, because it might otherwise give a
// second slot to the same worker.
type loadingJob struct {
	job string

	// The dispatcher owns the fields below.
	pending  int // the number of slots that have not reported
	seeks    []actors.Seek
	returned []actors.Holder // the workers that have returned results which the job may not have recorded yet
}

// slotReported signals that a slot has handled OpenSlot. The slot's own messages to the dispatcher
// precede it.
type slotReported struct{ job *loadingJob }

// announceLoading sends a loadingJob to the dispatcher and returns it, if the job's effects contain OpenSlot commands.
// Otherwise it returns nil.
func announceLoading(h *Host, job string, effects []actors.Effect) *loadingJob {
	o := &loadingJob{job: job}
	for _, effect := range effects {
		if tell, ok := effect.(actors.Tell); ok && opensSlot(tell.Command) {
			o.pending++
		}
	}
	if o.pending == 0 {
		return nil
	}
	h.toDispatcher(o)
	return o
}

func opensSlot(cmd *eventv1.Command) bool {
	_, ok := cmd.Kind.(*eventv1.Command_OpenSlot)
	return ok
}

// beginLoading starts to hold back a job's requests for workers. If the job is loaded again, the
// count of slots starts again.
func (d *dispatcher) beginLoading(o *loadingJob) {
	if before := d.loading[o.job]; before != nil {
		o.seeks = before.seeks
		o.returned = before.returned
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

// noteReturned records the worker of a result that a slot of a loading job reports.
func (d *dispatcher) noteReturned(r actors.Release) {
	o := d.loading[r.Job]
	if o == nil || !r.Returned {
		return
	}
	if !slices.ContainsFunc(o.returned, func(h actors.Holder) bool { return h.Slot == r.Holder.Slot }) {
		o.returned = append(o.returned, r.Holder)
	}
}

// seek passes a job's request for workers to the matcher. While the job's slots are still reporting
// their state (see loadingJob), it holds the request back.
func (d *dispatcher) seek(s actors.Seek) {
	if o := d.loading[s.Job]; o != nil {
		if o.pending > 0 {
			o.seeks = append(o.seeks, s)
			return
		}
		s.Used = slices.Concat(s.Used, o.returned)
	}
	if d.jobs[s.Job] == nil {
		d.jobs[s.Job] = &openJob{context: &taskContext{spec: s.Spec, policy: s.Policy, submittedUs: s.SinceUs}, since: time.Now()}
	}
	d.matcher.Seek(s)
}
