package host

import (
	"container/heap"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// deadlines are a parent's timers: at most one an entity, kept apart from the entity so that it can leave memory. A due
// one is an order to the entity like any other. Entities reckon with the wall clock, as the log does; how long is left is
// read off it once, when a deadline is armed, and measured by the steady one.
type deadlines struct {
	host *Host

	mu      sync.Mutex
	parked  map[actors.Address]*deadline // those of the queue whose entities are not in memory: the others hold their own
	queue   deadlineQueue
	timer   *time.Timer // fires at the first deadline
	next    time.Time   // what timer is set to; zero: not set
	stopped bool
}

type deadline struct {
	addr  actors.Address
	atUs  int64     // as the entity knows it
	due   time.Time // by the steady clock
	cmd   *eventv1.Command
	job   *jobContext
	index int // in the queue; -1: it has left
}

func (d *deadlines) init(h *Host) {
	d.host, d.parked = h, map[actors.Address]*deadline{}
}

// arm sets an entity's deadline, which is due not before earliest. The same one armed again stays when it was: the wall
// clock may have been set meanwhile.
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
	d.add(e, &deadline{addr: e.addr, atUs: a.AtUs, due: due, cmd: a.Command, job: e.job})
}

// putOff arms the deadline of an order that was due at a bad time anew.
func (d *deadlines) postpone(e *entityActor, req *request, until time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.remove(e)
	d.add(e, &deadline{addr: req.to, atUs: req.cmd.AtUs, due: until, cmd: req.cmd, job: req.job})
}

func (d *deadlines) disarm(e *entityActor) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.remove(e)
}

// park keeps the deadline of an entity that leaves memory, for it to be found when it is back.
func (d *deadlines) park(x *deadline) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x.index >= 0 {
		d.parked[x.addr] = x
	}
}

// add gives a deadline to an entity that has none. The caller holds mu.
func (d *deadlines) add(e *entityActor, x *deadline) {
	if d.stopped {
		return
	}
	e.deadline = x
	heap.Push(&d.queue, x)
	d.resetTimer()
}

// remove takes an entity's deadline away and returns it, if it has one. The caller holds mu.
func (d *deadlines) remove(e *entityActor) *deadline {
	x := e.deadline
	if e.deadline = nil; x == nil {
		x = d.parked[e.addr]
		delete(d.parked, e.addr)
	}
	if x == nil || x.index < 0 {
		return nil
	}
	heap.Remove(&d.queue, x.index)
	return x
}

// set makes the timer fire at the first deadline; a timer that fires early finds nothing due. The caller holds mu.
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
		x.cmd.AtUs = max(h.wallUs(), x.atUs) // the entity must see that it is due, also when the clock was set back
		h.route(&request{to: x.addr, id: randomCommandID(), cmd: x.cmd, job: x.job, kind: kindTimer})
	}
}

func (d *deadlines) len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.queue)
}

// each visits the entities that have a deadline.
func (d *deadlines) each(visit func(actors.Address)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.queue {
		visit(x.addr)
	}
}

// stop discards all deadlines, and arms none until restart. The shard's next owner finds them in the log.
func (d *deadlines) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped, d.next = true, time.Time{}
	if d.timer != nil {
		d.timer.Stop()
	}
	for _, x := range d.queue {
		x.index = -1
	}
	d.parked, d.queue = map[actors.Address]*deadline{}, nil
}

func (d *deadlines) restart() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stopped = false
}

// deadlineQueue is a heap by time; container/heap's five methods.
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
	old[last], d.index = nil, -1
	*q = old[:last]
	return d
}
