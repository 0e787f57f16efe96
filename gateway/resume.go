package gateway

import (
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// register makes s the worker's current session. It resumes the tasks that the worker still holds,
// whether they come from a session that s replaces, a broken connection, another member, or the
// time before a restart.
func (s *session) register(p *workerv1.Proof) {
	s.work.mu.Lock()
	s.work.tasks.beginHandshake(p.GetHeld())
	s.sends.partial = p.GetPartialInput()
	s.work.mu.Unlock()
	if old := s.gw.sessions.swap(s); old != nil {
		old.handOverTo(s)
	}
	s.receipts.inherit(s.gw.offlineReceipts.remove(s.key))
	if waiting := s.gw.disconnected.remove(s.key); waiting != nil {
		for _, t := range waiting.tasks {
			s.work.resumeTask(t, waiting.reason)
		}
	}
	for _, t := range s.gw.lapsed.take(s.key, p.GetHeld()...) {
		s.work.resumeTask(&task{Task: t, acked: true}, eventv1.StripReason_STRIP_REASON_NOT_RESUMED)
	}
}

// resumeTask takes over a task from an earlier session if the worker still holds it. A task that
// was never acknowledged may not have arrived, so it is sent again. Any other task is taken from
// the worker with the given reason. If s has ended in the meantime, the task waits for the worker
// to reconnect again.
func (ws *workState) resumeTask(t *task, why eventv1.StripReason) {
	if !ws.mayRun(t.Spec.GetPool()) {
		ws.gw.commands.stripForbidden(t.Task)
		return
	}
	if lost := ws.tryResumeTask(t, why); lost != keepTasks {
		ws.gw.commands.stripEnded(t, lost, "the worker reconnected without the task")
	}
}

// tryResumeTask implements resumeTask. It returns the reason for taking the task from the worker,
// or keepTasks.
func (ws *workState) tryResumeTask(t *task, why eventv1.StripReason) eventv1.StripReason {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	switch {
	// During the handshake, the task was already added to this session or recalled.
	case ws.tasks.get(t.Token) != nil, ws.tasks.wasRecalled(t.Token):
		return keepTasks
	case ws.tasks.isReported(t.Token):
	case t.acked:
		return why
	case ws.hasValidProof && !ws.status.draining:
		t.unsent = true
	default: // The worker needs a benchmark or is draining, so the task could not be sent soon.
		return eventv1.StripReason_STRIP_REASON_NOT_RESUMED
	}
	if ws.ended {
		ws.gw.awaitReconnect(ws.key, max(ws.gw.cfg.DropGrace, 0), eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED, t)
		return keepTasks
	}
	// These refer to the old connection.
	t.uploadAtAck = 0
	t.sending = false
	t.inputEnd = 0
	t.lastUpload = 0
	ws.addTaskLocked(t)
	return keepTasks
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
		next.work.resumeTask(t, eventv1.StripReason_STRIP_REASON_SOCKET_DROPPED)
	}
	s.work.mu.Lock()
	for _, t := range s.work.tasks.recording { // These results arrived completely. The new session acknowledges them.
		next.work.inheritRecording(t)
	}
	s.work.mu.Unlock()
	next.receipts.inherit(s.receipts.take())
	s.closeAsReplaced()
}

// revokeEarlierCredits stops new tasks until s is admitted. The session that s replaces must have
// ended, so that it cannot restore its credits. WorkerGone would be wrong while s is open, because
// the tasks that the worker holds must keep counting against its credits.
func (s *session) revokeEarlierCredits() {
	o := s.gw.deps.Orchestrator
	revoke := func(w *workStatus) {
		o.WorkerCredits(s.key[:], 0)
		w.published.withheld = "" // The replaced session may have overwritten the reason.
	}
	if !s.work.updateStatus(revoke) {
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
// cluster this includes unknown tokens, which are kept as orphans because a slot's new owner may
// yet claim them. The caller holds mu.
func (ws *workState) resumableTokens(held []uint64) (resume []uint64) {
	for _, token := range held {
		switch {
		case !ws.tasks.takeReported(token): // The token was recalled or is listed twice.
			continue
		case ws.tasks.get(token) != nil, ws.tasks.isRecording(token):
		case ws.gw.deps.Elsewhere == nil || ws.ended:
			continue
		default:
			ws.orphans.add(token, ws.cancelOrphans)
			ws.in.allowOutput(ws.gw.cfg.MaxFrameTier3) // The task's own output limit is unknown, so allow the maximum.
		}
		resume = append(resume, token)
	}
	ws.tasks.endHandshake()
	return resume
}
