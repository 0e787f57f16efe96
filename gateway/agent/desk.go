package agent

import (
	"context"
	"crypto/sha256"
	"errors"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/proof"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// desk holds the agent's tasks from their arrival to their settlement, across sessions.
type taskTable struct {
	agent *Agent

	mu       sync.Mutex
	wake     sync.Cond            // of mu: queue or closed changed
	byToken  map[uint64]*heldTask // by token; guarded by mu
	queue    []*heldTask          // to run, oldest first; guarded by mu
	session  *session             // nil: not connected; guarded by mu
	draining bool                 // takes nothing new; guarded by mu
	closed   bool                 // guarded by mu
	idle     chan struct{}        // closed when draining and items is empty; nil until asked for; guarded by mu
	stats    Stats                // guarded by mu
	outbox   outbox               // guarded by mu
}

// Stats is what became of an agent's tasks.
type Stats struct {
	Taken, Recorded, Rejected, Stale, Failed, Cancelled uint64
	Receipted                                           uint64 // recorded results that receipts were signed for
	Forged                                              uint64 // receipts that were not signed as they should be
	Held                                                int    // now
}

// item is one task. Its fields are fixed but for those that desk.mu guards.
type heldTask struct {
	assign *workerv1.TaskAssign
	input  []byte

	cancelled bool               // guarded by desk.mu
	stop      context.CancelFunc // of the run; nil: not running; guarded by desk.mu
	meta      []byte             // the encoded TaskResult; nil: no result yet; guarded by desk.mu
	output    []byte             // guarded by desk.mu
}

func newTaskTable(a *Agent) *taskTable {
	d := &taskTable{agent: a, byToken: make(map[uint64]*heldTask)}
	d.wake.L = &d.mu
	return d
}

// take puts a task on the desk. It reports whether it is to be acknowledged.
func (tt *taskTable) add(m *workerv1.TaskAssign, input []byte) bool {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if it := tt.byToken[m.GetToken()]; it != nil { // the orchestrator that was told of it may be gone, or have had no room
		if s := tt.session; s != nil && it.meta != nil {
			s.sendResult(it.meta, it.output, m.GetToken())
		}
		return true
	}
	if tt.closed || tt.draining {
		return false
	}
	it := &heldTask{assign: m, input: input}
	tt.byToken[m.GetToken()] = it
	tt.queue = append(tt.queue, it)
	tt.stats.Taken++
	tt.wake.Signal()
	return true
}

// work runs tasks until the desk is closed.
func (tt *taskTable) runLoop(ctx context.Context) {
	for {
		it, run := tt.dequeue(ctx)
		if it == nil {
			return
		}
		r, err := tt.run(run, it)
		tt.finish(it, r, err)
	}
}

// pick waits for a task. The context ends when the task is cancelled.
func (tt *taskTable) dequeue(ctx context.Context) (*heldTask, context.Context) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for {
		for len(tt.queue) == 0 && !tt.closed {
			tt.wake.Wait()
		}
		if tt.closed {
			return nil, nil
		}
		it := tt.queue[0]
		tt.queue[0] = nil
		tt.queue = tt.queue[1:]
		if it.cancelled {
			continue
		}
		run, stop := context.WithCancel(ctx)
		it.stop = stop
		return it, run
	}
}

func (tt *taskTable) run(ctx context.Context, it *heldTask) (Result, error) {
	m := it.assign
	t := Task{
		Job: m.GetJob(), Slot: m.GetSlot(), Token: m.GetToken(), Module: [32]byte(m.GetModule()), Input: it.input,
		FuelLimit: m.GetFuelLimit(), MaxOutput: m.GetOutput().GetMaxBytes(),
		Timeout: time.Duration(m.GetExecutionTimeoutMs()) * time.Millisecond,
	}
	blobs := tt.agent.blobs
	t.Shared = blobs.shared(m.GetShared())
	for retried := false; ; retried = true {
		if err := blobs.load(ctx, t.Module); err != nil {
			return Result{}, err
		}
		r, err := tt.agent.cfg.Runner.Run(ctx, t)
		if errors.Is(err, sandbox.ErrNotLoaded) && !retried {
			blobs.forget(t.Module) // the runner keeps only so many
			continue
		}
		if err == nil && tt.agent.cfg.Dishonesty != nil {
			tt.agent.cfg.Dishonesty(t, &r)
		}
		return r, err
	}
}

// done reports a result, or that there is none.
func (tt *taskTable) finish(it *heldTask, r Result, err error) {
	var meta []byte
	var out sentResult
	if err == nil {
		meta, out, err = tt.encodeResult(it, r)
	}
	tt.mu.Lock()
	it.stop()
	it.stop = nil
	it.input = nil
	if it.cancelled {
		tt.mu.Unlock()
		return
	}
	s := tt.session
	if err == nil {
		it.meta, it.output = meta, r.Output
		tt.outbox.put(it.assign.GetToken(), out)
	} else {
		tt.stats.Failed++
		tt.remove(it.assign.GetToken())
	}
	tt.mu.Unlock()
	if s == nil {
		return // the next session sends it; a failure is told by not holding the token
	}
	if err == nil {
		s.sendResult(meta, r.Output, it.assign.GetToken())
		return
	}
	tt.agent.cfg.Log.Warn("task failed", "job", it.assign.GetJob(), "error", err)
	s.send(&workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskFailed{TaskFailed: &workerv1.TaskFailed{
		Token: it.assign.GetToken(), Detail: clip(err.Error()),
	}}})
}

// encode signs a result.
func (tt *taskTable) encodeResult(it *heldTask, r Result) ([]byte, sentResult, error) {
	m, a := it.assign, tt.agent
	statement := proof.Statement{
		Job: m.GetJob(), Slot: m.GetSlot(), Token: m.GetToken(), Module: [32]byte(m.GetModule()),
		Input: proof.Bound([32]byte(m.GetInputSha256()), sharedHashes(m.GetShared())...), Status: r.Status, Fuel: r.Fuel, Output: sha256.Sum256(r.Output),
	}
	result := &workerv1.TaskResult{
		Token: m.GetToken(), Status: r.Status, Fuel: r.Fuel, OutputSha256: statement.Output[:],
		OutputSize: uint64(len(r.Output)), Proof: r.Proof,
	}
	if r.Status == eventv1.ResultStatus_RESULT_STATUS_OK {
		result.Dtype, result.Shape = m.GetOutput().GetDtype(), m.GetOutput().GetShape()
	}
	if !a.cfg.Unsigned {
		result.Attestation = statement.Sign(a.key)
	}
	out := sentResult{job: m.GetJob(), slot: m.GetSlot(), checksum: proof.Checksum(r.Status, r.Fuel, statement.Output)}
	meta, err := wire.AppendFromWorker(nil, &workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskResult{TaskResult: result}})
	return meta, out, err
}

// settled ends the keeping of results: they are in the log, or will never be.
func (tt *taskTable) settle(m *workerv1.TaskSettled, serverKey []byte) {
	n := uint64(len(m.GetTokens()))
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
		case workerv1.TaskOutcome_TASK_OUTCOME_REJECTED:
			tt.outbox.remove(token)
		}
		tt.remove(token)
	}
	tt.mu.Unlock()
	if refused != nil {
		tt.agent.deliverReceipt(*refused)
	}
	if m.GetOutcome() == workerv1.TaskOutcome_TASK_OUTCOME_REJECTED {
		tt.agent.cfg.Log.Warn("result rejected", "reason", eventv1.RejectReason(m.GetReason()).String(), "detail", m.GetDetail())
	}
}

// cancel drops tasks and stops their runs.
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

// remove takes a task off the desk. The caller holds mu.
func (tt *taskTable) remove(token uint64) {
	it, ok := tt.byToken[token]
	if !ok {
		return
	}
	delete(tt.byToken, token)
	it.cancelled = true
	it.output = nil
	if it.stop != nil {
		it.stop()
	}
	tt.checkIdle()
}

// held lists what the agent still has.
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

// resume drops what no longer counts.
func (tt *taskTable) resume(held, resumed []uint64) {
	keep := make(map[uint64]bool, len(resumed))
	for _, token := range resumed {
		keep[token] = true
	}
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for _, token := range held {
		if !keep[token] {
			tt.remove(token)
		}
	}
}

// attach makes s the session that results go to, and sends it those that no session has settled.
func (tt *taskTable) attach(s *session) {
	tt.mu.Lock()
	tt.session = s
	var open []*heldTask
	for _, it := range tt.byToken {
		open = append(open, it)
	}
	tt.mu.Unlock()
	for _, it := range open {
		tt.mu.Lock()
		meta, output, gone := it.meta, it.output, it.cancelled
		tt.mu.Unlock()
		switch token := it.assign.GetToken(); {
		case gone:
		case meta != nil:
			s.sendResult(meta, output, token)
		default:
			s.mu.Lock()
			s.acks[token] = struct{}{}
			s.mu.Unlock()
			s.conn.Kick()
		}
	}
}

func (tt *taskTable) detach(s *session) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.session == s {
		tt.session = nil
	}
}

func (tt *taskTable) drain() {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	tt.draining = true
}

// handBack takes the tasks off the desk that have no result yet, those that run only if all is set, and returns their
// tokens and how many are left.
func (tt *taskTable) removeUnfinished(all bool) (tokens []uint64, left int) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for token, it := range tt.byToken {
		if it.meta == nil && (all || it.stop == nil) {
			tokens = append(tokens, token)
			tt.remove(token)
		}
	}
	return tokens, len(tt.byToken)
}

func (tt *taskTable) isDraining() bool {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	return tt.draining
}

// empty is closed when the desk, which is draining, has nothing left.
func (tt *taskTable) whenEmpty() <-chan struct{} {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.idle == nil {
		tt.idle = make(chan struct{})
	}
	c := tt.idle
	tt.checkIdle()
	return c
}

// checkIdle announces an empty desk. The caller holds mu.
func (tt *taskTable) checkIdle() {
	if tt.idle != nil && len(tt.byToken) == 0 {
		close(tt.idle)
		tt.idle = nil
	}
}

// close ends the runners; runs under way are stopped by their context.
func (tt *taskTable) close() {
	tt.mu.Lock()
	tt.closed = true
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

func clip(s string) string {
	if len(s) > 256 {
		return s[:256]
	}
	return s
}
