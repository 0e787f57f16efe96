package gateway

import (
	"bytes"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/crew"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/gateway/internal/tasktable"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// inputWindow is the number of bytes, being read or queued for one worker, from which further
// inputs wait in the blob store.
const inputWindow = 4 * mebibyte

const unreadableInputDetail = "the input cannot be read from the blob store"

// Small tasks keep their speed while slow workers have used up the budget, because these inputs do not need it.
const (
	// maxTinyInput is the size of the largest input that takes no more memory than the state of its task.
	maxTinyInput = 4 << 10
	// minInputMemory is the number of bytes that each connection may always have queued.
	minInputMemory = 64 << 10
)

// A taskInput is the input of a task that is ready to be sent.
type taskInput struct {
	data  []byte
	place inputPlace
}

type inputPlace uint8

const (
	inputInMemory inputPlace = iota
	inputReserved            // it is in memory, and has a reservation in the budget until it is queued
	inputInStore             // it is read while it is sent
	inputInBlocks            // it is not sent, because the worker downloads it
)

func (p inputPlace) inMemory() bool { return p == inputInMemory || p == inputReserved }

// taskSender reads the inputs of a session's tasks, and passes the tasks to the connection. The caller of each method
// holds the lock of w, which is the session's lock.
type taskSender struct {
	*workerConn
	work  *workState
	watch *transferWatch // started when a task has to wait

	// partial is the start of an input that the worker received before its last connection broke.
	partial *workerv1.Partial
}

// sendQueued lets the table send as many tasks as the connection has space for. A full queue ends the session, so
// inputs wait once half of it is taken, which leaves space for other messages.
func (q *taskSender) sendQueued(w *workerEntry, now time.Time) {
	window := min(inputWindow, q.gw.cfg.MaxQueue/2)
	for w.table.Blocked() {
		space := max(window-q.conn.Queued(), 0)
		if !w.apply(tasktable.Writable{Space: uint64(space)}, attachment{}, now) {
			q.watch.start()
			return
		}
	}
}

// load answers at once if a task's input is cached, and reads it in the background otherwise.
func (q *taskSender) load(w *workerEntry, t actors.Task, now time.Time) {
	ref := t.Spec.GetInput()
	if len(ref.GetSha256()) != 32 || ref.GetSize() > q.in.maxFrame.Load() && !q.downloadsInput(ref) {
		w.apply(tasktable.Undeliverable{
			Token:  t.Token,
			Reason: eventv1.StripReason_STRIP_REASON_WORKER_FAILED,
			Detail: "the input is larger than the worker's payload limit",
		}, attachment{}, now)
		return
	}
	place := q.placeInput(w, ref)
	if data, ok := q.gw.content.inputs.get([32]byte(ref.GetSha256())); ok && place.inMemory() {
		w.apply(tasktable.Loaded{Token: t.Token}, attachment{input: taskInput{data: data, place: place}}, now)
		q.unreserve(place, ref)
		return
	}
	later := t // The closure captures a copy, so that t stays off the heap when the input is cached.
	q.gw.content.runBlobJob(ref.GetSize(), crew.Func(func() {
		defer q.unreserve(place, ref)
		for !q.work.readInput(later, place) {
		}
	}))
}

// placeInput decides from where an input is sent. The caller must call unreserve once it is queued.
func (q *taskSender) placeInput(w *workerEntry, ref *eventv1.BlobRef) inputPlace {
	switch size := ref.GetSize(); {
	case q.downloadsInput(ref):
		return inputInBlocks
	case size <= maxTinyInput, !q.gw.content.streams(), uint64(q.conn.Queued())+w.table.LoadingBytes() <= minInputMemory:
		return inputInMemory
	case bytes.Equal(q.partial.GetSha256(), ref.GetSha256()): // The queue would count only the rest, and keep all of it.
		return inputInStore
	case q.gw.budget.TryReserve(size):
		return inputReserved
	}
	return inputInStore
}

func (q *taskSender) unreserve(place inputPlace, ref *eventv1.BlobRef) {
	if place == inputReserved {
		q.gw.budget.Unreserve(ref.GetSize())
	}
}

// readInput reads a task's input and tells the table the outcome. It reports false if it must be called again, which is
// the case until shortly before the slot's acknowledgement deadline. If it gave up early, the slot would be reassigned
// and fail again at once, and a blob store outage of a minute would use up all deliveries that the job is allowed. An
// input that is damaged or missing fails the slot instead. The caller holds no lock.
func (ws *workState) readInput(t actors.Task, place inputPlace) (done bool) {
	sum := [32]byte(t.Spec.GetInput().GetSha256())
	input := taskInput{place: place}
	var err error
	if place.inMemory() {
		input.data, err = ws.gw.content.readBlob(sum)
	} else {
		err = ws.gw.content.findBlob(sum)
	}
	failure := tasktable.Undeliverable{Token: t.Token}
	if isLost(err) {
		failure.Reason = eventv1.StripReason_STRIP_REASON_CONTENT_LOST
		failure.Detail = ws.gw.commands.logLost(t, fmt.Sprintf("the input %x", sum))
	}
	w := ws.lock()
	defer w.unlock()
	switch {
	case ws.ended: // The worker's next session reads the input itself.
		return true
	case err == nil:
		w.stepWith(tasktable.Loaded{Token: t.Token}, attachment{input: input})
		return true
	case w.table.State(t.Token) != tasktable.Loading:
		return true
	case isLost(err):
	case time.Until(time.UnixMicro(t.AckDeadlineUs)) < tasktable.GiveBackMargin || ws.gw.ctx.Err() != nil:
		w.logTaskError("cannot read the task's input", t.Job, t.Slot, err)
		failure.Reason = eventv1.StripReason_STRIP_REASON_UNDELIVERED
		failure.Detail = unreadableInputDetail
	default:
		return false
	}
	w.step(failure)
	return true
}

// inputOffset returns the number of bytes of an input that the worker has kept from a broken
// connection. The worker keeps them for one task only.
func (q *taskSender) inputOffset(input *eventv1.BlobRef) uint64 {
	p := q.partial
	if p == nil || !bytes.Equal(p.GetSha256(), input.GetSha256()) || p.GetSize() > input.GetSize() {
		return 0
	}
	q.partial = nil
	return p.GetSize()
}

// assign passes a task and its input to the connection.
func (q *taskSender) assign(w *workerEntry, t actors.Task, input taskInput, now time.Time) {
	giveBack := func(why eventv1.StripReason, detail string) {
		w.apply(tasktable.Undeliverable{Token: t.Token, Reason: why, Detail: detail}, attachment{}, now)
	}
	spec := t.Spec
	// The worker may have left its pool while the task was waiting. Every input leaves through this function, so this
	// check keeps a pool's inputs from former members.
	if !q.mayRun(spec.GetPool()) {
		giveBack(eventv1.StripReason_STRIP_REASON_DRAINED, tasktable.ForbiddenDetail)
		return
	}
	ack := max(t.AckDeadlineUs/1000-now.UnixMilli(), 0)
	offset := q.inputOffset(spec.GetInput())
	m := workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskAssign{TaskAssign: &workerv1.TaskAssign{
		Token: t.Token, Job: t.Job, Slot: t.Slot, Attempt: t.Attempt,
		Module: spec.GetModule(), InputSha256: spec.GetInput().GetSha256(), InputSize: spec.GetInput().GetSize(),
		FuelLimit: spec.GetFuelLimit(), Output: q.outputSpec(spec.GetOutput()), MinMemoryBytes: spec.GetMinMemoryBytes(),
		AckTimeoutMs: uint32(min(ack, 1<<31)), ExecutionTimeoutMs: t.ExecutionTimeoutMs, Proof: spec.GetProof(),
		Shared: q.gw.tickets.sharedData(spec), InputOffset: offset, Title: spec.GetTitle(),
		ModuleTicket: q.gw.tickets.moduleTicket(spec, q.membership.Pool), SaveIntervalFuel: segment.SaveIntervalOf(spec),
	}}}
	if input.place == inputInBlocks {
		m.GetTaskAssign().InputTicket = q.gw.tickets.ticket(blobTicket, spec.GetInput().GetSha256(), today())
		m.GetTaskAssign().InputOffset = 0
	}
	q.gw.tickets.offerMirrors(m.GetTaskAssign(), spec, q.membership.Pool)
	buf := getBuffer(metaBuffer)
	defer releaseBuffer(buf)
	b, err := wire.AppendFromOrchestrator(buf.b[:0], &m)
	if err != nil || input.place.inMemory() && uint64(len(input.data)) != spec.GetInput().GetSize() {
		w.logTaskError("cannot encode the task", t.Job, t.Slot, err)
		giveBack(eventv1.StripReason_STRIP_REASON_UNDELIVERED, "the task cannot be encoded")
		return
	}
	if !t.Acked && ack > 0 {
		q.work.status.expectAck(time.Duration(ack) * time.Millisecond)
	}
	if err := q.sendInput(b, &t, input, offset); err != nil {
		q.failLater(err)
		return
	}
	q.gw.count.delivered.Add(1)
	q.watch.inputSentLocked(&w.table, t.Token)
}

// sendInput queues a task's message, followed by its input from the given offset on.
func (q *taskSender) sendInput(message []byte, t *actors.Task, input taskInput, offset uint64) error {
	switch ref := t.Spec.GetInput(); {
	case offset == ref.GetSize(), input.place == inputInBlocks:
		return q.conn.Send(message, nil)
	case input.place == inputInStore:
		return q.conn.SendStream(message, q.stream(t.Token, ref, offset))
	}
	return q.conn.Send(message, input.data[offset:])
}

func (w *workerEntry) logTaskError(message, job string, slot uint32, err error) {
	w.afterUnlock(func() { w.gw.log.Error(message, "job", job, "slot", slot, "error", err) })
}
