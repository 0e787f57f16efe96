package tasktable

import (
	"iter"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Config holds the limits of a table.
type Config struct {
	// MaxOutput is the size of the largest result of a task that sets no limit, in bytes.
	MaxOutput uint64
	// Margin is added to the time limits that the table enforces itself, so that a slot with a timer acts first.
	Margin time.Duration
}

// A Table holds the tasks of one worker. The zero value with a Config is an empty table of an absent worker. A Table is
// not safe for concurrent use.
type Table struct {
	Config Config

	tasks    map[uint64]*task // nil while empty, because Go maps never shrink; never iterated
	lists    [numStates]taskList
	arrivals uint64 // the number of tasks so far

	inFlight  int     // the number of tasks in flight
	started   int     // those of them that have started
	unstarted []*task // the others, oldest first; may include tasks that have left flight
	loading   uint64  // the total size of the inputs that are being loaded, in bytes
	acks      []*task // the tasks with a delayed acknowledgement, oldest first; the first one still has it

	link      link
	handshake handshake
	// announced is set while the dispatcher may know the worker, that is, from a connection or an awaited task to Gone.
	announced bool

	results    uint64        // the number of results so far
	uploadTime time.Duration // the time that they took to arrive
	lastResult time.Time     // when the last result of a task in flight arrived

	due time.Time // nothing expires before this time; zero if nothing will

	// These fields are only valid during Step.
	now time.Time
	out []Action
}

// link describes the worker's current connection. It is zero while there is none.
type link struct {
	connected bool
	began     time.Time
	proven    bool // see Connected.Proven
	admitted  bool
	cores     int
	credits   int
	maxOutput uint64    // see Table.MaxOutput
	resuming  *task     // the task whose input the worker has in part; no other is loaded together with it
	takeBack  time.Time // when takeBackExcess is due; zero if it is not
	upload    upload
}

// handshake describes a handshake in a cluster, between Authenticated and Connected. It is zero at other times.
type handshake struct {
	until time.Time
	held  tokenSet
}

// tokenSet is a set of tokens in ascending order.
type tokenSet []uint64

func newTokenSet(tokens []uint64) tokenSet { return slices.Sorted(slices.Values(tokens)) }

func (s tokenSet) has(token uint64) bool {
	_, found := slices.BinarySearch(s, token)
	return found
}

// Step applies an event that occurs at the time now, and appends the resulting actions to out.
func (tb *Table) Step(e Event, now time.Time, out []Action) []Action {
	tb.now = now
	tb.out = out
	tb.apply(e)
	tb.startTasks()
	tb.trimAcks()
	tb.reportGone()
	if len(tb.tasks) == 0 {
		tb.tasks = nil
		tb.unstarted = nil
		tb.acks = nil
	}
	out = tb.out
	tb.out = nil
	return out
}

func (tb *Table) apply(e Event) {
	switch e := e.(type) {
	case Deliver:
		tb.deliver(e)
	case Recall:
		tb.recall(e)
	case Authenticated:
		tb.authenticated(e)
	case Connected:
		tb.connected(e)
	case Profiled:
		tb.link.cores = e.Cores
	case Admitted:
		tb.admitted(e)
	case Disconnected:
		tb.disconnected(e)
	case Moved:
		tb.moved(e)
	case Writable:
		tb.writable(e)
	case Loaded:
		tb.loaded(e)
	case Undeliverable:
		tb.undeliverable(e)
	case Acked:
		tb.acked(e)
	case Saved:
		tb.saved(e)
	case Failed:
		tb.failed(e)
	case Uploading:
		tb.uploading(e)
	case Signed:
		tb.signed(e)
	case Result:
		tb.result(e)
	case Settled:
		tb.settled(e)
	case Postponed:
		tb.postponed(e)
	case ResultLost:
		tb.resultLost(e)
	case Replied:
		tb.replied(e)
	case Credits:
		tb.credits(e)
	case Transfers:
		tb.transfers(e)
	case Downloading:
		tb.downloading(e)
	case Quarantined:
		tb.quarantined()
	case Banned:
		tb.banned()
	case PoolsChanged:
		tb.poolsChanged(e)
	case Forget:
		tb.forget(e)
	case Tick:
		tb.tick(e)
	}
}

func (tb *Table) emit(a Action) { tb.out = append(tb.out, a) }

// lookUp returns the task with the given token and its state, or nil and None.
func (tb *Table) lookUp(token uint64) (*task, State) {
	t := tb.tasks[token]
	if t == nil {
		return nil, None
	}
	return t, t.state
}

// refuse gives an attempt back that has not entered the table.
func (tb *Table) refuse(t actors.Task, why eventv1.StripReason, detail string) {
	tb.emit(Action{Kind: GiveBack, Task: t, Strip: &eventv1.StripSlot{Token: t.Token, Reason: why, Detail: detail}})
}

// strip asks the slot to end a task's attempt, unless the attempt has ended already. departure may be nil.
func (tb *Table) strip(t *task, why eventv1.StripReason, detail string, departure *eventv1.Departure) {
	if t.slot == slotCurrent {
		c := &eventv1.StripSlot{Token: t.Token, Reason: why, Detail: detail, Departure: departure}
		tb.emit(Action{Kind: GiveBack, Task: t.Task, Strip: c})
	}
}

// giveBack removes a task and returns it to its slot.
func (tb *Table) giveBack(t *task, why eventv1.StripReason, detail string) {
	tb.strip(t, why, detail, nil)
	tb.move(t, None)
}

// State returns the state of the task with the given token.
func (tb *Table) State(token uint64) State {
	_, state := tb.lookUp(token)
	return state
}

// Count returns the number of tasks in a state.
func (tb *Table) Count(s State) int { return tb.lists[s].len }

// InFlight returns the number of tasks in flight.
func (tb *Table) InFlight() int { return tb.inFlight }

// Busy returns the number of tasks that are in flight or being recorded.
func (tb *Table) Busy() int { return tb.inFlight + tb.Count(Recording) }

// Empty reports whether the table can be dropped.
func (tb *Table) Empty() bool {
	return len(tb.tasks) == 0 && !tb.link.connected && tb.handshake.until.IsZero()
}

// Task returns the task with the given token, if it is in flight.
func (tb *Table) Task(token uint64) (_ actors.Task, ok bool) {
	t, state := tb.lookUp(token)
	if !state.InFlight() {
		return actors.Task{}, false
	}
	return t.current(), true
}

// Specs returns the job specification of each task in flight.
func (tb *Table) Specs() iter.Seq[*eventv1.JobSpec] {
	return func(yield func(*eventv1.JobSpec) bool) {
		for t := range tb.in(flightStates...) {
			if !yield(t.Spec) {
				return
			}
		}
	}
}

// Locates reports whether this table is the right one for an attempt whose worker may be at any gateway: the worker is
// connected here, or is expected here with the task.
func (tb *Table) Locates(token uint64) bool {
	state := tb.State(token)
	return tb.link.connected || state == Awaited || state == Suspended || state == Recording || tb.handshake.held.has(token)
}

// Blocked reports whether tasks wait for space on the connection.
func (tb *Table) Blocked() bool { return tb.link.admitted && tb.Count(Queued) > 0 }

// LoadingBytes returns the total size of the inputs of the tasks in the state Loading.
func (tb *Table) LoadingBytes() uint64 { return tb.loading }

// MaxOutput returns the largest output that any task of the current connection has allowed explicitly, in bytes.
func (tb *Table) MaxOutput() uint64 { return tb.link.maxOutput }

// AwaitedAt returns the number of awaited tasks whose grace periods have not ended at the given time.
func (tb *Table) AwaitedAt(now time.Time) (n int) {
	for t := range tb.in(Awaited) {
		if now.Before(t.due) {
			n++
		}
	}
	return n
}

// AppendLapseTimes appends the time at which each lapsed task lapsed.
func (tb *Table) AppendLapseTimes(times []time.Time) []time.Time {
	for t := range tb.in(Lapsed) {
		times = append(times, t.due)
	}
	return times
}

// TimeToFinish returns the longest time that a task in flight may still need. Its current deadline may be that of its
// acknowledgement or of a transfer, or be unknown, so its whole time limit is added.
func (tb *Table) TimeToFinish(now time.Time) (longest time.Duration) {
	for t := range tb.in(flightStates...) {
		untilDeadline := max(t.deadline.at.Sub(now), 0)
		longest = max(longest, untilDeadline+t.executionTimeout())
	}
	return longest
}
