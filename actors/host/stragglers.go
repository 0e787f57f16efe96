package host

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
)

// runStragglerTimer periodically has the dispatcher look for late tasks, until the host is closed.
// It waits for each check, so that checks do not pile up in the mailbox of a busy dispatcher.
func (h *Host) runStragglerTimer() {
	tick := time.NewTicker(dispatch.StragglerInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-h.ctx.Done():
			return
		}
		unmeasured, err := query(h.ctx, h, (*dispatcher).bypassStragglers)
		if err != nil {
			return
		}
		h.updateWeights()
		for _, id := range unmeasured {
			results := h.neighbourResults(id)
			h.toDispatcher(&dispatchQuery{func(d *dispatcher) { d.matcher.Measured(id, results) }})
		}
	}
}

// bypassStragglers takes back late tasks or asks for spares. The entities may refuse, for example
// because the result has arrived meanwhile; the task then keeps its worker and its deadline.
// It returns the jobs for which the matcher lacks run times.
func (d *dispatcher) bypassStragglers() (unmeasured []string) {
	h := d.host
	defer d.place()                          // A worker's pause, or a job's wait for a preferred worker, may have ended.
	if h.workersExcused() || h.Rules() < 4 { // The matcher reports each task only once.
		return nil
	}
	var elsewhere func(dispatch.Slot) bool
	if h.clustered() {
		elsewhere = d.loans.MayBeServed
	}
	for _, tell := range d.matcher.Stragglers(h.monotonicUs(), elsewhere) {
		h.Tell(tell.To, tell.Command, nil)
	}
	return d.matcher.Unmeasured()
}

// neighbourChunks is the number of chunks on either side of a job that neighbourResults reads.
const neighbourChunks = 32

// neighbourResults returns the recorded results of a pipeline's job and of the chunks around it.
// Run times are measured in memory, so after a restart or a takeover these results are the only
// evidence of how long the stage's last tasks should take. It skips jobs that it cannot read.
func (h *Host) neighbourResults(id string) (results []quorum.Result) {
	spec := h.readJob(id).Spec
	if spec.GetPipeline() == "" {
		return nil
	}
	prefixed := id != pipeline.JobID(spec.Pipeline, spec.Stage, spec.Chunk)
	first := spec.Chunk - min(spec.Chunk, neighbourChunks)
	for i := range uint32(2*neighbourChunks + 1) {
		for _, slot := range h.readJob(pipeline.ResumedJobID(spec.Pipeline, prefixed, spec.Resumption, spec.Stage,
			first+i)).Slots {
			if slot.Phase == job.SlotReturned {
				results = append(results, slot.Result)
			}
		}
	}
	return results
}

// readJob returns a job's state from the log, or the zero state if it cannot be read.
func (h *Host) readJob(id string) job.State {
	entity := job.EntityType.Open(id)
	if _, err := fold(h.ctx, h.cfg.Log, actors.JobAddress(id).Stream(), entity, nil); err != nil {
		return job.State{}
	}
	return entity.State().(job.State)
}
