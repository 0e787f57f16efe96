package gateway

import (
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// disconnectedWorkers tracks workers that hold tasks but have no session, because the orchestrator
// restarted or their connection broke. The tasks stay assigned and their deadlines keep running
// until the worker reconnects and reports that it still holds them, or until its grace period
// expires. Each worker has at most one entry and one timer.
type disconnectedWorkers struct {
	mu sync.Mutex
	m  map[[32]byte]*disconnectedWorker // guarded by mu
}

type disconnectedWorker struct {
	tasks    map[uint64]*task
	reported map[uint64]bool // tokens that the worker reported in an unfinished handshake; only used in a cluster
	until    time.Time
	// why the tasks are taken away if the worker does not reconnect, or no longer holds them
	reason eventv1.StripReason
	timer  *time.Timer
}

// add adds tasks to a worker's entry. If the entry is new, onTimeout is called at until. An
// existing entry keeps its deadline, reason and tasks, so repeated calls cannot extend the grace
// period.
func (d *disconnectedWorkers) add(
	worker [32]byte, until time.Time, why eventv1.StripReason, onTimeout func(), tasks ...*task,
) {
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

// setReported stores the tokens that a worker has reported as held during its handshake.
func (d *disconnectedWorkers) setReported(worker [32]byte, held []uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x := d.m[worker]; x != nil {
		x.reported = setOf(held)
	}
}

// updateTask stores the latest version of a task that a disconnected worker holds. It reports
// whether the worker holds the task.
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

// awaitedTasks returns the number of tasks whose workers are still within their grace period.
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

// deleteTask removes and returns one task. It returns nil if there is none.
func (d *disconnectedWorkers) deleteTask(worker []byte, token uint64) *task {
	d.mu.Lock()
	defer d.mu.Unlock()
	x := d.m[[32]byte(worker)]
	if x == nil {
		return nil
	}
	t := x.tasks[token]
	delete(x.reported, token)
	delete(x.tasks, token)
	return t
}

// removeTasks removes and returns the selected tasks of all workers.
func (d *disconnectedWorkers) removeTasks(selected func(*task) bool) (removed []*task) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, x := range d.m {
		for token, t := range x.tasks {
			if selected(t) {
				removed = append(removed, t)
				delete(x.tasks, token)
			}
		}
	}
	return removed
}

// remove removes and returns the entry of a worker that has reconnected. It returns nil if there is
// none.
func (d *disconnectedWorkers) remove(worker [32]byte) *disconnectedWorker {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.removeLocked(worker)
}

// removeLocked is like remove. The caller holds mu.
func (d *disconnectedWorkers) removeLocked(worker [32]byte) *disconnectedWorker {
	x := d.m[worker]
	if x != nil {
		x.timer.Stop()
		delete(d.m, worker)
	}
	return x
}

// extendDeadline moves a worker's deadline to until, if that is later. It is used when the delay is
// the gateway's fault.
func (d *disconnectedWorkers) extendDeadline(worker [32]byte, until time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x := d.m[worker]; x != nil && x.until.Before(until) {
		x.until = until
		x.timer.Reset(time.Until(until))
	}
}

// removeIfExpired removes and returns a worker's entry if its deadline has passed. Otherwise it
// returns nil.
func (d *disconnectedWorkers) removeIfExpired(worker [32]byte, now time.Time) *disconnectedWorker {
	d.mu.Lock()
	defer d.mu.Unlock()
	if x := d.m[worker]; x == nil || now.Before(x.until) {
		return nil
	}
	return d.removeLocked(worker)
}

// taskCount returns the number of tasks of all disconnected workers.
func (d *disconnectedWorkers) taskCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := 0
	for _, x := range d.m {
		n += len(x.tasks)
	}
	return n
}

// awaitReconnect keeps the tasks of a disconnected worker for the grace period. If this process was
// recently paused, or cannot accept workers because the log is unavailable, the period is extended
// and the worker is not blamed.
func (g *Gateway) awaitReconnect(worker [32]byte, grace time.Duration, why eventv1.StripReason, tasks ...*task) {
	until := time.Now().Add(grace)
	if _, graceEnd := g.lastPause(); graceEnd.After(until) {
		until = graceEnd
		why = eventv1.StripReason_STRIP_REASON_NOT_RESUMED
	}
	g.disconnected.add(worker, until, why, func() { g.reconnectTimedOut(worker) }, tasks...)
}

// reconnectTimedOut takes away the tasks of a worker that did not reconnect in time. A gateway that
// is shutting down accepts no workers, so it leaves the tasks assigned, to be resumed after the
// next start.
func (g *Gateway) reconnectTimedOut(worker [32]byte) {
	if g.ctx.Err() != nil || g.draining.Load() {
		return
	}
	now := time.Now()
	// If this process was recently paused, the worker may have been unable to connect, so wait
	// longer.
	if _, graceEnd := g.lastPause(); now.Before(graceEnd) {
		g.disconnected.extendDeadline(worker, graceEnd)
		return
	}
	x := g.disconnected.removeIfExpired(worker, now)
	if x == nil {
		return
	}
	for _, t := range x.tasks {
		g.stripAbsent(t, x.reason, "the worker did not reconnect in time")
	}
	g.sessions.ifAbsent(worker, func() { g.deps.Orchestrator.WorkerGone(worker[:]) })
}
