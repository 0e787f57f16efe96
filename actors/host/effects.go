package host

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/actors/internal/declare"
	"github.com/shardy-network/orchestrator/events"
)

// runInternalEffects starts the effects that stay within the entities and the dispatcher, and
// returns the others, reusing the memory of effects. It runs on the entity's goroutine and must not
// block.
//
// If repeated is set, the effects may have run before. Their deadlines then do not expire before
// the reconnect grace period is over.
func (e *entityActor) runInternalEffects(
	cause events.CommandID, effects []actors.Effect, repeated bool,
) (external []actors.Effect) {
	h := e.parent.host
	prepare := e.hooks.beforeEffects(e, effects, repeated)
	external = effects[:0]
	for i, effect := range effects {
		switch x := effect.(type) {
		case actors.Tell:
			req := &request{to: x.To, id: cause.Effect(i), cmd: x.Command, kind: kindInternal}
			if prepare != nil {
				prepare(e, req)
			}
			e.routeEffect(req)
		case actors.Arm:
			var earliest time.Time
			if repeated {
				earliest = h.health.startGraceEnd()
			}
			e.parent.deadlines.arm(e, x, earliest)
		case actors.Disarm:
			e.parent.deadlines.disarm(e)
		case actors.Seek, actors.Withdraw, actors.Forget:
			h.toDispatcher(x)
		case actors.Hold:
			if e.task != nil {
				x.Spec = e.task.spec
				x.Policy = e.task.policy
			}
			h.toDispatcher(x)
		case actors.Release:
			h.toDispatcher(effect)
			if h.clustered() { // The tracker must not learn of it before the attempt's delivery.
				external = append(external, effect)
			}
		case actors.SettleChunk, actors.DeliverCorrection, actors.CountWork:
			if e.ticket == nil {
				h.addToBatch(effect, e.task)
			} else { // Their receivers are outside the chain.
				external = append(external, effect)
			}
		default:
			external = append(external, x)
		}
		e.hooks.afterEffect(e, effect)
	}
	return external
}

// addToBatch starts an effect whose receiver gets many of them in one command.
func (h *Host) addToBatch(effect actors.Effect, task *taskContext) {
	switch x := effect.(type) {
	case actors.SettleChunk:
		h.settlements.add(x)
	case actors.DeliverCorrection:
		h.corrections.deliver(x)
	case actors.CountWork:
		if x.FuelPerMs > 0 && h.health.timingsUnreliable() {
			x.FuelPerMs = 0
		}
		h.workCounts.add(x, task)
	}
}

// repeatAll runs effects that may have run before. They follow from durable facts, so the external ones need not wait.
func (e *entityActor) repeatAll(cause events.CommandID, effects []actors.Effect) {
	e.parent.host.runExternalEffects(e.runInternalEffects(cause, effects, true), e.task)
}

// runExternalEffects starts the effects that are visible outside the entities: to workers, the
// referee and the blob store, and those that runInternalEffects has deferred. The facts that
// they follow from must be durable.
func (h *Host) runExternalEffects(effects []actors.Effect, task *taskContext) {
	for _, effect := range effects {
		switch x := effect.(type) {
		case actors.Deliver:
			h.deliver(x, task)
		case actors.Recall:
			if h.clustered() {
				h.member.tasks.Recall(x)
			} else {
				h.cfg.Courier.Recall(x.Worker, x.Token, x.Reason)
			}
		case actors.Release:
			h.member.tasks.Release(x)
		case actors.SettleChunk, actors.DeliverCorrection, actors.CountWork:
			h.addToBatch(effect, task)
		case actors.Referee:
			h.checks.Request(x)
		case actors.SubmitChunks, actors.CancelChunks, actors.GatherStage, actors.RecomputeChunks, actors.CancelJobs,
			actors.DiscardJobs:
			h.chunks.add(x)
		case actors.AdvanceChain:
			h.chains.Advance(x)
		case actors.CancelSegment:
			h.chains.Cancel(x)
		case actors.NotifyChain:
			h.Tell(actors.JobAddress(x.Job), reopenJobCommand(), nil)
		}
	}
}

// deliver adds the job's spec and policy to a task, and sends it to its worker. A slot that was
// loaded without its job lacks them and delivers nothing. The job's next OpenSlot command brings
// them and triggers the delivery again.
func (h *Host) deliver(x actors.Deliver, task *taskContext) {
	if task == nil {
		return
	}
	x.Task.Spec = task.spec
	x.Task.Policy = task.policy
	x.Task.SubmittedUs = task.submittedUs
	if h.clustered() {
		h.member.tasks.Deliver(x.Task, x.Restored)
		return
	}
	h.cfg.Courier.Deliver(x.Task, x.Restored)
}

// cancels reports whether an effect cancels a child of its entity: a job of a pipeline, or a slot or segment of a job.
func cancels(effect actors.Effect) bool {
	switch x := effect.(type) {
	case actors.CancelChunks, actors.CancelJobs, actors.CancelSegment:
		return true
	case actors.Tell:
		return catalog.Role(x.Command) == declare.Cancels
	}
	return false
}
