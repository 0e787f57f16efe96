package gateway

import (
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// takeOver makes this the worker's session. It takes what the worker still has: from a session that it replaces, from one
// whose connection broke, from another process, or from before a restart of the orchestrator.
func (s *session) register(held []uint64) {
	s.mu.Lock()
	s.tasks.beginHandshake(held)
	s.mu.Unlock()
	if old := s.gw.sessions.swap(s); old != nil {
		// Nothing new until this session is admitted. The worker is not gone: what it holds counts against its credits.
		s.gw.deps.Orchestrator.WorkerCredits(s.key[:], 0)
		old.handOverTo(s)
	}
	s.inheritReceipts(s.gw.offlineReceipts.remove(s.key))
	if waiting := s.gw.disconnected.remove(s.key); waiting != nil {
		for _, t := range waiting.tasks {
			s.resumeTask(t, waiting.reason)
		}
	}
}

// claim takes over a task that was in the worker's hands if it still has it. What it never acknowledged may not have
// arrived: that is sent again. The rest is stripped for the reason given. When the session has ended meanwhile the worker
// is away again.
func (s *session) resumeTask(t *task, why eventv1.StripReason) {
	if lost := s.tryResumeTask(t, why); lost != keepTasks {
		s.gw.strip(t.Task, lost, "the worker came back without it")
	}
}

// adopt is claim without the strip, whose reason it returns.
func (s *session) tryResumeTask(t *task, why eventv1.StripReason) eventv1.StripReason {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.tasks.get(t.Token) != nil, s.tasks.wasRecalled(t.Token): // its owner was faster
		return keepTasks
	case s.tasks.isReported(t.Token):
	case t.acked:
		return why
	case s.hasValidProof && !s.status.draining:
		t.unsent = true
	default: // it could not have it soon
		return eventv1.StripReason_STRIP_REASON_NOT_RESUMED
	}
	if s.ended {
		s.gw.awaitReconnect(s.key, max(s.gw.cfg.DropGrace, 0), eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, t)
		return keepTasks
	}
	t.uploadAtAck = 0 // this session has had none yet
	s.addTaskLocked(t)
	return keepTasks
}

// resend sends what got lost on its way when the connection before this one broke.
func (s *session) sendUnsentTasks() {
	s.mu.Lock()
	lost := s.tasks.takeUnsent()
	s.mu.Unlock()
	for _, t := range lost {
		s.sendTask(t)
	}
}

// replace ends the session because its worker has a new one, which keeps the tasks that it has.
func (s *session) handOverTo(next *session) {
	tasks, _, ok := s.markEnded(0)
	if !ok {
		return
	}
	for _, t := range tasks {
		next.resumeTask(t, eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	}
	s.mu.Lock()
	for _, t := range s.tasks.recording { // received whole: their thanks go to the new session
		next.inheritRecording(t)
	}
	s.mu.Unlock()
	next.inheritReceipts(s.takeUnsignedReceipts())
	s.closeAsReplaced()
}

// replaced says the last words to a connection whose worker has another one.
func (s *session) closeAsReplaced(messages ...[]byte) {
	s.gw.count.replaced.Add(1)
	why := wire.Errorf(workerv1.ErrorCode_ERROR_CODE_REPLACED, "the same key connected again")
	last, _ := wire.AppendFromOrchestrator(nil, &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Error{
		Error: &workerv1.Error{Code: why.Code, Detail: why.Detail},
	}})
	s.closeConn(wire.CloseCode(why.Code), why.Error(), append(messages, last)...)
}

// muster lists those of the tokens held that still count, or may. The caller holds mu.
func (s *session) resumableTokens(held []uint64) (resume []uint64) {
	for _, token := range held {
		switch {
		case !s.tasks.takeReported(token): // recalled, or named twice
			continue
		case s.tasks.get(token) != nil, s.tasks.isRecording(token):
		case s.gw.deps.Elsewhere == nil || s.ended:
			continue
		default:
			s.orphans.add(token, s.cancelOrphans)
			s.in.allowOutput(s.gw.cfg.MaxFrameTier3) // The task's output limit is unknown.
		}
		resume = append(resume, token)
	}
	s.tasks.endHandshake()
	return resume
}
