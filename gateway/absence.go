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
type absences struct {
	mu sync.Mutex
	m  map[[32]byte]*absence // guarded by mu
}

type absence struct {
	tasks map[uint64]*task
	held  map[uint64]bool // what a worker that is at the door says it has; only where there are other doors
	until time.Time
	why   eventv1.StripReason // of the tasks, if it does not come back, or without them
	timer *time.Timer
}

// put adds tasks to what an absent worker has, and calls over when until has come. Of what it has already nothing
// changes, so that nobody stays away for longer by being told again.
func (a *absences) put(worker [32]byte, until time.Time, why eventv1.StripReason, over func(), tasks ...*task) {
	a.mu.Lock()
	defer a.mu.Unlock()
	x := a.m[worker]
	if x == nil {
		x = &absence{tasks: make(map[uint64]*task, len(tasks)), why: why, until: until}
		if a.m == nil {
			a.m = make(map[[32]byte]*absence)
		}
		a.m[worker] = x
		x.timer = time.AfterFunc(time.Until(until), over)
	}
	for _, t := range tasks {
		if x.tasks[t.Token] == nil {
			x.tasks[t.Token] = t
		}
	}
}

// expect notes what a worker has that is being let in.
func (a *absences) expect(worker [32]byte, held []uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if x := a.m[worker]; x != nil {
		x.held = setOf(held)
	}
}

// renew notes what is known now of a task that an absent worker has, and reports whether it has it.
func (a *absences) renew(t actors.Task) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	x := a.m[[32]byte(t.Worker)]
	if x == nil || x.tasks[t.Token] == nil && !x.held[t.Token] {
		return false
	}
	x.tasks[t.Token] = x.tasks[t.Token].renewed(t)
	return true
}

// awaited counts the tasks whose workers may still come for them.
func (a *absences) awaited(now time.Time) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := 0
	for _, x := range a.m {
		if now.Before(x.until) {
			n += len(x.tasks)
		}
	}
	return n
}

// take removes one task and reports whether it was there.
func (a *absences) take(worker []byte, token uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	x := a.m[[32]byte(worker)]
	if x == nil {
		return false
	}
	delete(x.held, token)
	if x.tasks[token] == nil {
		return false
	}
	delete(x.tasks, token)
	return true
}

// end ends the absence of a worker that is back; nil when there was none.
func (a *absences) end(worker [32]byte) *absence {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.remove(worker)
}

// remove takes an absence out. The caller holds mu.
func (a *absences) remove(worker [32]byte) *absence {
	x := a.m[worker]
	if x != nil {
		x.timer.Stop()
		delete(a.m, worker)
	}
	return x
}

// prolong gives a worker that has proven its key the time that we need to let it in.
func (a *absences) prolong(worker [32]byte, until time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if x := a.m[worker]; x != nil && x.until.Before(until) {
		x.until = until
		x.timer.Reset(time.Until(until))
	}
}

// overdue ends the absence of a worker whose time is up; nil when it is not.
func (a *absences) overdue(worker [32]byte, now time.Time) *absence {
	a.mu.Lock()
	defer a.mu.Unlock()
	if x := a.m[worker]; x == nil || now.Before(x.until) {
		return nil
	}
	return a.remove(worker)
}

// len counts the tasks.
func (a *absences) len() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	n := 0
	for _, x := range a.m {
		n += len(x.tasks)
	}
	return n
}

// await keeps the tasks of a worker that is away until its time is up. When this process stood still just now, or cannot
// let anybody in because the log is away, the worker is not to blame.
func (d *Gateway) await(worker [32]byte, grace time.Duration, why eventv1.StripReason, tasks ...*task) {
	until := time.Now().Add(grace)
	if _, forgiven := d.paused(); forgiven.After(until) {
		until, why = forgiven, eventv1.StripReason_STRIP_REASON_NOT_RESUMED
	}
	d.absences.put(worker, until, why, func() { d.missed(worker) }, tasks...)
}

// missed takes the tasks away from a worker that did not come back. A door that is closing lets nobody in: it leaves
// them assigned, to be resumed after the next start.
func (d *Gateway) missed(worker [32]byte) {
	if d.ctx.Err() != nil || d.draining.Load() {
		return
	}
	now := time.Now()
	if _, forgiven := d.paused(); now.Before(forgiven) { // it may be knocking since
		d.absences.prolong(worker, forgiven)
		return
	}
	x := d.absences.overdue(worker, now)
	if x == nil {
		return
	}
	for _, t := range x.tasks {
		d.strip(t.Task, x.why, "the worker did not come back")
	}
	d.table.without(worker, func() { d.deps.Orchestrator.WorkerGone(worker[:]) })
}
