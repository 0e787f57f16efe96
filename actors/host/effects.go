package host

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
)

// runInternalEffects starts the effects that stay within the entities and the dispatcher, and
// returns the others, reusing the memory of effects. It runs on the entity's goroutine and must not
// block.
//
// If repeated is set, the effects may have run before. Their deadlines then do not expire before
// the reconnect grace period is over.
func (e *entityActor) runInternalEffects(cause events.CommandID, effects []actors.Effect, repeated bool) (external []actors.Effect) {
	h := e.parent.host
	var job *loadingJob
	if repeated {
		job = e.announceLoading(effects)
	}
	if s, ok := e.entity.Look().(*pipeline.State); ok {
		h.windows.observe(s)
		h.checks.Samples.Observe(s)
	}
	external = effects[:0]
	for i, effect := range effects {
		switch x := effect.(type) {
		case actors.Tell:
			req := &request{to: x.To, id: cause.Effect(i), cmd: x.Command, kind: kindInternal, job: e.contextFor(x.To), cause: e.ticket}
			if job != nil && opensSlot(x) {
				req.onReply = func(any, error) { h.toDispatcher(&slotReported{job}) }
			}
			if to := x.To; e.ticket == nil || inChain(to) && h.shardOf(to).parent == e.parent {
				h.route(req)
			} else { // No entity in a chain tells one outside it today, but that must stay safe.
				req.cause = nil
				e.ticket.Then(func(err error) {
					if err != nil {
						req.reply(nil, ErrFenced)
						return
					}
					h.route(req)
				})
			}
		case actors.Arm:
			var earliest time.Time
			if repeated {
				earliest = h.startGraceEnd()
			}
			e.parent.deadlines.arm(e, x, earliest)
			e.reportDownload()
		case actors.Disarm:
			e.parent.deadlines.disarm(e)
		case actors.Seek, actors.Withdraw, actors.Forget:
			h.toDispatcher(x)
		case actors.Hold:
			if e.job != nil {
				x.Spec, x.Policy = e.job.spec, e.job.policy
			}
			h.toDispatcher(x)
		case actors.Release:
			h.toDispatcher(effect)
			if s, ok := e.entity.Look().(*assignment.State); ok && s.OrdinaryDeparture() {
				h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.Excuse(x.Job, x.Holder.Worker) }))
			}
			if h.mode.clustered() { // The tracker must not learn of it before the attempt's delivery.
				external = append(external, effect)
			}
		case actors.SettleChunk, actors.DeliverCorrection, actors.CountWork:
			if e.ticket == nil {
				h.addToBatch(effect, e.job)
			} else { // Their receivers are outside the chain.
				external = append(external, effect)
			}
		default:
			external = append(external, x)
		}
	}
	return external
}

// reportDownload tells the dispatcher if the entity is a slot whose worker is downloading. A gateway reports
// transfers only to its own member. Other members can tell from the deadline, which a download keeps more
// than the task's time limit away.
func (e *entityActor) reportDownload() {
	h := e.parent.host
	s, ok := e.entity.Look().(*assignment.State)
	if !ok || !h.mode.clustered() || s.Phase != assignment.Running || s.ExtendedUs == 0 {
		return
	}
	worker := s.Worker
	forUs := s.ExecutionDeadlineUs - h.wallUs() - int64(s.ExecutionTimeoutMs)*1000
	h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.Downloading(worker, forUs) }))
}

// addToBatch starts an effect whose receiver gets many of them in one command.
func (h *Host) addToBatch(effect actors.Effect, job *jobContext) {
	switch x := effect.(type) {
	case actors.SettleChunk:
		h.settlements.add(x)
	case actors.DeliverCorrection:
		h.corrections.deliver(x)
	case actors.CountWork:
		if x.FuelPerMs > 0 && h.health.timingsUnreliable() {
			x.FuelPerMs = 0
		}
		h.workCounts.add(x, job)
	}
}

// repeatAll runs effects that may have run before. They follow from durable facts, so the external ones need not wait.
func (e *entityActor) repeatAll(cause events.CommandID, effects []actors.Effect) {
	e.parent.host.runExternalEffects(e.runInternalEffects(cause, effects, true), e.job)
}

// runExternalEffects starts the effects that are visible outside the entities: to workers, the
// referee and the blob store, and those that runInternalEffects has deferred. The facts that
// they follow from must be durable.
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
		case actors.Release:
			h.member.tasks.Release(x)
		case actors.SettleChunk, actors.DeliverCorrection, actors.CountWork:
			h.addToBatch(effect, job)
		case actors.Referee:
			h.checks.Referees.Request(x)
		case actors.SubmitChunks, actors.CancelChunks, actors.GatherStage, actors.RecomputeChunks, actors.CancelJobs:
			h.chunks.add(x)
		}
	}
}

// contextFor returns the spec and policy of the actor's entity if that is a job and to is the
// address of a slot. Otherwise it returns nil.
func (e *entityActor) contextFor(to actors.Address) *jobContext {
	if to.Room != actors.AssignmentType || !e.loaded {
		return nil
	}
	if s, ok := e.entity.State().(job.State); ok {
		return &jobContext{spec: s.Spec, policy: s.Policy}
	}
	return nil
}

// deliver adds the job's spec and policy to a task, and sends it to its worker. A slot that was
// loaded without its job lacks them and delivers nothing. The job's next OpenSlot command brings
// them and triggers the delivery again.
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
	case actors.CancelChunks, actors.CancelJobs:
		return true
	case actors.Tell:
		return x.Command.GetCancelJob() != nil || x.Command.GetCancelSlot() != nil
	}
	return false
}
