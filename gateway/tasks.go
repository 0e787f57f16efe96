package gateway

import (
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// deliver sends a task, unless the worker has it, or strips it when the session cannot have it. It does not block.
func (s *session) deliver(t actors.Task) {
	if s.matchKnownTask(t) {
		return
	}
	if !t.Acked && s.status.ackOverdue() {
		s.markUnresponsive()
		s.gw.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "worker does not answer")
		return
	}
	fresh, why := s.addNewTask(t)
	switch {
	case why != "":
		s.gw.strip(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, why)
	case fresh:
		s.sendTask(t)
	}
}

// send takes a task that was entered to the worker.
func (s *session) sendTask(t actors.Task) {
	ref := t.Spec.GetInput()
	if len(ref.GetSha256()) != 32 || ref.GetSize() > s.in.maxFrame.Load() {
		s.undeliverable(t, eventv1.StripReason_STRIP_REASON_WORKER_FAILED, "input is larger than the session's frames")
		return
	}
	sum := [32]byte(ref.GetSha256())
	if input, ok := s.gw.inputs.get(sum); ok {
		s.assign(t, input)
		return
	}
	later := t // only this copy goes to the heap
	s.gw.runBlobJob(ref.GetSize(), crew.Func(func() { s.fetchAndAssign(later, sum) }))
}

// enter registers a task before it is sent, so that it is stripped if the socket goes meanwhile. It is fresh unless
// somebody else has just done so.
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
	s.tasks.add(t)
	s.in.allowOutput(min(t.Spec.GetOutput().GetMaxBytes(), s.gw.cfg.MaxFrameTier3))
}

// forget takes a task out and reports whether it was there.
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
		s.gw.strip(t, why, detail)
	}
}

// fetchAndAssign goes on while the slot can wait for an acknowledgement: each slot that is given back at once would be
// given out at once, and a store that is away for a minute would cost a job more deliveries than it has.
func (s *session) fetchAndAssign(t actors.Task, sum [32]byte) {
	const spare = time.Second // for the strip, before the deadline blames the worker
	for end := time.UnixMicro(t.AckDeadlineUs).Add(-spare); ; {
		input, err := s.gw.readBlob(sum)
		if err == nil {
			s.assign(t, input)
			return
		}
		if time.Now().After(end) || s.gw.ctx.Err() != nil || !s.hasTask(t.Token) {
			s.gw.log.Error("input is not readable", "job", t.Job, "slot", t.Slot, "error", err)
			s.undeliverable(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "input is not readable")
			return
		}
	}
}

// holds reports whether a task is in flight here.
func (s *session) hasTask(token uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tasks.get(token) != nil
}

func (s *session) assign(t actors.Task, input []byte) {
	spec := t.Spec
	ack := max(t.AckDeadlineUs/1000-time.Now().UnixMilli(), 0)
	m := workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskAssign{TaskAssign: &workerv1.TaskAssign{
		Token: t.Token, Job: t.Job, Slot: t.Slot, Attempt: t.Attempt,
		Module: spec.GetModule(), InputSha256: spec.GetInput().GetSha256(), InputSize: uint64(len(input)),
		FuelLimit: spec.GetFuelLimit(), Output: spec.GetOutput(), MinMemoryBytes: spec.GetMinMemoryBytes(),
		AckTimeoutMs: uint32(min(ack, 1<<31)), ExecutionTimeoutMs: t.ExecutionTimeoutMs, Proof: spec.GetProof(),
		Shared: s.gw.sharedData(spec),
	}}}
	buf := getBuffer(metaBuffer)
	defer releaseBuffer(buf)
	b, err := wire.AppendFromOrchestrator(buf.b[:0], &m)
	if err != nil || uint64(len(input)) != spec.GetInput().GetSize() {
		s.gw.log.Error("task cannot be sent", "job", t.Job, "slot", t.Slot, "error", err)
		s.undeliverable(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "task cannot be encoded")
		return
	}
	if !t.Acked && ack > 0 {
		s.status.expectAck(time.Duration(ack) * time.Millisecond)
	}
	if err := s.conn.Send(b, input); err != nil {
		s.handleSendError(err)
		return
	}
	s.gw.count.delivered.Add(1)
}

// recall tells the worker to drop a task that no longer counts. It reports false when the session has ended: then the
// worker may be awaited with the task.
func (s *session) recall(token uint64, reason string) (here bool) {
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
	s.mu.Unlock()
	if _, ok := s.deleteTask(token); early || !ok && !orphaned {
		return true // its result is on the way, or it was stripped by us
	}
	if s.status.ackOverdue() {
		s.markUnresponsive()
	}
	s.send(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskCancel{
		TaskCancel: &workerv1.TaskCancel{Tokens: []uint64{token}, Reason: clip(reason)},
	}})
	return true
}

// ack passes on what the worker has taken. A token that is not in flight here is stale: counted, nothing written.
func (s *session) handleAck(tokens []uint64) {
	for _, token := range tokens {
		s.mu.Lock()
		t := s.tasks.get(token)
		fresh := t != nil && !t.acked
		if fresh {
			t.acked, t.uploadAtAck = true, s.in.totalUpload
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

// taskFailed strips a task that the worker could not run, or hands back because it leaves.
func (s *session) handleTaskFailed(m *workerv1.TaskFailed) {
	if s.holdOrphanFailure(m) {
		return
	}
	t, ok := s.deleteTask(m.GetToken())
	if !ok {
		s.gw.count.stale.Add(1)
		return
	}
	s.stripFailedTask(t.Task, m.GetDetail())
}

func (s *session) stripFailedTask(t actors.Task, detail string) {
	why := eventv1.StripReason_STRIP_REASON_WORKER_FAILED
	s.mu.Lock()
	if s.status.draining || s.status.leaving {
		why = eventv1.StripReason_STRIP_REASON_DRAINED
	}
	s.mu.Unlock()
	s.gw.strip(t, why, clip(detail))
}
