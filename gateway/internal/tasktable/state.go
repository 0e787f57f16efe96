package tasktable

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// State is the state of a task. The five states in the box are those of a task in flight, which exist only while the
// worker is connected. An arrow that starts at the box applies to all five.
//
//	      restored,               delivered                          reported by the
//	   or handed over                 |                            worker, but unknown
//	          |                  +----|------- in flight -------+           |
//	          v      back, but   |    v                         |           v
//	     +---------+  never had  | Queued -> Loading -> Sent    |     +-----------+
//	     |         |------------>|                       |      |     | Unclaimed |
//	     | Awaited | disconnect  |                       v      |     +-----------+
//	     |         |<------------|                    Running   |        |     |
//	     |         |  back with  |                              | claim  |     | claim,
//	     |         |------------>| Resumed <--------------------|--------+     | with a
//	     +---------+  the task   |  ^   ^                       |              | result
//	          |                  +--|---|-----------------------+              |
//	  expired |       back with     |   |       |      |      |                |
//	          v       the task      |   |   timeout  recall  result            |
//	     +---------+----------------+   |       |      |      |                |
//	     | Lapsed  |<-------------------|-------+      |      v                |
//	     +---------+                    |  postponed   |  +-----------+        |
//	       |     |                      +--------------|--| Recording |<-------+
//	recall |     +------------- late result -----------|->|           |
//	       v                                           |  +-----------+
//	     +-----------+                                 |      | the slot has answered
//	     | Cancelled |<--------------------------------+      v
//	     +-----------+---------- after a minute -----------> None
//
// A returning worker's task is queued again only if the worker has never acknowledged it. The diagram omits these
// transitions:
//
//   - A task that is given back to its slot or handed to another gateway goes to None. So do unclaimed tasks when the
//     connection ends, and lapsed ones when the worker returns without them.
//   - A recall also cancels an awaited or unclaimed task, an unknown token, and a task whose result is then postponed.
//     An unclaimed task is cancelled too if no slot claims it in time.
//   - A task in flight lapses at once if its connection ends without a grace period.
//   - Recording leads to Awaited if the result is postponed while the worker is absent, and to Queued if the gateway
//     had no memory to keep the result of an unclaimed task. It leads to Cancelled if a copy of the result is expected.
//   - A long task whose worker is absent becomes Suspended instead of Lapsed, because its slot may wait for the worker.
//     It lapses if the slot recalls it, and is otherwise treated like a lapsed task.
//   - An awaited task accepts a result from the connection that the worker is about to replace.
type State uint8

const (
	// None is the state of a token that is not in the table.
	None State = iota
	// Queued means that the task waits for the worker's admission, or for space on the connection.
	Queued
	// Loading means that the task's input is being read.
	Loading
	// Sent means that the task has been passed to the connection.
	Sent
	// Running means that the worker has acknowledged a task that was sent on this connection.
	Running
	// Resumed means that the worker has the task from an earlier connection.
	Resumed
	// Recording means that the task's result is being checked, stored and submitted to its slot.
	Recording
	// Awaited means that the task stays assigned until the worker's next handshake, or until its grace period ends.
	Awaited
	// Unclaimed means that the worker holds a task of which only the token is known. This happens in a cluster when the
	// slot's owner has died, and the new owner is still reading the log.
	Unclaimed
	// Suspended means that the task's slot has been told of the worker's absence, and has not revoked the attempt.
	Suspended
	// Lapsed means that the task was taken from a worker that could not be reached. Its slot accepts a late result for
	// as long as it is open.
	Lapsed
	// Cancelled means that the task has ended. Its token is remembered for a short time, because the task or its result
	// may still be in transit.
	Cancelled

	numStates
)

var stateNames = [numStates]string{
	"None", "Queued", "Loading", "Sent", "Running", "Resumed", "Recording", "Awaited", "Unclaimed", "Suspended", "Lapsed",
	"Cancelled",
}

func (s State) String() string { return stateNames[s] }

// flightStates lists the states in which a task is in flight.
var flightStates = []State{Queued, Loading, Sent, Running, Resumed}

// InFlight reports whether the task belongs to the worker's current connection and has no result yet.
func (s State) InFlight() bool { return Queued <= s && s <= Resumed }

// ackState is the progress of a task's acknowledgement.
type ackState uint8

const (
	unacked    ackState = iota
	ackDelayed          // the acknowledgement is held back; see ackDelay
	acked
)

// slotState is what the table knows of the slot's view of an attempt.
type slotState uint8

const (
	slotCurrent slotState = iota // the slot waits for this attempt, and has a timer for it
	slotLapsed                   // the slot has revoked the attempt or was asked to, and accepts a late result
	slotClosed                   // the slot has no use for a result
)

// task is an attempt in a table.
type task struct {
	actors.Task
	state      State
	prev, next *task  // the neighbours in the list of its state
	arrival    uint64 // orders the tasks of a table by their age
	slot       slotState

	// due is the time at which an awaited, unclaimed, suspended or cancelled task expires, or at which a lapsed one lapsed.
	due time.Time
	// absence is the reason for giving an awaited task back. departure describes the end of its last connection, and
	// is nil if that was at another gateway.
	absence   eventv1.StripReason
	departure *eventv1.Departure

	ack          ackState
	ackedAt      time.Time     // when the acknowledgement arrived; zero if it arrived at another gateway or not at all
	uploadAtAck  time.Duration // Table.uploadTime at that time
	resultsAtAck uint64        // Table.results at that time

	started bool      // see Table.startTasks
	since   time.Time // when it started or, until then, when it first came into flight

	savedAt time.Time // when its slot was last told of a save on this connection

	signedAt time.Time // when the first result arrived whose output comes in blocks

	deadline deadline
	limit    timeLimit
	notKept  int    // the number of its results that the gateway had no space for
	loadSize uint64 // its share of Table.loading

	// The worker's last word about an unclaimed task is either a failure, or a result that the caller keeps.
	failure *Failed
	parked  bool

	// copyExpected is set if the worker has reconnected while its result is being recorded, until it sends that again.
	copyExpected bool

	// Until crossingEnd, one result of at most crossingSize bytes may be on its way although the task is not in flight.
	crossingEnd  time.Time
	crossingSize uint64
}

// current returns the attempt with the acknowledgement and the deadline that the table knows.
func (t *task) current() actors.Task {
	now := t.Task
	now.Acked = t.ack != unacked
	if !now.Acked && !t.deadline.at.IsZero() {
		now.AckDeadlineUs = t.deadline.at.UnixMicro()
	}
	return now
}

func (t *task) executionTimeout() time.Duration {
	return time.Duration(t.ExecutionTimeoutMs) * time.Millisecond
}

// taskList holds the tasks of one state, in the order in which they entered it.
type taskList struct {
	first, last *task
	len         int
}

// insertAfter adds t after prev, or at the front if prev is nil.
func (l *taskList) insertAfter(t, prev *task) {
	t.prev = prev
	if prev == nil {
		t.next = l.first
		l.first = t
	} else {
		t.next = prev.next
		prev.next = t
	}
	if t.next == nil {
		l.last = t
	} else {
		t.next.prev = t
	}
	l.len++
}

func (l *taskList) remove(t *task) {
	if t.prev == nil {
		l.first = t.next
	} else {
		t.prev.next = t.next
	}
	if t.next == nil {
		l.last = t.prev
	} else {
		t.next.prev = t.prev
	}
	t.prev = nil
	t.next = nil
	l.len--
}

// in returns the tasks in the given states, one state after the other. The caller may move the task that it is visiting
// to a state that is not among them.
func (tb *Table) in(states ...State) iter.Seq[*task] {
	return func(yield func(*task) bool) {
		for _, state := range states {
			for t := tb.lists[state].first; t != nil; {
				next := t.next
				if !yield(t) {
					return
				}
				t = next
			}
		}
	}
}

// oldestFirst returns the tasks in the given states by their age.
func (tb *Table) oldestFirst(states ...State) []*task {
	return slices.SortedFunc(tb.in(states...), func(a, b *task) int { return cmp.Compare(a.arrival, b.arrival) })
}

// move is the only function that changes a task's state. It keeps the table's lists and counts consistent with it.
func (tb *Table) move(t *task, to State) {
	from := t.state
	if from == None {
		if tb.tasks == nil {
			tb.tasks = make(map[uint64]*task)
		}
		tb.tasks[t.Token] = t
		tb.arrivals++
		t.arrival = tb.arrivals
	} else {
		tb.lists[from].remove(t)
	}
	t.state = to
	if to == None {
		delete(tb.tasks, t.Token)
	} else {
		tb.lists[to].insertAfter(t, tb.lists[to].last)
	}
	tb.loading -= t.loadSize
	t.loadSize = 0
	if to == Loading {
		t.loadSize = t.Spec.GetInput().GetSize()
		tb.loading += t.loadSize
	}
	if t.parked && to != Recording {
		tb.emit(Action{Kind: Discard, Task: t.Task})
	}
	t.parked = false
	t.copyExpected = false
	switch {
	case to.InFlight() && !from.InFlight():
		tb.enterFlight(t)
	case from.InFlight() && !to.InFlight():
		tb.leaveFlight(t)
	}
}

func (tb *Table) enterFlight(t *task) {
	tb.inFlight++
	if t.since.IsZero() {
		t.since = tb.now
	}
	if t.started {
		tb.started++
	} else {
		tb.unstarted = append(tb.unstarted, t)
	}
	tb.link.maxOutput = max(tb.link.maxOutput, t.Spec.GetOutput().GetMaxBytes())
	switch {
	case t.deadline.at.IsZero() && t.ack == unacked:
		t.deadline.set(time.UnixMicro(t.AckDeadlineUs), tb.now)
	case t.deadline.at.IsZero() || t.limit.enforced:
		tb.enforceLimit(t)
	}
}

func (tb *Table) leaveFlight(t *task) {
	tb.inFlight--
	if t.started {
		tb.started--
	}
	if t.ack == ackDelayed {
		t.ack = acked
	}
	t.limit.pause(tb.now)
}

// startTasks marks tasks as started. Workers do not report that, so their oldest tasks count as running, one for each
// core.
func (tb *Table) startTasks() {
	irrelevant := func(t *task) bool { return t.started || !t.state.InFlight() }
	for len(tb.unstarted) > 0 && tb.started < tb.link.cores {
		if t := tb.unstarted[0]; !irrelevant(t) {
			t.started = true
			t.since = tb.now
			tb.started++
		}
		tb.unstarted[0] = nil
		tb.unstarted = tb.unstarted[1:]
	}
	if len(tb.unstarted) > 2*tb.inFlight {
		tb.unstarted = slices.DeleteFunc(tb.unstarted, irrelevant)
	}
}
