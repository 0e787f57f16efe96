package agent

import (
	"bytes"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// maxFollowers limits the tasks that follow the first one of a batch. A larger batch would save little more, and
// leave the orchestrator idle for longer.
const maxFollowers = 63

// A batch is a task that a runner has taken, and the queued tasks that follow it into its sandbox; see
// [sandbox.Batch]. It takes only tasks that are waiting already, so a lone task is not delayed.
//
// One task at a time counts as running, and can cancel the runner's context: the first until the batch ends, and then
// the one that is in progress. The others count as waiting, so they can be cancelled or handed back at no cost.
//
// The runner's goroutine owns all fields.
type batch struct {
	table *taskTable
	// members[0] is the running task. The others are out of the queue from Take until End.
	members []batchMember
	began   time.Time // when the module of the running task was ready
}

type batchMember struct {
	held *heldTask
	task Task // keeps the input, which held loses when it is cancelled
}

// newBatch returns a batch that consists of a running task.
func (tt *taskTable) newBatch(it *heldTask) *batch {
	shared := tt.agent.blobs.shared(it.first.GetShared(), it.first.GetMirrors())
	return &batch{table: tt, members: []batchMember{{held: it, task: it.task(shared)}}}
}

// followerCount returns the number of tasks that may follow one into its sandbox. They are expected to fill half of a
// batch's time, and leave the other runners their part of the queue. run is the mean time of a task, or 0 if unknown.
func followerCount(run time.Duration, queued, runners int) int {
	if run == 0 {
		return 0
	}
	return min(int(sandbox.BatchTime/2/run), queued/runners, maxFollowers)
}

// sameProgram reports whether two assignments have the same module and shared data.
func sameProgram(a, b *workerv1.TaskAssign) bool {
	sameData := func(x, y *workerv1.SharedData) bool { return bytes.Equal(x.GetSha256(), y.GetSha256()) }
	return bytes.Equal(a.GetModule(), b.GetModule()) && slices.EqualFunc(a.GetShared(), b.GetShared(), sameData)
}

// Take implements sandbox.Batch. It takes tasks only from the front of the queue, so none is overtaken.
func (b *batch) Take() []sandbox.Task {
	tt := b.table
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if tt.onHold() {
		return nil
	}
	first := b.members[0]
	size := len(first.task.Input)
	now := time.Now()
	n := followerCount(tt.meter.run.value, len(tt.queue), tt.runners)
	followers := make([]sandbox.Task, 0, n)
	b.members = slices.Grow(b.members, n)
	for _, it := range tt.queue[:n] {
		size += len(it.input)
		runsAlone := it.save != nil || it.first.GetInputTicket() != ""
		if it.cancelled || runsAlone || size > sandbox.BatchBytes || !sameProgram(it.first, first.held.first) {
			break
		}
		it.started = now
		t := it.task(first.task.Shared)
		b.members = append(b.members, batchMember{held: it, task: t})
		followers = append(followers, t.forSandbox())
	}
	clear(tt.queue[:len(followers)])
	tt.queue = tt.queue[len(followers):]
	tt.noteQueue()
	return followers
}

// End implements sandbox.Batch. It signs and queues the results of the finished tasks.
func (b *batch) End(results []sandbox.Result) {
	finished := b.advance(len(results))
	if len(finished) == 0 {
		return
	}
	tt := b.table
	outcomes := make([]outcome, len(finished))
	for i, m := range finished {
		outcomes[i] = tt.signOutcome(m, resultOf(results[i]), nil)
	}
	// Each member is charged an equal part of the time, including the one that is still running.
	took := time.Since(b.began) / time.Duration(len(finished)+1)
	b.began = time.Now().Add(-took)
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for _, o := range outcomes {
		tt.record(o, took)
	}
	if tt.session != nil {
		tt.session.writeSoon() // The running task has usually finished too.
	}
}

// advance makes the member at index n the running task. It returns the earlier members, and puts the later ones back
// at the front of the queue.
func (b *batch) advance(n int) (finished []batchMember) {
	tt := b.table
	tt.mu.Lock()
	defer tt.mu.Unlock()
	first := b.members[0].held
	if first.cancelled { // The context has ended with it, and would make its successor fail.
		n = 0
	}
	if next := b.members[n].held; next != first {
		next.stop = first.stop
		first.stop = nil
		if next.cancelled {
			next.stop()
		}
	}
	var unstarted []*heldTask
	for _, m := range b.members[n+1:] {
		unstarted = append(unstarted, m.held)
	}
	if len(unstarted) > 0 {
		tt.queue = slices.Insert(tt.queue, 0, unstarted...)
		tt.noteQueue()
		tt.wake.Broadcast()
	}
	finished = b.members[:n]
	b.members = b.members[n : n+1]
	return finished
}
