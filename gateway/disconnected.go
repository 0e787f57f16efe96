package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// absences are the workers that are away while tasks are in their hands: since a restart of the orchestrator, or since
// their connection broke. The tasks stay assigned, and their deadlines go on, until the worker comes back and says that
// it still has them, or until its time is up. A worker has at most one, and one timer.
type disconnectedWorkers struct {
	mu sync.Mutex
	m  map[[32]byte]*disconnectedWorker // guarded by mu
}

type disconnectedWorker struct {
	tasks    map[uint64]*task
	reported map[uint64]bool // what a worker that is at the door says it has; only where there are other doors
	until    time.Time
	reason   eventv1.StripReason // of the tasks, if it does not come back, or without them
	timer    *time.Timer
}

// put adds tasks to what an absent worker has, and calls over when until has come. Of what it has already nothing
// changes, so that nobody stays away for longer by being told again.
func (d *disconnectedWorkers) add(worker [32]byte, until time.Time, why eventv1.StripReason, onTimeout func(), tasks ...*task) {
	d.mu.Lock()
	defer d.mu.Unlock()
	x := d.m[worker]
	if x == nil {
		x = &disconnectedWorker{tasks: make(map[uint64]*task, len(tasks)), reason: why, until: until}
		if d.m == nil {
			d.m = make(map[[32]byte]*disconnectedWorker)
		}
		d.m[worker] = x
		x.timer = time.AfterFunc(time.Until(until), onTimeout)
	}
	for _, t := range tasks {
		if x.tasks[t.Token] == nil {
			x.tasks[t.Token] = t
		}
	}
}

// expect notes what a worker has that is being let in.
func (d *disconnectedWorkers) setReported(worker [32]byte, held []uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x := d.m[worker]; x != nil {
		x.reported = setOf(held)
	}
}

// renew notes what is known now of a task that an absent worker has, and reports whether it has it.
func (d *disconnectedWorkers) updateTask(t actors.Task) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	x := d.m[[32]byte(t.Worker)]
	if x == nil || x.tasks[t.Token] == nil && !x.reported[t.Token] {
		return false
	}
	x.tasks[t.Token] = x.tasks[t.Token].updated(t)
	return true
}

// awaited counts the tasks whose workers may still come for them.
func (d *disconnectedWorkers) awaitedTasks(now time.Time) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := 0
	for _, x := range d.m {
		if now.Before(x.until) {
			n += len(x.tasks)
		}
	}
	return n
}

// take removes one task and reports whether it was there.
func (d *disconnectedWorkers) deleteTask(worker []byte, token uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	x := d.m[[32]byte(worker)]
	if x == nil {
		return false
	}
	delete(x.reported, token)
	if x.tasks[token] == nil {
		return false
	}
	delete(x.tasks, token)
	return true
}

// end ends the absence of a worker that is back; nil when there was none.
func (d *disconnectedWorkers) remove(worker [32]byte) *disconnectedWorker {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.removeLocked(worker)
}

// remove takes an absence out. The caller holds mu.
func (d *disconnectedWorkers) removeLocked(worker [32]byte) *disconnectedWorker {
	x := d.m[worker]
	if x != nil {
		x.timer.Stop()
		delete(d.m, worker)
	}
	return x
}

// prolong gives a worker that has proven its key the time that we need to let it in.
func (d *disconnectedWorkers) extendDeadline(worker [32]byte, until time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x := d.m[worker]; x != nil && x.until.Before(until) {
		x.until = until
		x.timer.Reset(time.Until(until))
	}
}

// overdue ends the absence of a worker whose time is up; nil when it is not.
func (d *disconnectedWorkers) removeIfExpired(worker [32]byte, now time.Time) *disconnectedWorker {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x := d.m[worker]; x == nil || now.Before(x.until) {
		return nil
	}
	return d.removeLocked(worker)
}

// len counts the tasks.
func (d *disconnectedWorkers) taskCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := 0
	for _, x := range d.m {
		n += len(x.tasks)
	}
	return n
}

// await keeps the tasks of a worker that is away until its time is up. When this process stood still just now, or cannot
// let anybody in because the log is away, the worker is not to blame.
func (g *Gateway) awaitReconnect(worker [32]byte, grace time.Duration, why eventv1.StripReason, tasks ...*task) {
	until := time.Now().Add(grace)
	if _, graceEnd := g.lastPause(); graceEnd.After(until) {
		until, why = graceEnd, eventv1.StripReason_STRIP_REASON_NOT_RESUMED
	}
	g.disconnected.add(worker, until, why, func() { g.reconnectTimedOut(worker) }, tasks...)
}

// missed takes the tasks away from a worker that did not come back. A door that is closing lets nobody in: it leaves
// them assigned, to be resumed after the next start.
func (g *Gateway) reconnectTimedOut(worker [32]byte) {
	if g.ctx.Err() != nil || g.draining.Load() {
		return
	}
	now := time.Now()
	if _, graceEnd := g.lastPause(); now.Before(graceEnd) { // it may be knocking since
		g.disconnected.extendDeadline(worker, graceEnd)
		return
	}
	x := g.disconnected.removeIfExpired(worker, now)
	if x == nil {
		return
	}
	for _, t := range x.tasks {
		g.strip(t.Task, x.reason, "the worker did not come back")
	}
	g.sessions.ifAbsent(worker, func() { g.deps.Orchestrator.WorkerGone(worker[:]) })
}
