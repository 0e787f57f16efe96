package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/assignment"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// deliver sends a task unless the worker already holds it. If the session cannot accept the task,
// deliver gives it back to its slot for reassignment. It does not block.
func (s *session) deliver(t actors.Task) {
	if s.matchKnownTask(t) {
		return
	}
	if !t.Acked && s.work.checkUnresponsive() {
		s.gw.commands.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED,
			"the worker has not acknowledged its previous task")
		return
	}
	fresh, why := s.work.addNewTask(t)
	switch {
	case why != "":
		s.gw.commands.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, why)
	case fresh:
		s.sends.sendTask(t)
	}
}

// recall tells the worker to drop a task that is no longer needed. It reports false if the session
// has ended, in which case the task may have moved to Gateway.disconnected. If the task lapses, a result
// that the worker sends before it learns of this may still count. A recall for the worker's absence is ignored if
// task.cameWithWorker is true.
func (s *session) recall(token uint64, reason string) (here bool) {
	s.work.mu.Lock()
	if s.work.ended {
		s.work.mu.Unlock()
		return false
	}
	t := s.work.tasks.get(token)
	if t != nil && t.cameWithWorker() && assignment.RecalledForAbsence(reason) {
		// The worker returned while its absence was being recorded. recallOverdueTasks limits the task's time.
		s.work.mu.Unlock()
		return true
	}
	early := !s.work.welcomed
	if early {
		s.work.tasks.recallDuringHandshake(token)
	}
	orphaned := s.work.orphans.discard(token, s.gw.budget)
	if t != nil {
		s.watch.recalls.add(token, s.outputLimit(t.Task), time.Now())
		if assignment.AcceptsLateResult(reason) {
			s.gw.lapsed.add(t.Task)
		}
	} else if orphaned && !s.watch.orphanClaimed(token, s.gw.cfg.MaxFrameTier3) {
		s.watch.recalls.add(token, s.gw.cfg.MaxFrameTier3, time.Now())
	}
	s.work.mu.Unlock()
	if _, ok := s.work.deleteTask(token); early || !ok && !orphaned {
		// No message is needed: Welcome will omit the task, or its result has arrived, or it was
		// already taken away.
		return true
	}
	s.work.checkUnresponsive()
	s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskCancel{
		TaskCancel: &workerv1.TaskCancel{Tokens: []uint64{token}, Reason: clip(reason)},
	}})
	return true
}

// handleAck forwards the worker's task acknowledgements. An unknown token is counted as stale and
// otherwise ignored.
func (ws *workState) handleAck(tokens []uint64) {
	now := time.Now()
	for _, token := range tokens {
		ws.mu.Lock()
		t := ws.tasks.get(token)
		fresh := t != nil && !t.acked
		if fresh {
			t.acked = true
			t.ackedAt = now
			t.uploadAtAck = ws.in.totalUpload
			ws.tasks.acks++
			t.ackNumber = ws.tasks.acks
			t.lastUpload = 0
			t.setDeadline(now.Add(time.Duration(t.ExecutionTimeoutMs)*time.Millisecond), now)
		}
		x := ws.orphans.get(token)
		if x != nil {
			x.acked = true
			x.uploadAtAck = ws.in.totalUpload
		}
		ws.mu.Unlock()
		if x != nil {
			continue
		}
		if t == nil {
			ws.gw.count.stale.Add(1)
			continue
		}
		if fresh {
			ws.gw.taskAcks.add(t.Task)
		}
	}
}

func (s *session) handleProgress(m *workerv1.TaskProgress) {
	if m.GetDownloading() {
		s.watch.handleDownloadReport(m.GetToken())
		return
	}
	if s.gw.deps.Progress == nil {
		return
	}
	s.work.mu.Lock()
	t := s.work.tasks.get(m.GetToken())
	s.work.mu.Unlock()
	if t == nil {
		s.gw.count.stale.Add(1)
		return
	}
	s.gw.deps.Progress(s.key[:], t.Job, t.Slot, m.GetPermille())
}

// handleTaskFailed gives a task back to its slot because the worker could not run it or is leaving.
func (ws *workState) handleTaskFailed(m *workerv1.TaskFailed) {
	if ws.holdOrphanFailure(m) {
		return
	}
	t, ok := ws.deleteTask(m.GetToken())
	if !ok {
		ws.gw.count.stale.Add(1)
		return
	}
	departure := ws.departure(t)
	// The gateway cannot see that a task waits behind those of other operators.
	departure.Started = departure.Started && !m.GetNotStarted()
	ws.stripFailedTask(t.Task, m, departure)
}

// handBackPause is the time for which a worker gets no tasks after it has handed one back. A hand-back is free of
// blame, so a worker could otherwise sift through tasks faster than by reconnecting.
const handBackPause = time.Second

func (ws *workState) pauseAfterHandBack() {
	ws.updateStatus(func(w *workStatus) {
		if !w.handedBack {
			w.handedBack = true
			time.AfterFunc(handBackPause, func() { ws.updateStatus(func(w *workStatus) { w.handedBack = false }) })
		}
	})
}

// stripFailedTask gives a task back. ifLeaving describes it in case the worker is leaving or hands the task
// back, and may be nil.
func (ws *workState) stripFailedTask(t actors.Task, m *workerv1.TaskFailed, ifLeaving *eventv1.Departure) {
	detail := m.GetDetail()
	ws.mu.Lock()
	leaving := ws.status.draining || ws.status.leaving
	ws.mu.Unlock()
	if m.GetHandedBack() {
		ws.pauseAfterHandBack()
	} else if !leaving {
		ws.gw.stripFailed(t, clip(detail))
		return
	}
	ws.gw.commands.sendStrip(t, &eventv1.StripSlot{
		Token:     t.Token,
		Reason:    eventv1.StripReason_STRIP_REASON_DRAINED,
		Detail:    clip(detail),
		Departure: ifLeaving,
	})
}
