package gateway

import (
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// deliver sends a task unless the worker already holds it. If the session cannot accept the task,
// deliver gives it back to its slot for reassignment. It does not block.
func (s *session) deliver(t actors.Task) {
	if s.matchKnownTask(t) {
		return
	}
	if !t.Acked && s.checkUnresponsive() {
		s.gw.commands.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the worker has not acknowledged its previous task")
		return
	}
	fresh, why := s.addNewTask(t)
	switch {
	case why != "":
		s.gw.commands.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, why)
	case fresh:
		s.sendTask(t)
	}
}

// addNewTask adds a task to the table before it is sent, so that it is reassigned if the connection
// ends in the meantime. fresh is false if another goroutine has just added it. If the session
// cannot accept the task, why is the reason.
func (s *session) addNewTask(t actors.Task) (fresh bool, why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.ended || !s.welcomed:
		return false, "worker is not connected"
	case s.status.draining && !t.Acked:
		return false, "worker is draining"
	case s.tasks.get(t.Token) != nil:
		return false, ""
	}
	s.addTaskLocked(&task{Task: t, acked: t.Acked})
	return true, ""
}

// addTaskLocked marks a task as in flight and permits a result of the size that the task allows. The caller holds mu.
func (s *session) addTaskLocked(t *task) {
	if t.deadline.IsZero() && !t.Acked {
		t.setDeadline(time.UnixMicro(t.AckDeadlineUs), time.Now())
	}
	s.tasks.add(t)
	s.watchTrialLocked()
	s.in.allowOutput(min(t.Spec.GetOutput().GetMaxBytes(), s.gw.cfg.MaxFrameTier3))
}

// deleteTask removes an in-flight task and reports whether it was present.
func (s *session) deleteTask(token uint64) (*task, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t, ok := s.tasks.remove(token)
	if s.needsReceiptsNow() && !s.ended {
		s.flushReceiptsLocked()
	}
	return t, ok
}

func (s *session) undeliverable(t actors.Task, why eventv1.StripReason, detail string) {
	if _, ok := s.deleteTask(t.Token); ok {
		s.gw.commands.strip(t, why, detail)
	}
}

// fetchAndAssign reads a task's input and sends the task. It retries until shortly before the
// slot's acknowledgement deadline. If it gave up early, the slot would be reassigned and fail again
// at once, and a blob store outage of a minute would use up all deliveries that the job is allowed.
// An input that is damaged or missing fails the slot instead.
func (s *session) fetchAndAssign(t actors.Task, sum [32]byte) {
	for end := time.UnixMicro(t.AckDeadlineUs).Add(-giveBackMargin); ; {
		input, err := s.gw.content.readBlob(sum)
		if err == nil {
			s.assign(t, input)
			return
		}
		if isLost(err) {
			if _, held := s.deleteTask(t.Token); held {
				s.gw.commands.stripLost(t, fmt.Sprintf("the input %x", sum))
			}
			return
		}
		if time.Now().After(end) || s.gw.ctx.Err() != nil || !s.hasTask(t.Token) {
			s.gw.log.Error("cannot read the task's input", "job", t.Job, "slot", t.Slot, "error", err)
			s.undeliverable(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the input cannot be read from the blob store")
			return
		}
	}
}

// hasTask reports whether a task is in flight in this session.
func (s *session) hasTask(token uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tasks.get(token) != nil
}

func (s *session) assign(t actors.Task, input []byte) {
	spec := t.Spec
	if !s.mayRun(spec.GetPool()) { // Every input leaves through this function.
		s.undeliverable(t, eventv1.StripReason_STRIP_REASON_DRAINED, forbiddenDetail)
		return
	}
	ack := max(t.AckDeadlineUs/1000-time.Now().UnixMilli(), 0)
	offset := s.inputOffset(spec.GetInput())
	m := workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskAssign{TaskAssign: &workerv1.TaskAssign{
		Token: t.Token, Job: t.Job, Slot: t.Slot, Attempt: t.Attempt,
		Module: spec.GetModule(), InputSha256: spec.GetInput().GetSha256(), InputSize: uint64(len(input)),
		FuelLimit: spec.GetFuelLimit(), Output: spec.GetOutput(), MinMemoryBytes: spec.GetMinMemoryBytes(),
		AckTimeoutMs: uint32(min(ack, 1<<31)), ExecutionTimeoutMs: t.ExecutionTimeoutMs, Proof: spec.GetProof(),
		Shared: s.gw.tickets.sharedData(spec), InputOffset: offset,
		ModuleTicket: s.gw.tickets.moduleTicket(spec, s.membership.Pool),
	}}}
	s.gw.tickets.offerMirrors(m.GetTaskAssign(), spec, s.membership.Pool)
	buf := getBuffer(metaBuffer)
	defer releaseBuffer(buf)
	b, err := wire.AppendFromOrchestrator(buf.b[:0], &m)
	if err != nil || uint64(len(input)) != spec.GetInput().GetSize() {
		s.gw.log.Error("cannot encode the task", "job", t.Job, "slot", t.Slot, "error", err)
		s.undeliverable(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the task cannot be encoded")
		return
	}
	if !t.Acked && ack > 0 {
		s.status.expectAck(time.Duration(ack) * time.Millisecond)
	}
	if err := s.conn.Send(b, input[offset:]); err != nil {
		s.handleSendError(err)
		return
	}
	s.gw.count.delivered.Add(1)
}

// recall tells the worker to drop a task that is no longer needed. It reports false if the session
// has ended, in which case the task may have moved to Gateway.disconnected. If lapses is set, a result
// that the worker sends before it learns of this may still count.
func (s *session) recall(token uint64, reason string, lapses bool) (here bool) {
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		return false
	}
	early := !s.welcomed
	if early {
		s.tasks.recallDuringHandshake(token)
	}
	orphaned := s.orphans.discard(token, s.gw.budget)
	if t := s.tasks.get(token); t != nil {
		s.watch.recalls.add(token, s.outputLimit(t.Task), time.Now())
		if lapses {
			s.gw.lapsed.add(t.Task)
		}
	} else if orphaned && !s.watch.orphanClaimed(token, s.gw.cfg.MaxFrameTier3) {
		s.watch.recalls.add(token, s.gw.cfg.MaxFrameTier3, time.Now())
	}
	s.mu.Unlock()
	if _, ok := s.deleteTask(token); early || !ok && !orphaned {
		// No message is needed: Welcome will omit the task, or its result has arrived, or it was
		// already taken away.
		return true
	}
	s.checkUnresponsive()
	s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskCancel{
		TaskCancel: &workerv1.TaskCancel{Tokens: []uint64{token}, Reason: clip(reason)},
	}})
	return true
}

// handleAck forwards the worker's task acknowledgements. An unknown token is counted as stale and
// otherwise ignored.
func (s *session) handleAck(tokens []uint64) {
	now := time.Now()
	for _, token := range tokens {
		s.mu.Lock()
		t := s.tasks.get(token)
		fresh := t != nil && !t.acked
		if fresh {
			t.acked, t.ackedAt, t.uploadAtAck = true, now, s.in.totalUpload
			s.tasks.acks++
			t.ackNumber, t.lastUpload = s.tasks.acks, 0
			t.setDeadline(now.Add(time.Duration(t.ExecutionTimeoutMs)*time.Millisecond), now)
		}
		x := s.orphans.get(token)
		if x != nil {
			x.acked, x.uploadAtAck = true, s.in.totalUpload
		}
		s.mu.Unlock()
		if x != nil {
			continue
		}
		if t == nil {
			s.gw.count.stale.Add(1)
			continue
		}
		if fresh {
			s.gw.taskAcks.add(t.Task)
		}
	}
}

func (s *session) handleProgress(m *workerv1.TaskProgress) {
	if m.GetDownloading() {
		s.handleDownloadReport(m.GetToken())
		return
	}
	if s.gw.deps.Progress == nil {
		return
	}
	s.mu.Lock()
	t := s.tasks.get(m.GetToken())
	s.mu.Unlock()
	if t == nil {
		s.gw.count.stale.Add(1)
		return
	}
	s.gw.deps.Progress(s.key[:], t.Job, t.Slot, m.GetPermille())
}

// handleTaskFailed gives a task back to its slot because the worker could not run it or is leaving.
func (s *session) handleTaskFailed(m *workerv1.TaskFailed) {
	if s.holdOrphanFailure(m) {
		return
	}
	t, ok := s.deleteTask(m.GetToken())
	if !ok {
		s.gw.count.stale.Add(1)
		return
	}
	s.stripFailedTask(t.Task, m.GetDetail(), s.departure(t))
}

// stripFailedTask gives a task back. ifLeaving describes it in case the worker is leaving, and may be nil.
func (s *session) stripFailedTask(t actors.Task, detail string, ifLeaving *eventv1.Departure) {
	s.mu.Lock()
	leaving := s.status.draining || s.status.leaving
	s.mu.Unlock()
	if !leaving {
		s.gw.stripFailed(t, clip(detail))
		return
	}
	s.gw.commands.sendStrip(t, &eventv1.StripSlot{
		Token:     t.Token,
		Reason:    eventv1.StripReason_STRIP_REASON_DRAINED,
		Detail:    clip(detail),
		Departure: ifLeaving,
	})
}
