package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sharing"
	"github.com/shardy-network/orchestrator/gateway/wire"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// A saved task is parked while the worker pauses or stops, and when it has been read from the disk. It then has no
// sandbox, and is not handed back, so that its slot waits for the worker. It joins the queue again when the worker has
// been admitted and is not paused. Until then it would only be in the way of a benchmark.

const (
	// saveTimeout limits how long a worker that leaves waits for its tasks to be saved. Service managers allow 30 seconds
	// or more, of which the default drain takes eight.
	saveTimeout = 20 * time.Second
	// A task that fails continues from the same save up to maxRetries times, after pauses that grow by retryStep.
	maxRetries = 6
	retryStep  = 20 * time.Second
)

// loadSaved parks the tasks that an earlier process has saved.
func (tt *taskTable) loadSaved() {
	dir := tt.agent.saves
	for dir != nil {
		file := dir.Take(func([]byte) bool { return true })
		if file == nil {
			return
		}
		m := decodeLabel(file.Label())
		if !tt.addSaved(m, &saveState{file: file, restored: true, parked: true, savedToken: m.GetToken()}) {
			file.Remove()
		}
	}
}

func (tt *taskTable) addSaved(m *workerv1.TaskAssign, s *saveState) bool {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if m == nil || tt.byToken[m.GetToken()] != nil || len(tt.byToken) == wire.MaxTokens {
		return false
	}
	tt.agent.cfg.Log.Info("found a saved task", "job", m.GetJob())
	s.progress = new(workerv1.TaskProgress)
	now := time.Now()
	tt.byToken[m.GetToken()] = &heldTask{table: tt, first: m, assign: m, arrived: now, limitFrom: now, save: s}
	tt.heldBytes += taskBytes(m)
	tt.offlineSince = now
	return true
}

// parked reports whether the task is parked. The caller holds taskTable.mu.
func (it *heldTask) parked() bool { return it.save != nil && it.save.parked }

// runSaved is like run, but a task that has a save continues from it after a failure. The sandbox may have been killed
// for lack of memory, or a machine that has just started may be unable to fetch or compile the module.
func (tt *taskTable) runSaved(ctx context.Context, b *batch) (Result, error) {
	for {
		r, err := tt.run(ctx, b)
		it := b.members[0].held
		if it.save == nil {
			return r, err
		}
		failures := tt.endRun(it, err)
		damaged := errors.Is(err, sandbox.ErrImage)
		if damaged {
			it.save.file.Discard(err)
		}
		switch {
		case err == nil || ctx.Err() != nil || errors.Is(err, errInterrupted):
			return r, err
		case damaged && !it.save.restored: // It starts again from its input.
		case it.saved() && failures <= maxRetries && !isPermanent(err):
			tt.agent.health.setError(fmt.Errorf("a saved task has failed, and will continue: %w", err))
			tt.agent.cfg.Log.Warn("a task has failed, and will continue from its save", "job", it.first.GetJob(), "error", err)
			if err := ctxtime.Sleep(ctx, time.Duration(failures-1)*retryStep); err != nil {
				return r, err
			}
		case it.save.restored && !it.save.continued:
			return r, fmt.Errorf("%w: %w", errNotRestored, err)
		default:
			return r, err
		}
	}
}

// isPermanent reports whether the sandbox has refused a task, as it does after the owner has lowered its memory.
func isPermanent(err error) bool {
	refusals := []error{sandbox.ErrCompile, sandbox.ErrTooLarge, sandbox.ErrTask, sandbox.ErrABI, sandbox.ErrUnmetered}
	isRefusal := slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) })
	return isRefusal && !errors.Is(err, sandbox.ErrTimeout)
}

// endRun notes that a task which has paused no longer has a sandbox, and returns its failures since the latest save.
func (tt *taskTable) endRun(it *heldTask, err error) int {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	it.save.box = nil
	it.save.interrupt = false
	if err != nil && !errors.Is(err, errInterrupted) && !it.save.evicted {
		it.save.failures++
	}
	tt.checkIdle()
	return it.save.failures
}

// keepForLater parks or queues a task whose run was interrupted or evicted, and reports whether it is one. The caller
// holds mu.
func (tt *taskTable) keepForLater(it *heldTask, err error) bool {
	if err == nil || it.cancelled || !it.saved() || !it.save.evicted && !errors.Is(err, errInterrupted) {
		return false
	}
	tt.agent.cfg.Log.Info("saved a task to continue it later", "job", it.assign.GetJob())
	it.save.evicted = false
	it.save.parked = true
	if !tt.draining && !tt.pause.paused() {
		tt.unpark(it)
	}
	tt.checkIdle()
	return true
}

// unpark puts a task at the front of the queue. The caller holds mu.
func (tt *taskTable) unpark(it *heldTask) {
	it.save.parked = false
	tt.queue = slices.Insert(tt.queue, 0, it)
	tt.noteQueue()
	tt.wake.Signal()
}

// unparkAll queues the parked tasks if the worker may compute them now. The caller holds mu.
func (tt *taskTable) unparkAll() {
	if s := tt.session; s == nil || s.offer.limit == 0 || tt.draining || tt.pause.paused() {
		return
	}
	for _, it := range tt.byToken {
		if it.parked() {
			tt.unpark(it)
		}
	}
}

// interruptAll asks the tasks that have run for at least some time to stop with a save, if they can. The caller holds mu.
func (tt *taskTable) interruptAll(ran time.Duration) {
	for _, it := range tt.byToken {
		s := it.save
		if s == nil || s.box == nil || s.file == nil || s.failing || s.interrupt || !it.saved() && time.Since(it.started) < ran {
			continue
		}
		s.interrupt = true
		s.box.Wake(true)
		tt.interruptedAt = time.Now()
	}
}

// saveAll saves and parks the running tasks that can be saved. It gives up saveTimeout after the last was asked
// to stop, or when the agent quits.
func (tt *taskTable) saveAll(ctx context.Context) {
	tt.mu.Lock()
	stopped := tt.pause.pace == sharing.Stopped
	if !stopped {
		tt.interruptAll(0)
	}
	deadline := tt.interruptedAt.Add(saveTimeout)
	tt.mu.Unlock()
	if stopped {
		return
	}
	timeout := time.NewTimer(time.Until(deadline))
	defer timeout.Stop()
	select {
	case <-tt.when(func(it *heldTask) bool { return it.save == nil || !it.save.interrupt }):
	case <-timeout.C:
	case <-tt.agent.quit:
	case <-ctx.Done():
	}
}

// mayReturn reports whether the agent should keep its saved tasks when it leaves.
func (a *Agent) mayReturn() bool { return a.cfg.LeavesForGood == nil || !a.cfg.LeavesForGood() }

// leave deals with the tasks of an agent that stops, whether or not it had a session to drain.
func (tt *taskTable) leave(ctx context.Context, keep bool) {
	tt.mu.Lock()
	tt.draining = true
	tt.mu.Unlock()
	if keep {
		tt.saveAll(ctx)
	}
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for token, it := range tt.byToken {
		switch {
		case !it.saved():
		case !keep:
			tt.remove(token)
		case it.result == nil:
			tt.park(it)
		}
	}
}

// park takes a saved task out of the queue, or ends its run. The caller holds mu.
func (tt *taskTable) park(it *heldTask) {
	if it.stop != nil {
		it.save.evicted = true
		it.stop()
		return
	}
	it.save.parked = true
	tt.queue = slices.DeleteFunc(tt.queue, func(other *heldTask) bool { return other == it })
	tt.noteQueue()
}

// removeSave erases the save of a task that has left the table. The caller holds mu.
func (tt *taskTable) removeSave(it *heldTask) {
	if it.save != nil && it.save.file != nil {
		tt.removals.Go(it.save.file.Remove)
	}
}

// errNotRestored marks the failure of a task from an earlier process before its first pause. The cause may be a damaged
// save, an expired ticket or a changed setting, so the task is handed back without blame.
var errNotRestored = errors.New("the saved task cannot be continued")
