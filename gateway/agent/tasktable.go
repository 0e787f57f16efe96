package agent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/attest"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// taskTable holds the agent's tasks from their arrival until they fail, are cancelled, or the
// orchestrator acknowledges their results. It outlives sessions.
type taskTable struct {
	agent *Agent

	mu       sync.Mutex
	wake     sync.Cond            // uses mu; signalled when a runner may have work, or closed changes
	byToken  map[uint64]*heldTask // guarded by mu
	queue    []*heldTask          // tasks waiting to run, oldest first; guarded by mu
	resumed  map[string]*heldTask // those of byToken from earlier sessions, by job; guarded by mu
	outputs  int                  // total size of the outputs in byToken; guarded by mu
	session  *session             // nil while disconnected; guarded by mu
	draining bool                 // new tasks are refused; guarded by mu
	closed   bool                 // guarded by mu
	waiter   waiter               // guarded by mu
	stats    Stats                // guarded by mu
	pause    pauseState           // guarded by mu
	outbox   outbox               // guarded by mu

	runners   int    // the limit for running; guarded by mu
	running   int    // runners between dequeue and finish; guarded by mu
	loops     int    // goroutines in runLoop; guarded by mu
	startLoop func() // starts another of them; nil before Run; guarded by mu
	heldBytes uint64 // the sum of taskBytes over byToken; guarded by mu

	meter     workloadMeter // guarded by mu
	lastStart time.Time     // when a runner last took a task; guarded by mu

	offlineSince  time.Time      // the end of the last session; guarded by mu
	interruptedAt time.Time      // when a task was last asked to stop with a save; guarded by mu
	removals      sync.WaitGroup // the goroutines that remove saves
}

// Stats counts an agent's tasks by outcome.
type Stats struct {
	Taken, Recorded, Rejected, Stale, Failed, Cancelled uint64
	Receipted                                           uint64 // results for which a signed receipt arrived
	Forged                                              uint64 // receipts that failed verification
	HandedBack                                          uint64 // tasks that were returned unfinished
	Held                                                int    // tasks that the agent holds now
}

// heldTask is one task in the table. Its input is released after the run.
type heldTask struct {
	table *taskTable
	// first is the assignment with which the task arrived, and never changes. assign differs from it after a call of
	// continueAs, and is guarded by taskTable.mu.
	first  *workerv1.TaskAssign
	assign *workerv1.TaskAssign
	input  []byte
	// arrived and started are the times at which the task joined and left the queue.
	arrived, started time.Time
	wait             coreWait

	limitFrom time.Time            // the estimated start of its time limit; guarded by taskTable.mu
	cancelled bool                 // removed from the table; guarded by taskTable.mu
	stop      context.CancelFunc   // cancels the run; nil unless running; guarded by taskTable.mu
	result    *workerv1.TaskResult // nil until there is one; guarded by taskTable.mu
	output    []byte               // guarded by taskTable.mu
	release   func()               // the Result.release of output; guarded by taskTable.mu
	// blockHashes is set if the output may be sent in blocks; guarded by taskTable.mu.
	blockHashes blocks.Hashes
	sentAt      time.Time  // when the result was last passed to a connection; guarded by taskTable.mu
	queued      bool       // the task is in the session's results; guarded by taskTable.mu
	failure     error      // a failure that waits for a session to report it; guarded by taskTable.mu
	save        *saveState // nil unless the task has paused; only its runner sets it, with taskTable.mu held
}

func newTaskTable(a *Agent) *taskTable {
	d := &taskTable{agent: a, runners: a.cfg.Runners, byToken: make(map[uint64]*heldTask)}
	d.pause.holds = make(map[string]string)
	d.wake.L = &d.mu
	d.outbox.journal = journal{open: a.cfg.OpenJournal, log: a.cfg.Log}
	return d
}

// add queues and acknowledges a task of the current session. It reports false for a new task while
// the agent drains. download is the time that the input took to arrive.
func (tt *taskTable) add(m *workerv1.TaskAssign, input []byte, download time.Duration) bool {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	// A task may be delivered again, because the orchestrator that received its result exited or
	// had no memory for it. Send the result again if there is one.
	if it := tt.byToken[m.GetToken()]; it != nil {
		tt.session.queueAck(m.GetToken())
		tt.report(tt.session, it)
		tt.session.writeNow()
		return true
	}
	if tt.closed || tt.draining {
		return false
	}
	if tt.continueAs(m) {
		return true
	}
	it := &heldTask{table: tt, first: m, assign: m, input: input, arrived: time.Now()}
	it.limitFrom = it.arrived
	tt.byToken[m.GetToken()] = it
	tt.heldBytes += taskBytes(m)
	tt.meter.received(len(input), download)
	tt.adjustCredits()
	if len(tt.queue) > 2*len(tt.byToken) { // Cancelled tasks would pile up behind one that never ends.
		tt.queue = slices.DeleteFunc(tt.queue, func(it *heldTask) bool { return it.cancelled })
	}
	tt.queue = append(tt.queue, it)
	tt.noteQueue()
	tt.stats.Taken++
	if len(tt.byToken) == 1 {
		tt.session.requestPaceCheck()
	}
	tt.session.queueAck(m.GetToken())
	if run := tt.meter.run.value; run > 0 && run < writeDelay && len(input) <= sandbox.BatchBytes {
		tt.session.writeSoon() // A result will probably follow, which may make the acknowledgement unnecessary.
	} else {
		tt.session.writeNow()
	}
	tt.wake.Signal()
	return true
}

// runLoop runs tasks until the table is closed.
func (tt *taskTable) runLoop(ctx context.Context) {
	for {
		it, run := tt.dequeue(ctx)
		if it == nil {
			return
		}
		b := tt.newBatch(it)
		r, err := tt.runSaved(run, b)
		tt.finish(b, r, err)
	}
}

// dequeue waits for the next task, and returns it with a context that ends when the task is
// cancelled. It returns nil once the table is closed.
//
// It also waits while the unacknowledged outputs exceed maxSpareBytes. The credits cannot ensure
// that limit, because they follow the outputs of earlier tasks.
func (tt *taskTable) dequeue(ctx context.Context) (*heldTask, context.Context) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for {
		for !tt.canStart() && !tt.closed {
			tt.wake.Wait()
		}
		if tt.closed {
			return nil, nil
		}
		it := tt.queue[0]
		tt.queue[0] = nil
		tt.queue = tt.queue[1:]
		tt.noteQueue()
		if it.cancelled {
			continue
		}
		run, stop := context.WithCancel(ctx)
		it.stop = stop
		tt.running++
		it.started = time.Now()
		tt.lastStart = it.started
		return it, run
	}
}

// canStart reports whether a runner may take a task from the queue. The caller holds mu.
func (tt *taskTable) canStart() bool {
	return len(tt.queue) > 0 && tt.running < tt.runners && !tt.onHold()
}

// onHold reports whether no task may start, even if a runner is free. The caller holds mu.
func (tt *taskTable) onHold() bool { return tt.outputs > maxSpareBytes || tt.pause.paused() }

// task returns the request to run a task. The caller holds taskTable.mu, unless the task is running.
func (it *heldTask) task(shared *sandbox.Shared) Task {
	m, a := it.first, it.table.agent
	maxOutput := m.GetOutput().GetMaxBytes()
	if a.cfg.Blocks { // No output is larger than its module's memory, so this changes no result.
		maxOutput = min(cmp.Or(maxOutput, sandbox.DefaultMaxOutput), a.cfg.MaxAllocation)
	}
	return Task{
		Job: m.GetJob(), Slot: m.GetSlot(), Token: m.GetToken(), Module: [32]byte(m.GetModule()), Input: it.input,
		Shared: shared, FuelLimit: m.GetFuelLimit(), MaxOutput: maxOutput,
		Timeout: time.Duration(m.GetExecutionTimeoutMs()) * time.Millisecond,
		source:  a.blobs.source(m),
		wait:    &it.wait,
		keeper:  (*taskKeeper)(it),
	}
}

// run runs the first task of a batch and any that follow it. It returns the result of the task that ran last.
func (tt *taskTable) run(ctx context.Context, b *batch) (Result, error) {
	blobs := tt.agent.blobs
	for retried := false; ; retried = true {
		m, t := b.members[0].held.first, b.members[0].task
		module := blobRef{
			name:         t.Module,
			ticket:       m.GetModuleTicket(),
			mirrors:      m.GetMirrors(),
			mirrorTicket: m.GetModuleMirrorTicket(),
		}
		if err := blobs.load(ctx, module); err != nil {
			return Result{}, err
		}
		// Any other Runner expects the result of the task that it was given. A save contains the shared data.
		if tt.agent.pool != nil && !b.members[0].held.saved() {
			if err := blobs.prefetch(ctx, t.Shared, m); err != nil {
				return Result{}, fmt.Errorf("shared data: %w", err)
			}
			t.batch = b
		}
		b.began = time.Now()
		r, err := tt.agent.cfg.Runner.Run(ctx, t)
		if !errors.Is(err, sandbox.ErrNotLoaded) || retried {
			return r, err
		}
		blobs.forget(t.Module) // the runner has evicted the module
	}
}

// reportDownload tells the orchestrator that a task waits for the named blob, if one does.
func (tt *taskTable) reportDownload(name [32]byte) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.session == nil {
		return
	}
	for token, it := range tt.byToken {
		m := it.assign
		needed := [32]byte(m.GetModule()) == name || [32]byte(m.GetInputSha256()) == name
		if it.result == nil && (needed || slices.Contains(sharedHashes(m.GetShared()), name)) {
			progress := &workerv1.TaskProgress{Token: token, Downloading: true}
			tt.session.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskProgress{TaskProgress: progress}})
			for _, held := range tt.byToken { // The report extends the deadlines of all tasks.
				held.limitFrom = held.limitFrom.Add(min(reportInterval, time.Since(held.limitFrom)))
			}
			return
		}
	}
}

// finish ends a batch with the result or the failure of its running task.
func (tt *taskTable) finish(b *batch, r Result, err error) {
	o := tt.signOutcome(b.members[0], r, err)
	tt.mu.Lock()
	defer tt.mu.Unlock()
	o.task.stop()
	o.task.stop = nil
	tt.running--
	if tt.keepForLater(o.task, err) {
		return
	}
	tt.record(o, time.Since(b.began))
	if tt.session != nil {
		tt.session.writeNow()
	}
}

// An outcome is a task's signed result, or its failure.
type outcome struct {
	task    *heldTask
	result  Result
	message *workerv1.TaskResult
	blocks  blocks.Hashes
	sent    sentResult
	err     error
}

// signOutcome signs the result of a task that has not failed. It is slow, so the caller does not hold mu.
func (tt *taskTable) signOutcome(m batchMember, r Result, err error) outcome {
	o := outcome{task: m.held, result: r, err: err}
	if err != nil {
		return o
	}
	if alter := tt.agent.cfg.Dishonesty; alter != nil {
		alter(m.task, &o.result)
	}
	o.message, o.sent, o.err = tt.signResult(m.held, m.held.first, o.result)
	o.blocks = tt.agent.listBlocks(m.held.first, o.result.Output)
	return o
}

// record queues a task's result for the next write, or reports that the task failed. took is the time for which the
// task occupied its runner. The caller holds mu.
func (tt *taskTable) record(o outcome, took time.Duration) {
	it := o.task
	if o.err == nil && it.assign != it.first { // This is rare, so the first signature is made without the lock.
		o.message, o.sent, o.err = tt.signResult(it, it.assign, o.result)
	}
	it.input = nil
	if it.cancelled || o.err != nil {
		defer releaseOutput(o.result.release)
	}
	switch {
	case it.cancelled:
		return
	case it.mustHandBack(o.err):
		tt.agent.cfg.Log.Warn("handing back a task", "job", it.assign.GetJob(), "cause", o.err)
		it.failure = o.err
	case o.err != nil:
		tt.agent.cfg.Log.Warn("task failed", "job", it.assign.GetJob(), "error", o.err)
		tt.stats.Failed++
		tt.agent.health.setError(fmt.Errorf("a task failed: %w", o.err))
		it.failure = o.err
	default:
		it.result = o.message
		it.output = o.result.Output
		it.release = o.result.release
		it.blockHashes = o.blocks
		tt.outputs += len(it.output)
		if it.blockHashes != nil {
			time.AfterFunc(maxUploadWait, func() { tt.holdForUpload(it) })
		}
		tt.outbox.put(it.assign.GetToken(), o.sent)
		if payment := tt.agent.cfg.Payment; payment != nil {
			payment.Record(it.assign.GetJob(), o.result.Fuel)
		}
		tt.meter.ran(len(it.output), took)
		tt.adjustCredits()
	}
	if tt.session != nil { // Otherwise attach reports the task.
		tt.report(tt.session, it)
	}
}

// mustHandBack reports whether a task's failure is not the worker's fault.
func (it *heldTask) mustHandBack(err error) bool {
	const ticketLife = 24 * time.Hour
	ticketExpired := errors.Is(err, refusal{status: http.StatusForbidden}) && time.Since(it.arrived) > ticketLife
	return ticketExpired || errors.Is(err, errNotRestored)
}

// report queues a task's result or failure, or else its acknowledgement. The caller holds mu.
func (tt *taskTable) report(s *session, it *heldTask) {
	switch token := it.assign.GetToken(); {
	case it.mustHandBack(it.failure):
		tt.handBack(s, it, failureText(it.failure))
	case it.failure != nil:
		s.returnTasks(failureText(it.failure), token)
		tt.remove(token)
	case it.result != nil:
		s.queueResult(it)
	default:
		s.queueAck(token)
	}
	if it.saved() { // This also holds for a result, which may be lost with this session.
		tt.sendProgress(it)
	}
}

// signResult returns the signed message for the result of the assignment m.
func (tt *taskTable) signResult(
	it *heldTask, m *workerv1.TaskAssign, r Result,
) (*workerv1.TaskResult, sentResult, error) {
	a := tt.agent
	statement := attest.Statement{
		Job:    m.GetJob(),
		Slot:   m.GetSlot(),
		Token:  m.GetToken(),
		Module: [32]byte(m.GetModule()),
		Input:  attest.Bound([32]byte(m.GetInputSha256()), sharedHashes(m.GetShared())...),
		Status: r.Status,
		Fuel:   r.Fuel,
		Output: sha256.Sum256(r.Output),
	}
	result := &workerv1.TaskResult{
		Token: m.GetToken(), Status: r.Status, Fuel: r.Fuel, OutputSha256: statement.Output[:],
		OutputSize: uint64(len(r.Output)), Proof: r.Proof,
		QueuedMs:  uint32(it.runningSince().Sub(it.arrived).Milliseconds()),
		Diagnosis: quorum.NewDiagnosis(r.Status, r.Cause, r.Stderr),
	}
	if r.Status == eventv1.ResultStatus_RESULT_STATUS_OK {
		result.Dtype = m.GetOutput().GetDtype()
		result.Shape = m.GetOutput().GetShape()
	}
	if !a.cfg.Unsigned {
		result.Attestation = statement.Sign(a.key)
	}
	out := sentResult{job: m.GetJob(), slot: m.GetSlot(), checksum: attest.Checksum(r.Status, r.Fuel, statement.Output)}
	if len(r.Proof) > wire.MaxProof {
		return nil, out, fmt.Errorf("the proof has %d bytes, but the limit is %d", len(r.Proof), wire.MaxProof)
	}
	return result, out, nil
}

// settle removes the tasks whose results a TaskSettled message acknowledges. Those results are
// either in the orchestrator's log or will never be.
func (tt *taskTable) settle(m *workerv1.TaskSettled, serverKey []byte) {
	n, now := uint64(len(m.GetTokens())), time.Now()
	tt.mu.Lock()
	refused := tt.rejectionReceipt(m, serverKey)
	switch m.GetOutcome() {
	case workerv1.TaskOutcome_TASK_OUTCOME_RECORDED:
		tt.stats.Recorded += n
	case workerv1.TaskOutcome_TASK_OUTCOME_REJECTED:
		tt.stats.Rejected += n
	default:
		tt.stats.Stale += n
	}
	for _, token := range m.GetTokens() {
		switch m.GetOutcome() {
		case workerv1.TaskOutcome_TASK_OUTCOME_RECORDED:
			tt.outbox.markRecorded(token)
			tt.measureTurnaround(token, now)
		case workerv1.TaskOutcome_TASK_OUTCOME_REJECTED:
			tt.outbox.remove(token)
		}
		tt.remove(token)
	}
	tt.adjustCredits()
	tt.mu.Unlock()
	if refused != nil {
		tt.agent.deliverReceipt(*refused)
	}
	if m.GetOutcome() == workerv1.TaskOutcome_TASK_OUTCOME_REJECTED {
		tt.agent.cfg.Log.Warn("result rejected",
			"reason", eventv1.RejectReason(m.GetReason()).String(), "detail", m.GetDetail())
	}
}

// measureTurnaround measures the time from a result to its acknowledgement. The caller holds mu.
func (tt *taskTable) measureTurnaround(token uint64, now time.Time) {
	if it, s := tt.byToken[token], tt.session; it != nil && s != nil && !it.sentAt.IsZero() {
		tt.meter.settled(len(it.output), it.sentAt, now)
		s.offer.turnaround = min(s.offer.turnaround, now.Sub(it.sentAt))
		s.offer.confirmed = true
	}
}

// cancel removes tasks and stops their runs.
func (tt *taskTable) cancel(tokens []uint64) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for _, token := range tokens {
		if _, ok := tt.byToken[token]; ok {
			tt.stats.Cancelled++
			tt.remove(token)
		}
	}
}

// remove deletes a task and stops its run. The caller holds mu.
func (tt *taskTable) remove(token uint64) {
	it, ok := tt.byToken[token]
	if !ok {
		return
	}
	delete(tt.byToken, token)
	delete(tt.resumed, it.assign.GetJob())
	tt.heldBytes -= taskBytes(it.assign)
	it.cancelled = true
	tt.removeSave(it)
	if tt.outputs > maxSpareBytes {
		tt.wake.Broadcast()
	}
	tt.outputs -= len(it.output)
	it.output = nil
	releaseOutput(it.release)
	tt.endUploadHold()
	if it.stop != nil {
		it.stop()
	} else {
		it.input = nil // The task may stay in the queue for a long time.
	}
	if tt.session != nil {
		tt.scheduleReview(tt.session)
		if tt.session.large.current == it { // The next large result can be sent.
			tt.session.writeNow()
		}
	}
	tt.checkIdle()
}

// heldTokens returns the tokens of the agent's tasks, at most wire.MaxTokens of them.
func (tt *taskTable) heldTokens() []uint64 {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tokens := make([]uint64, 0, min(len(tt.byToken), wire.MaxTokens))
	for token := range tt.byToken {
		if len(tokens) == wire.MaxTokens {
			break
		}
		tokens = append(tokens, token)
	}
	return tokens
}

// resume removes the tasks that the worker listed in its handshake (held) and that the orchestrator
// did not let it continue (resumed).
func (tt *taskTable) resume(held, resumed []uint64) {
	keep := make(map[uint64]bool, len(resumed))
	for _, token := range resumed {
		keep[token] = true
	}
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for _, token := range held {
		if keep[token] {
			continue
		}
		if it := tt.byToken[token]; it != nil && it.saved() {
			tt.agent.cfg.Log.Info("removing a saved task that the orchestrator no longer expects", "job", it.assign.GetJob())
		}
		tt.remove(token)
	}
}

// attach makes s the current session, and reports all tasks to it again.
func (tt *taskTable) attach(s *session) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.session = s
	tt.draining = false
	tt.outbox.beginSession(s.serverKey)
	s.requestPaceCheck()
	tt.resumed = make(map[string]*heldTask)
	for _, it := range tt.byToken {
		tt.resumed[it.assign.GetJob()] = it
		it.queued = false
		it.sentAt = time.Time{}
		if it.saved() { // Its time limit does not run while the worker is absent.
			it.limitFrom = it.limitFrom.Add(min(time.Since(tt.offlineSince), time.Since(it.limitFrom)))
		}
		tt.report(s, it)
	}
	s.writeNow()
}

func (tt *taskTable) detach(s *session) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.session == s {
		tt.session = nil
		tt.offlineSince = time.Now()
	}
	if s.offer.review != nil {
		s.offer.review.Stop()
	}
}

// drain announces that the worker is leaving, and refuses new tasks. Both happen under mu, because a refusal before the
// announcement would use an attempt. It reports whether the agent is paused.
func (tt *taskTable) drain(s *session) (paused bool) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.drainLocked(s)
	return tt.pause.paused()
}

// currentSession returns nil while the agent is not connected.
func (tt *taskTable) currentSession() *session {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	return tt.session
}

func (tt *taskTable) drainLocked(s *session) {
	if !tt.draining {
		tt.draining = true
		s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_Drain{Drain: &workerv1.Drain{Reason: "stopping"}}})
	}
}

// removeUnfinished removes the tasks that are waiting to run and, if all is set, the running ones
// too. If keepSaved is set, it parks the saved ones instead. It returns the tokens of the removed
// tasks, and the number of those that remain and are not parked.
func (tt *taskTable) removeUnfinished(all, keepSaved bool) (tokens []uint64, left int) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for token, it := range tt.byToken {
		switch {
		case it.result != nil || !all && it.running():
			left++
		case keepSaved && it.saved() && it.failure == nil:
			tt.park(it)
		default:
			tokens = append(tokens, token)
			tt.remove(token)
		}
	}
	tt.stats.HandedBack += uint64(len(tokens))
	return tokens, left
}

// A waiter is a goroutine that waits for all tasks to meet a condition. The agent has at most one, while it leaves.
type waiter struct {
	done      chan struct{} // nil if there is none
	condition func(*heldTask) bool
}

// when returns a channel that is closed when all tasks meet a condition, which is called with mu held.
func (tt *taskTable) when(condition func(*heldTask) bool) <-chan struct{} {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	done := make(chan struct{})
	tt.waiter = waiter{done: done, condition: condition}
	tt.checkIdle()
	return done
}

// checkIdle closes the channel of the last call of when, if its condition holds. The caller holds mu.
func (tt *taskTable) checkIdle() {
	if tt.waiter.done == nil {
		return
	}
	for _, it := range tt.byToken {
		if !tt.waiter.condition(it) {
			return
		}
	}
	close(tt.waiter.done)
	tt.waiter = waiter{}
}

// close makes runLoop return. Runs in progress are stopped by their context, not by close.
func (tt *taskTable) close() {
	tt.mu.Lock()
	tt.closed = true
	tt.outbox.close()
	tt.mu.Unlock()
	tt.wake.Broadcast()
}

func (tt *taskTable) snapshotStats() Stats {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	s := tt.stats
	s.Held = len(tt.byToken)
	return s
}

// failureText returns the text of err for a protocol message, limited to 256 bytes.
func failureText(err error) string { return phrase.ClipBytes(err.Error(), 256) }
