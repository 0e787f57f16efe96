package gateway

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// task is an attempt that is assigned to a worker. The session's work.mu guards the unexported fields.
type task struct {
	actors.Task
	taskProgress
	acked       bool          // the worker has acknowledged the task
	ackedAt     time.Time     // when the acknowledgement arrived at this gateway; zero if it has not
	ackNumber   uint64        // orders the tasks that have the same ackedAt
	unsent      bool          // the task was lost when a connection broke, and has to be sent again
	uploadAtAck time.Duration // the session's total upload time when the task was acknowledged

	// inherited is the time at which the task arrived here already acknowledged, and is zero for all other tasks. Such a
	// task may have lapsed; see recallOverdueTasks.
	inherited time.Time

	started   bool               // see taskTable.startQueued
	since     time.Time          // when it started or, until then, when it was first added to a table
	departure *eventv1.Departure // set when its session ends
	// crossedDrain is set if the task was still on its way when its worker drained and left. The worker could not hand
	// it back, and its slot must not suspect a crash.
	crossedDrain bool
}

// newTaskToSend returns a task that the caller must send after adding it to a table.
func newTaskToSend(t actors.Task) *task {
	return &task{Task: t, taskProgress: taskProgress{sending: true}, acked: t.Acked}
}

// updated returns a new task that combines t's delivery state with the latest version of the
// attempt. The receiver may be nil.
func (t *task) updated(latest actors.Task) *task {
	if t == nil {
		return &task{Task: latest, acked: latest.Acked}
	}
	next := *t
	next.Task = latest
	next.acked = t.acked || latest.Acked
	return &next
}

// cameWithWorker reports whether the task is inherited and this session has not had to send it again.
func (t *task) cameWithWorker() bool {
	return !t.inherited.IsZero() && !t.unsent && !t.sending && t.inputEnd == 0
}

// forTransfer returns the attempt with its current acknowledgement state, for another gateway.
func (t *task) forTransfer() actors.Task {
	now := t.Task
	now.Acked = t.acked
	return now
}

// taskTable tracks a session's tasks by token. A task is in flight until its result arrives, and is then being recorded
// until the slot has answered. The maps are allocated on demand, because most sessions are idle. The session's work.mu
// guards all fields except active.
type taskTable struct {
	inFlight  map[uint64]*task
	recording map[uint64]*task
	acks      uint64 // the number of acknowledgements so far

	cores   int      // the number of tasks that the worker claims to run at once
	running int      // the tasks in flight that have started
	queued  []uint64 // the tokens of the others, oldest first; may include tasks that have been removed

	// These two fields are only used during the handshake, until Welcome is sent.
	reported map[uint64]bool // tokens that the worker reported as held
	recalled []uint64        // tokens that were recalled in the meantime

	// active is set from the time a task is added until deactivateIfEmpty succeeds. An active
	// session keeps its reader goroutine while it waits for data.
	active atomic.Bool
}

// add marks a task as in flight. It replaces a task with the same token.
func (tt *taskTable) add(t *task) {
	if tt.inFlight == nil {
		tt.inFlight = make(map[uint64]*task)
	}
	if t.since.IsZero() {
		t.since = time.Now()
	}
	switch old := tt.inFlight[t.Token]; {
	case old != nil:
		t.started = old.started
	case t.started:
		tt.running++
	default:
		tt.queued = append(tt.queued, t.Token)
	}
	tt.inFlight[t.Token] = t
	tt.startQueued()
	if !tt.active.Load() {
		tt.active.Store(true)
	}
}

// startQueued marks tasks as started. Workers do not report that, so their oldest tasks count as
// running, one for each core. Tasks that arrive before the worker's profile stay as they were.
func (tt *taskTable) startQueued() {
	for len(tt.queued) > 0 && tt.running < tt.cores {
		if t := tt.inFlight[tt.queued[0]]; t != nil && !t.started {
			t.started = true
			t.since = time.Now()
			tt.running++
		}
		tt.queued = tt.queued[1:]
	}
	if len(tt.queued) > 2*len(tt.inFlight) {
		tt.queued = slices.DeleteFunc(tt.queued, func(token uint64) bool { return tt.inFlight[token] == nil })
	}
}

// get returns the in-flight task with the given token, or nil.
func (tt *taskTable) get(token uint64) *task { return tt.inFlight[token] }

// remove removes and returns the in-flight task with the given token.
func (tt *taskTable) remove(token uint64) (*task, bool) {
	t, ok := tt.inFlight[token]
	delete(tt.inFlight, token)
	if ok && t.started {
		tt.running--
	}
	tt.startQueued()
	return t, ok
}

// len returns the number of tasks that are in flight or being recorded.
func (tt *taskTable) len() int { return len(tt.inFlight) + len(tt.recording) }

// timeToFinish returns the longest time that a task in flight may still need. Its current deadline may be that of its
// acknowledgement or of a transfer, or be unknown, so its whole time limit is added.
func (tt *taskTable) timeToFinish(now time.Time) (longest time.Duration) {
	for _, t := range tt.inFlight {
		untilDeadline := max(t.deadline.Sub(now), 0)
		longest = max(longest, untilDeadline+time.Duration(t.ExecutionTimeoutMs)*time.Millisecond)
	}
	return longest
}

// takeInFlight removes and returns all in-flight tasks.
func (tt *taskTable) takeInFlight() map[uint64]*task {
	tasks := tt.inFlight
	tt.inFlight = nil
	return tasks
}

// takeUnsent returns the tasks that have to be sent again, which the caller must do.
func (tt *taskTable) takeUnsent() (tasks []actors.Task) {
	for _, t := range tt.inFlight {
		if t.unsent {
			t.unsent = false
			t.sending = true
			tasks = append(tasks, t.Task)
		}
	}
	return tasks
}

// startRecording moves a task from in flight to recording. If the task is not in flight, it returns nil and the outcome
// to report: a token that is already being recorded is a duplicate, and an unknown token is stale.
func (tt *taskTable) startRecording(token uint64) (*task, workerv1.TaskOutcome) {
	if tt.isRecording(token) {
		return nil, workerv1.TaskOutcome_TASK_OUTCOME_DUPLICATE
	}
	t, ok := tt.remove(token)
	if !ok {
		return nil, workerv1.TaskOutcome_TASK_OUTCOME_STALE
	}
	tt.addRecording(t)
	return t, 0
}

// addRecording adds a task whose result is being written to the log.
func (tt *taskTable) addRecording(t *task) {
	if tt.recording == nil {
		tt.recording = make(map[uint64]*task)
	}
	tt.recording[t.Token] = t
}

func (tt *taskTable) isRecording(token uint64) bool { return tt.recording[token] != nil }

func (tt *taskTable) endRecording(token uint64) { delete(tt.recording, token) }

// deactivateIfEmpty clears active if the table is empty. It also frees the maps, because Go maps never shrink.
func (tt *taskTable) deactivateIfEmpty() {
	if tt.len() == 0 {
		tt.inFlight = nil
		tt.recording = nil
		tt.queued = nil
		tt.active.Store(false)
	}
}

// beginHandshake stores the tokens that the worker reports as held.
func (tt *taskTable) beginHandshake(held []uint64) { tt.reported = setOf(held) }

// endHandshake frees the state that only the handshake needs.
func (tt *taskTable) endHandshake() {
	tt.reported = nil
	tt.recalled = nil
}

// isReported reports whether the handshake is in progress and the worker has reported the token as held.
func (tt *taskTable) isReported(token uint64) bool { return tt.reported[token] }

// takeReported is like isReported, and also removes the token from the reported set.
func (tt *taskTable) takeReported(token uint64) bool {
	reported := tt.reported[token]
	delete(tt.reported, token)
	return reported
}

// recallDuringHandshake keeps a recalled task from being resumed and from being listed in Welcome. The task may still
// be in transit from the worker's previous session.
func (tt *taskTable) recallDuringHandshake(token uint64) {
	tt.recalled = append(tt.recalled, token)
	delete(tt.reported, token)
}

func (tt *taskTable) wasRecalled(token uint64) bool { return slices.Contains(tt.recalled, token) }

func setOf(tokens []uint64) map[uint64]bool {
	set := make(map[uint64]bool, len(tokens))
	for _, t := range tokens {
		set[t] = true
	}
	return set
}
