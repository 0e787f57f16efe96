package gateway

import (
	"bytes"

	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// register makes s the worker's current session. It resumes the tasks that the worker still holds,
// whether they come from a session that s replaces, a broken connection, another member, or the
// time before a restart.
func (s *session) register(p *workerv1.Proof) {
	s.mu.Lock()
	s.tasks.beginHandshake(p.GetHeld())
	s.sends.partial = p.GetPartialInput()
	s.mu.Unlock()
	if old := s.gw.sessions.swap(s); old != nil {
		old.handOverTo(s)
	}
	s.inheritReceipts(s.gw.offlineReceipts.remove(s.key))
	if waiting := s.gw.disconnected.remove(s.key); waiting != nil {
		for _, t := range waiting.tasks {
			s.resumeTask(t, waiting.reason)
		}
	}
	for _, t := range s.gw.lapsed.take(s.key, p.GetHeld()...) {
		s.resumeTask(&task{Task: t, acked: true}, eventv1.StripReason_STRIP_REASON_NOT_RESUMED)
	}
}

// resumeTask takes over a task from an earlier session if the worker still holds it. A task that
// was never acknowledged may not have arrived, so it is sent again. Any other task is taken from
// the worker with the given reason. If s has ended in the meantime, the task waits for the worker
// to reconnect again.
func (s *session) resumeTask(t *task, why eventv1.StripReason) {
	if !s.mayRun(t.Spec.GetPool()) {
		s.gw.commands.stripForbidden(t.Task)
		return
	}
	if lost := s.tryResumeTask(t, why); lost != keepTasks {
		s.gw.commands.stripEnded(t, lost, "the worker reconnected without the task")
	}
}

// tryResumeTask implements resumeTask. It returns the reason for taking the task from the worker,
// or keepTasks.
func (s *session) tryResumeTask(t *task, why eventv1.StripReason) eventv1.StripReason {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	// During the handshake, the task was already added to this session or recalled.
	case s.tasks.get(t.Token) != nil, s.tasks.wasRecalled(t.Token):
		return keepTasks
	case s.tasks.isReported(t.Token):
	case t.acked:
		return why
	case s.hasValidProof && !s.status.draining:
		t.unsent = true
	default: // The worker needs a benchmark or is draining, so the task could not be sent soon.
		return eventv1.StripReason_STRIP_REASON_NOT_RESUMED
	}
	if s.ended {
		s.gw.awaitReconnect(s.key, max(s.gw.cfg.DropGrace, 0), eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, t)
		return keepTasks
	}
	t.uploadAtAck, t.sending, t.inputEnd, t.lastUpload = 0, false, 0, 0 // These refer to the old connection.
	s.addTaskLocked(t)
	return keepTasks
}

// sendUnsentTasks sends the tasks that were lost in transit when the previous connection broke.
func (s *session) sendUnsentTasks() {
	s.mu.Lock()
	lost, partial := s.tasks.takeUnsent(), s.sends.partial.GetSha256()
	s.mu.Unlock()
	// The worker keeps the start of only one input, and would replace it if another one broke first.
	for i, t := range lost {
		if bytes.Equal(t.Spec.GetInput().GetSha256(), partial) {
			lost[0], lost[i] = t, lost[0]
			break
		}
	}
	for _, t := range lost {
		s.sendTask(t)
	}
}

// handOverTo ends s because its worker has opened the session next, which takes over the tasks that
// the worker still holds.
func (s *session) handOverTo(next *session) {
	tasks, _, ok := s.markEnded(0)
	next.revokeEarlierCredits()
	if !ok {
		return
	}
	s.gw.partials.keep(s.key, &s.in.upload)
	for _, t := range tasks {
		next.resumeTask(t, eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	}
	s.mu.Lock()
	for _, t := range s.tasks.recording { // These results arrived completely. The new session acknowledges them.
		next.inheritRecording(t)
	}
	s.mu.Unlock()
	next.inheritReceipts(s.takeUnsignedReceipts())
	s.closeAsReplaced()
}

// revokeEarlierCredits stops new tasks until s is admitted. The session that s replaces must have
// ended, so that it cannot restore its credits. WorkerGone would be wrong while s is open, because
// the tasks that the worker holds must keep counting against its credits.
func (s *session) revokeEarlierCredits() {
	o := s.gw.deps.Orchestrator
	if !s.updateStatus(func(*workStatus) { o.WorkerCredits(s.key[:], 0) }) {
		s.gw.sessions.ifAbsent(s.key, func() { o.WorkerGone(s.key[:]) })
	}
}

// closeAsReplaced sends the given messages and then closes the connection with REPLACED.
func (s *session) closeAsReplaced(messages ...[]byte) {
	s.gw.count.replaced.Add(1)
	why := wire.Errorf(workerv1.ErrorCode_ERROR_CODE_REPLACED, "another connection was opened with the same worker key")
	last, _ := wire.AppendFromOrchestrator(nil, &workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_Error{
		Error: &workerv1.Error{Code: why.Code, Detail: why.Detail},
	}})
	s.closeConn(wire.CloseCode(why.Code), why.Error(), append(messages, last)...)
}

// resumableTokens returns those of the worker's reported tokens that it may continue with. In a
// cluster this includes unknown tokens, which are kept in s.orphans because a slot's new owner may
// yet claim them. The caller holds mu.
func (s *session) resumableTokens(held []uint64) (resume []uint64) {
	for _, token := range held {
		switch {
		case !s.tasks.takeReported(token): // The token was recalled or is listed twice.
			continue
		case s.tasks.get(token) != nil, s.tasks.isRecording(token):
		case s.gw.deps.Elsewhere == nil || s.ended:
			continue
		default:
			s.orphans.add(token, s.cancelOrphans)
			s.in.allowOutput(s.gw.cfg.MaxFrameTier3) // The task's own output limit is unknown, so allow the maximum.
		}
		resume = append(resume, token)
	}
	s.tasks.endHandshake()
	return resume
}
