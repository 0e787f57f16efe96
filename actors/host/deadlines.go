package host

import (
	"container/heap"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// deadlines holds the timers of the entities that one parent supervises, at most one for each. They
// are kept outside the entities so that an entity with a deadline can be evicted. An expired
// deadline becomes an ordinary request to its entity.
//
// Entities state deadlines in wall-clock time, as the log does. The remaining time is computed
// once, when the deadline is armed, and is then measured with the monotonic clock.
type deadlines struct {
	host *Host

	mu sync.Mutex
	// parked indexes the queued deadlines of entities that are not in memory. A loaded entity keeps
	// its own in entityActor.deadline.
	parked  map[actors.Address]*deadline
	queue   deadlineQueue
	timer   *time.Timer // fires at the earliest deadline
	next    time.Time   // the time that timer is set to; zero if it is not set
	stopped bool
}

type deadline struct {
	addr  actors.Address
	atUs  int64     // the wall-clock time that the entity asked for
	due   time.Time // on the monotonic clock
	cmd   *eventv1.Command
	task  *taskContext
	index int // the position in the queue; -1 after removal
}

func (d *deadlines) init(h *Host) {
	d.host = h
	d.parked = map[actors.Address]*deadline{}
}

// arm replaces an entity's deadline. The deadline does not expire before earliest. If the same
// deadline is armed again, it keeps its monotonic time, because the wall clock may have been set in
// between.
func (d *deadlines) arm(e *entityActor, a actors.Arm, earliest time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	left := time.Duration(a.AtUs-d.host.wallUs()) * time.Microsecond
	if a.LongestMs > 0 {
		left = min(left, time.Duration(a.LongestMs)*time.Millisecond)
	}
	due := time.Now().Add(left)
	if x := d.remove(e); x != nil && x.atUs == a.AtUs {
		due = x.due
	}
	if due.Before(earliest) {
		due = earliest
	}
	d.add(e, &deadline{addr: e.addr, atUs: a.AtUs, due: due, cmd: a.Command, task: e.task})
}

// postpone sets a deadline that expired during an outage of the log again, to until. req is the
// request that its expiry produced.
func (d *deadlines) postpone(e *entityActor, req *request, until time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.remove(e)
	d.add(e, &deadline{addr: req.to, atUs: req.cmd.AtUs, due: until, cmd: req.cmd, task: req.task})
}

func (d *deadlines) disarm(e *entityActor) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.remove(e)
}

// park keeps the deadline of an entity that is being evicted, so that the entity's next actor can
// find it.
func (d *deadlines) park(x *deadline) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x.index >= 0 {
		d.parked[x.addr] = x
	}
}

// add sets the deadline of an entity that has none. The caller holds mu.
func (d *deadlines) add(e *entityActor, x *deadline) {
	if d.stopped {
		return
	}
	e.deadline = x
	heap.Push(&d.queue, x)
	d.resetTimer()
}

// remove cancels and returns an entity's deadline, or returns nil if there is none. The caller
// holds mu.
func (d *deadlines) remove(e *entityActor) *deadline {
	x := e.deadline
	e.deadline = nil
	if x == nil {
		x = d.parked[e.addr]
		delete(d.parked, e.addr)
	}
	if x == nil || x.index < 0 {
		return nil
	}
	heap.Remove(&d.queue, x.index)
	return x
}

// resetTimer makes the timer fire no later than the earliest deadline. Firing early is harmless.
// The caller holds mu.
func (d *deadlines) resetTimer() {
	if len(d.queue) == 0 {
		return
	}
	first := d.queue[0].due
	if !d.next.IsZero() && !first.Before(d.next) {
		return
	}
	d.next = first
	wait := max(time.Until(first), 0)
	if d.timer == nil {
		d.timer = time.AfterFunc(wait, d.fire)
		return
	}
	d.timer.Reset(wait)
}

func (d *deadlines) fire() {
	h := d.host
	d.mu.Lock()
	var due []*deadline
	for now := time.Now(); len(d.queue) > 0 && !d.queue[0].due.After(now) && !d.stopped; {
		if later, ok := h.health.postponed(d.queue[0].due); ok {
			d.queue[0].due = later
			heap.Fix(&d.queue, 0)
			continue
		}
		x := heap.Pop(&d.queue).(*deadline)
		delete(d.parked, x.addr)
		due = append(due, x)
	}
	d.next = time.Time{}
	d.resetTimer()
	d.mu.Unlock()
	for _, x := range due {
		// The entity must see that the deadline has passed, even if the clock was set back.
		x.cmd.AtUs = max(h.wallUs(), x.atUs)
		h.route(&request{to: x.addr, id: randomCommandID(), cmd: x.cmd, task: x.task, kind: kindTimer})
	}
}

func (d *deadlines) len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.queue)
}

// each calls visit for every entity that has a deadline.
func (d *deadlines) each(visit func(actors.Address)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.queue {
		visit(x.addr)
	}
}

// stop discards all deadlines, and ignores new ones until restart is called. The shard's next owner
// restores them from the log.
func (d *deadlines) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = true
	d.next = time.Time{}
	if d.timer != nil {
		d.timer.Stop()
	}
	for _, x := range d.queue {
		x.index = -1
	}
	d.parked = map[actors.Address]*deadline{}
	d.queue = nil
}

func (d *deadlines) restart() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = false
}

// deadlineQueue implements heap.Interface, ordered by due time.
type deadlineQueue []*deadline

func (q deadlineQueue) Len() int           { return len(q) }
func (q deadlineQueue) Less(i, j int) bool { return q[i].due.Before(q[j].due) }
func (q deadlineQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

func (q *deadlineQueue) Push(x any) {
	d := x.(*deadline)
	d.index = len(*q)
	*q = append(*q, d)
}

func (q *deadlineQueue) Pop() any {
	old := *q
	last := len(old) - 1
	d := old[last]
	old[last] = nil
	d.index = -1
	*q = old[:last]
	return d
}
