package crew

import (
	"sync"
	"time"
)

const (
	// helpFrom is how many jobs wait for each goroutine at work before another one joins.
	jobsPerWorker = 16
	// A queue stalls when it begins fewer jobs than stallJobs in stallTime. Then it gets four times the goroutines.
	stallJobs = 64
	stallTime = 10 * time.Millisecond
)

// Job is what a queue runs.
type Job interface{ Run() }

// Func is a function as a job.
type Func func()

// Run calls it.
func (f Func) Run() { f() }

// Queue runs jobs that take microseconds, in the order in which they come, on few goroutines of a crew: to wake a goroutine
// costs more than such a job. Jobs that block all the same hold up the others for a moment only. Like a crew it does
// not limit how many jobs there are.
type Queue struct {
	pool   *Pool
	width  int
	worker func() // work, made once

	mu      sync.Mutex // guards what follows
	jobs    Line[Job]
	working int // goroutines
	started int // jobs since the watch last looked
	watched bool
}

// Queue returns a queue that at most width goroutines work on while it does not stall.
func (p *Pool) Queue(width int) *Queue {
	q := &Queue{pool: p, width: max(width, 1)}
	q.worker = q.work
	return q
}

// Go runs a job after those before it have begun. It does not block.
func (q *Queue) Go(job Job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs.Push(job)
	if q.working < q.width && q.jobs.Len() > jobsPerWorker*q.working {
		q.addWorker()
	} else if !q.watched {
		q.watched, q.started = true, 0
		time.AfterFunc(stallTime, q.checkForStall)
	}
}

// hire adds a goroutine, which stays until the queue is empty. The caller holds mu.
func (q *Queue) addWorker() {
	q.working++
	q.pool.Go(q.worker)
}

func (q *Queue) work() {
	q.mu.Lock()
	for q.jobs.Len() > 0 {
		job := q.jobs.Pop()
		q.started++
		q.mu.Unlock()
		job.Run()
		q.mu.Lock()
	}
	q.working--
	q.mu.Unlock()
}

// watch looks again and again while jobs wait.
func (q *Queue) checkForStall() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.started < stallJobs {
		for range min(3*q.working, q.jobs.Len()) {
			q.addWorker()
		}
	}
	if q.started, q.watched = 0, q.jobs.Len() > 0; q.watched {
		time.AfterFunc(stallTime, q.checkForStall)
	}
}
