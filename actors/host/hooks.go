package host

import (
	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
)

// hooks connect the entities of one type to the services that the host keeps in memory for them. Most types need none.
// All methods run on the entity's goroutine, and MUST NOT block.
type hooks interface {
	// prepare adds to a command the inputs that the host supplies. It is called before each decision.
	prepare(e *entityActor, req *request)
	// refuse answers a request that the entity has refused.
	refuse(e *entityActor, req *request, refusal error)
	// appended is called when the state includes the facts of a decision.
	appended(e *entityActor, facts []events.Fact)
	// beforeEffects is called before effects start; repeated says that they may have run before. It returns nil, or a
	// function that completes each request that these effects send.
	beforeEffects(e *entityActor, effects []actors.Effect, repeated bool) func(*entityActor, *request)
	// afterEffect is called when an effect has been started, or set aside until its facts are durable.
	afterEffect(e *entityActor, effect actors.Effect)
}

func hooksFor(entityType string) hooks {
	switch entityType {
	case actors.JobType:
		return jobHooks{}
	case actors.AssignmentType:
		return slotHooks{}
	case actors.PipelineType:
		return pipelineHooks{}
	}
	return noHooks{}
}

type noHooks struct{}

func (noHooks) prepare(*entityActor, *request)                     {}
func (noHooks) refuse(_ *entityActor, req *request, refusal error) { req.reply(nil, refusal) }
func (noHooks) appended(*entityActor, []events.Fact)               {}
func (noHooks) afterEffect(*entityActor, actors.Effect)            {}

func (noHooks) beforeEffects(*entityActor, []actors.Effect, bool) func(*entityActor, *request) {
	return nil
}

// jobHooks select verdicts for the referee's checks, and give a job's slots what they need to deliver tasks.
type jobHooks struct{ noHooks }

func (jobHooks) prepare(e *entityActor, req *request) {
	e.parent.host.checks.Allowances.Draw(e.entity, req.cmd)
	e.parent.host.checks.FuelClaims.Prepare(e.entity, req.cmd, req.rules)
}

func (jobHooks) appended(e *entityActor, facts []events.Fact) {
	e.parent.host.checks.Allowances.Appended(e.entity, facts)
	e.parent.host.checks.FuelClaims.Appended(e.entity, facts)
}

func (jobHooks) beforeEffects(e *entityActor, effects []actors.Effect, repeated bool) func(*entityActor, *request) {
	if !repeated {
		return addTaskContext
	}
	h := e.parent.host
	loading := announceLoading(h, e.addr.ID, effects)
	return func(e *entityActor, req *request) {
		addTaskContext(e, req)
		if opensSlot(req.cmd) {
			req.onReply = func(any, error) { h.toDispatcher(&slotReported{job: loading}) }
		}
	}
}

// addTaskContext adds the spec and policy of the actor's job to a request for one of its slots.
func addTaskContext(e *entityActor, req *request) {
	if req.to.Room != actors.AssignmentType || !e.loaded {
		return
	}
	if s, ok := e.entity.Look().(*job.State); ok {
		req.task = &taskContext{spec: s.Spec, policy: s.Policy, submittedUs: s.SubmittedUs}
	}
}

// pipelineHooks show each new state of a pipeline to the services that size its window and check its sample.
type pipelineHooks struct{ noHooks }

func (pipelineHooks) beforeEffects(e *entityActor, _ []actors.Effect, _ bool) func(*entityActor, *request) {
	if s, ok := e.entity.Look().(*pipeline.State); ok {
		e.parent.host.windows.observe(s)
		e.parent.host.checks.Samples.Observe(s)
	}
	return nil
}

// slotHooks tell the dispatcher about departures, absences, downloads and late results (see late.go).
type slotHooks struct{ noHooks }

func (slotHooks) afterEffect(e *entityActor, effect actors.Effect) {
	h := e.parent.host
	s, ok := e.entity.Look().(*assignment.State)
	if !ok {
		return
	}
	switch x := effect.(type) {
	case actors.Arm:
		reportAbsence(h, s)
		reportDownload(h, s)
	case actors.Release:
		if s.OrdinaryDeparture() {
			h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.Excuse(x.Job, x.Holder.Worker) }))
		}
		if s.OutputOutgrewWorker() && !x.Returned {
			h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) { m.ExpectLargeOutput(x.Job) }))
		}
	}
}

// reportAbsence tells the dispatcher if the slot's worker has left with a save of its task, or has returned.
func reportAbsence(h *Host, s *assignment.State) {
	a, ok := s.Absence(h.wallUs())
	if !ok {
		return
	}
	slot := dispatch.Slot{Job: s.Job, Number: s.Slot}
	h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) {
		if a.Suspended {
			m.SuspendSlot(slot, a.AbsentUs, a.PresentUs)
		} else {
			m.ResumeSlot(slot)
		}
	}))
}

// minDownloadLeadUs tells the extensions for downloads from those for uploads. The former leave a task its time limit
// plus at least 15 seconds, and the latter 15 seconds in all.
const minDownloadLeadUs = 10_000_000

// reportDownload tells the dispatcher if the slot's worker is downloading. That shows in the deadline, which a download
// keeps more than the task's time limit away.
func reportDownload(h *Host, s *assignment.State) {
	if s.Phase != assignment.Running || s.ExtendedUs == 0 {
		return
	}
	worker := s.Worker
	slot := dispatch.Slot{Job: s.Job, Number: s.Slot}
	leftUs := s.ExecutionDeadlineUs - h.wallUs()
	leadUs := leftUs - int64(s.ExecutionTimeoutMs)*1000
	originalUs := leftUs - s.ExtendedUs
	h.toDispatcher(matcherUpdate(func(m *dispatch.Matcher) {
		if h.clustered() { // A gateway reports transfers only to its own member.
			m.Downloading(worker, leadUs)
		}
		if leadUs >= minDownloadLeadUs {
			m.Extended(slot, originalUs)
		}
	}))
}
