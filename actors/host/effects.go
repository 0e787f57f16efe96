package host

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
)

// carryOut runs an entity's effects, on its goroutine. Nothing here may block. repeated says that the effects may have
// been carried out before: deadlines among them are not fired before the reconnect grace is over. What goes out of the process
// is left to the ending, if there is one.
func (e *entityActor) runInternalEffects(cause events.CommandID, effects []actors.Effect, repeated bool) (external []actors.Effect) {
	h := e.parent.host
	var job *loadingJob
	if repeated {
		job = e.announceLoading(effects)
	}
	external = effects[:0]
	for i, effect := range effects {
		switch x := effect.(type) {
		case actors.Tell:
			req := &request{to: x.To, id: cause.Effect(i), cmd: x.Command, kind: kindInternal, job: e.contextFor(x.To)}
			if job != nil && opensSlot(x) {
				req.onReply = func(any, error) { h.toDispatcher(&slotReported{job}) }
			}
			h.route(req)
		case actors.Arm:
			var earliest time.Time
			if repeated {
				earliest = h.startGraceEnd()
			}
			e.parent.deadlines.arm(e, x, earliest)
		case actors.Disarm:
			e.parent.deadlines.disarm(e)
		case actors.Seek, actors.Hold, actors.Forget:
			h.toDispatcher(x)
		case actors.Release:
			h.toDispatcher(effect)
			if h.mode.clustered() {
				h.member.tasks.Release(x)
			}
		case actors.SettleChunk:
			h.settlements.add(x)
		case actors.CountWork:
			if x.FuelPerMs > 0 && h.health.timingsUnreliable() {
				x.FuelPerMs = 0
			}
			h.workCounts.add(x)
		default:
			external = append(external, x)
		}
	}
	return external
}

// repeatAll runs effects that may have run before. They follow from durable facts, so the external ones need not wait.
func (e *entityActor) repeatAll(cause events.CommandID, effects []actors.Effect) {
	e.parent.host.runExternalEffects(e.runInternalEffects(cause, effects, true), e.job)
}

// sendOut carries out what somebody notices outside of the entities: workers, the referee, the store of contents.
func (h *Host) runExternalEffects(effects []actors.Effect, job *jobContext) {
	for _, effect := range effects {
		switch x := effect.(type) {
		case actors.Deliver:
			h.deliver(x, job)
		case actors.Recall:
			if h.mode.clustered() {
				h.member.tasks.Recall(x)
			} else {
				h.cfg.Courier.Recall(x.Worker, x.Token, x.Reason)
			}
		case actors.Referee:
			h.checks.Referees.Request(x)
		case actors.SubmitChunks, actors.CancelChunks, actors.GatherStage:
			h.chunks.add(x)
		}
	}
}

// contextFor gives a slot what its job knows.
func (e *entityActor) contextFor(to actors.Address) *jobContext {
	if to.Room != actors.AssignmentType || !e.loaded {
		return nil
	}
	if s, ok := e.entity.State().(job.State); ok {
		return &jobContext{spec: s.Spec, policy: s.Policy}
	}
	return nil
}

// deliver completes the task with what the slot does not keep. A slot that was loaded by itself has no context: its
// job's OpenSlot brings it and asks for the delivery again.
func (h *Host) deliver(x actors.Deliver, job *jobContext) {
	if job == nil {
		return
	}
	x.Task.Spec, x.Task.Policy = job.spec, job.policy
	if h.mode.clustered() {
		h.member.tasks.Deliver(x.Task, x.Restored)
		return
	}
	h.cfg.Courier.Deliver(x.Task, x.Restored)
}

// cancels reports whether an effect cancels a child of its entity: a job of a pipeline, or a slot of a job.
func cancels(effect actors.Effect) bool {
	switch x := effect.(type) {
	case actors.CancelChunks:
		return true
	case actors.Tell:
		return x.Command.GetCancelJob() != nil || x.Command.GetCancelSlot() != nil
	}
	return false
}
