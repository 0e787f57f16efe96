package gateway

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const (
	// inputWindow is the number of bytes, being read or queued for one worker, from which further
	// inputs wait in the blob store.
	inputWindow = 4 * mebibyte
	// giveBackMargin is how long before its acknowledgement deadline a task that could not be sent
	// is given back, so that the missed deadline is not blamed on the worker.
	giveBackMargin = time.Second
)

// sendQueue reads the inputs of a session's tasks, and sends the tasks as the connection has space for them.
type sendQueue struct {
	*workerConn
	work  *workState
	watch *transferWatch // started when a task has to wait

	// work.mu guards the fields below.
	waiting []uint64 // tokens, oldest first; may include tasks that are no longer in flight
	loading uint64   // the total size of the inputs that have left waiting and not reached the connection
	// partial is the start of an input that the worker received before its last connection broke.
	partial *workerv1.Partial
	// resuming is the token of the task with that input while it is loading, and 0 otherwise. Other
	// tasks wait meanwhile; see sendUnsentTasks.
	resuming uint64
}

// sendTask sends a task that is already in the task table, as soon as the connection has space.
func (q *sendQueue) sendTask(t actors.Task) {
	ref := t.Spec.GetInput()
	if len(ref.GetSha256()) != 32 || ref.GetSize() > q.in.maxFrame.Load() {
		q.work.undeliverable(t, eventv1.StripReason_STRIP_REASON_WORKER_FAILED,
			"the input is larger than the worker's payload limit")
		return
	}
	q.work.mu.Lock()
	if held := q.work.tasks.get(t.Token); held != nil {
		held.sending = true
		q.waiting = append(q.waiting, t.Token)
	}
	q.work.mu.Unlock()
	q.sendWaiting()
}

// sendWaiting sends the waiting tasks that fit into inputWindow. Inputs that are not cached are read
// in the background.
func (q *sendQueue) sendWaiting() {
	for {
		t, ok := q.nextToSend()
		if !ok {
			return
		}
		ref := t.Spec.GetInput()
		sum := [32]byte(ref.GetSha256())
		if input, ok := q.gw.content.inputs.get(sum); ok {
			q.assign(t, input)
			q.doneSending(t)
			continue
		}
		later := t // The closure captures a copy, so that t stays off the heap when the input is cached.
		q.gw.content.runBlobJob(ref.GetSize(), crew.Func(func() {
			q.fetchAndAssign(later, sum)
			q.doneSending(later)
			q.sendWaiting()
		}))
	}
}

// nextToSend removes the oldest waiting task, if there is space for it. The caller must call
// doneSending.
func (q *sendQueue) nextToSend() (_ actors.Task, ok bool) {
	q.work.mu.Lock()
	defer q.work.mu.Unlock()
	for len(q.waiting) > 0 {
		t := q.work.tasks.get(q.waiting[0])
		if t != nil && q.mustWaitLocked() {
			q.watch.start()
			return actors.Task{}, false
		}
		q.waiting = q.waiting[1:]
		if t == nil {
			continue
		}
		q.loading += t.Spec.GetInput().GetSize()
		if q.partial != nil && bytes.Equal(q.partial.GetSha256(), t.Spec.GetInput().GetSha256()) {
			q.resuming = t.Token
		}
		next := t.Task
		if !t.acked {
			next.AckDeadlineUs = t.deadline.UnixMicro()
		}
		return next, true
	}
	q.waiting = nil
	return actors.Task{}, false
}

// mustWaitLocked reports whether the next input has to wait. A full queue ends the session, so inputs wait once half of
// it is taken, which leaves space for other messages. The caller holds work.mu.
func (q *sendQueue) mustWaitLocked() bool {
	window := uint64(min(inputWindow, q.gw.cfg.MaxQueue/2))
	return q.resuming != 0 || q.loading+uint64(q.conn.Queued()) >= window
}

// doneSending notes that a task has been passed to the connection or given back.
func (q *sendQueue) doneSending(sent actors.Task) {
	d := q.conn.Delivery()
	q.work.mu.Lock()
	q.loading -= sent.Spec.GetInput().GetSize()
	if q.resuming == sent.Token {
		q.resuming = 0
	}
	if t := q.work.tasks.get(sent.Token); t != nil {
		t.sending = false
		t.inputEnd = d.Sent
	}
	q.work.mu.Unlock()
	if d.Confirmed < d.Marked {
		q.watch.start()
	}
}

// inputOffset returns the number of bytes of an input that the worker has kept from a broken
// connection. The worker keeps them for one task only.
func (q *sendQueue) inputOffset(input *eventv1.BlobRef) uint64 {
	q.work.mu.Lock()
	defer q.work.mu.Unlock()
	p := q.partial
	if p == nil || !bytes.Equal(p.GetSha256(), input.GetSha256()) || p.GetSize() > input.GetSize() {
		return 0
	}
	q.partial = nil
	return p.GetSize()
}

// removeWaitingLocked removes and returns the waiting tasks for which unwanted reports true, newest
// first. The caller holds work.mu.
func (q *sendQueue) removeWaitingLocked(unwanted func(*task) bool) (removed []actors.Task) {
	for _, token := range slices.Backward(q.waiting) {
		if t := q.work.tasks.get(token); t != nil && !t.acked && unwanted(t) {
			q.work.tasks.remove(token)
			removed = append(removed, t.Task)
		}
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(token uint64) bool { return q.work.tasks.get(token) == nil })
	return removed
}

// fetchAndAssign reads a task's input and sends the task. It retries until shortly before the
// slot's acknowledgement deadline. If it gave up early, the slot would be reassigned and fail again
// at once, and a blob store outage of a minute would use up all deliveries that the job is allowed.
// An input that is damaged or missing fails the slot instead.
func (q *sendQueue) fetchAndAssign(t actors.Task, sum [32]byte) {
	for end := time.UnixMicro(t.AckDeadlineUs).Add(-giveBackMargin); ; {
		input, err := q.gw.content.readBlob(sum)
		if err == nil {
			if q.work.hasTask(t.Token) { // A task must not follow its own cancellation, which the worker has ignored.
				q.assign(t, input)
			}
			return
		}
		if isLost(err) {
			if _, held := q.work.deleteTask(t.Token); held {
				q.gw.commands.stripLost(t, fmt.Sprintf("the input %x", sum))
			}
			return
		}
		if time.Now().After(end) || q.gw.ctx.Err() != nil || !q.work.hasTask(t.Token) {
			q.gw.log.Error("cannot read the task's input", "job", t.Job, "slot", t.Slot, "error", err)
			q.work.undeliverable(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the input cannot be read from the blob store")
			return
		}
	}
}

func (q *sendQueue) assign(t actors.Task, input []byte) {
	spec := t.Spec
	// The worker may have left its pool while the task was waiting. Every input leaves through this function, so this
	// check keeps a pool's inputs from former members.
	if !q.mayRun(spec.GetPool()) {
		q.work.undeliverable(t, eventv1.StripReason_STRIP_REASON_DRAINED, forbiddenDetail)
		return
	}
	ack := max(t.AckDeadlineUs/1000-time.Now().UnixMilli(), 0)
	offset := q.inputOffset(spec.GetInput())
	m := workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskAssign{TaskAssign: &workerv1.TaskAssign{
		Token: t.Token, Job: t.Job, Slot: t.Slot, Attempt: t.Attempt,
		Module: spec.GetModule(), InputSha256: spec.GetInput().GetSha256(), InputSize: uint64(len(input)),
		FuelLimit: spec.GetFuelLimit(), Output: spec.GetOutput(), MinMemoryBytes: spec.GetMinMemoryBytes(),
		AckTimeoutMs: uint32(min(ack, 1<<31)), ExecutionTimeoutMs: t.ExecutionTimeoutMs, Proof: spec.GetProof(),
		Shared: q.gw.tickets.sharedData(spec), InputOffset: offset, Title: spec.GetTitle(),
		ModuleTicket: q.gw.tickets.moduleTicket(spec, q.membership.Pool),
	}}}
	q.gw.tickets.offerMirrors(m.GetTaskAssign(), spec, q.membership.Pool)
	buf := getBuffer(metaBuffer)
	defer releaseBuffer(buf)
	b, err := wire.AppendFromOrchestrator(buf.b[:0], &m)
	if err != nil || uint64(len(input)) != spec.GetInput().GetSize() {
		q.gw.log.Error("cannot encode the task", "job", t.Job, "slot", t.Slot, "error", err)
		q.work.undeliverable(t, eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the task cannot be encoded")
		return
	}
	if !t.Acked && ack > 0 {
		q.work.status.expectAck(time.Duration(ack) * time.Millisecond)
	}
	if err := q.conn.Send(b, input[offset:]); err != nil {
		q.onSendError(err)
		return
	}
	q.gw.count.delivered.Add(1)
}

// sendUnsentTasks sends the tasks that were lost in transit when the previous connection broke.
func (q *sendQueue) sendUnsentTasks() {
	q.work.mu.Lock()
	lost := q.work.tasks.takeUnsent()
	partial := q.partial.GetSha256()
	q.work.mu.Unlock()
	// The worker keeps the start of only one input, and would replace it if another one broke first.
	for i, t := range lost {
		if bytes.Equal(t.Spec.GetInput().GetSha256(), partial) {
			lost[0], lost[i] = t, lost[0]
			break
		}
	}
	for _, t := range lost {
		q.sendTask(t)
	}
}
