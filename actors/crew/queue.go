package crew

import (
	"sync"
	"time"
)

const (
	// jobsPerWorker is how many jobs may wait for each running goroutine before another goroutine
	// is added.
	jobsPerWorker = 16
	// A queue has stalled if it starts fewer than stallJobs jobs in stallTime. Its number of
	// goroutines is then quadrupled.
	stallJobs = 64
	stallTime = 10 * time.Millisecond
	// A queue also stalls when the CPU is overloaded. More goroutines then only contend for the same
	// locks, and prolong the stall. A queue therefore grows beyond crowded goroutines only after
	// blockedChecks consecutive checks in which it has started no job at all.
	crowded       = 256
	blockedChecks = 10
)

// A Job is a unit of work for a Queue.
type Job interface{ Run() }

// Func adapts a function to the Job interface.
type Func func()

// Run calls f.
func (f Func) Run() { f() }

// A Queue starts jobs in the order of their arrival, on a few goroutines of a pool. It is meant for
// jobs that take microseconds, which is less than it costs to wake a goroutine. A job that blocks
// delays the others only briefly, because a stalled queue adds goroutines. Like a Pool, a Queue
// does not limit the number of jobs.
type Queue struct {
	pool   *Pool
	width  int
	worker func() // the method value of work, allocated once

	mu      sync.Mutex // guards the fields below
	jobs    Line[Job]
	working int // the number of running goroutines
	surplus int // how many goroutines have rejoined, and should exit unless they are needed
	started int // the jobs started since the latest check for a stall
	blocked int // the consecutive checks that found no job started
	watched bool
}

// Queue returns a queue that uses at most width goroutines unless it stalls.
func (p *Pool) Queue(width int) *Queue {
	q := &Queue{pool: p, width: max(width, 1)}
	q.worker = q.work
	return q
}

// Go queues a job, which starts after all earlier jobs have started. It does not block.
func (q *Queue) Go(job Job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs.Push(job)
	if q.working < q.width && q.jobs.Len() > jobsPerWorker*q.working {
		q.addWorker()
	} else if !q.watched {
		q.watched, q.started, q.blocked = true, 0, 0
		time.AfterFunc(stallTime, q.checkForStall)
	}
}

// addWorker starts a goroutine that runs jobs until the queue is empty. The caller holds mu.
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
		if q.surplus > 0 {
			if q.surplus--; q.working > q.width {
				break
			}
		}
	}
	q.working--
	q.mu.Unlock()
}

// Leave is called by a running job that is about to block. The queue goes on without the job's
// goroutine until the job calls Rejoin, which it MUST do before it returns.
func (q *Queue) Leave() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.working--; q.working < q.width && q.jobs.Len() > jobsPerWorker*q.working {
		q.addWorker()
	}
}

// Rejoin undoes Leave.
func (q *Queue) Rejoin() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.working++
	q.surplus++
}

// checkForStall adds goroutines if the queue has stalled. It schedules itself again while jobs are
// waiting.
func (q *Queue) checkForStall() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.blocked++; q.started > 0 {
		q.blocked = 0
	}
	more := min(3*q.working, q.jobs.Len())
	if q.blocked < blockedChecks {
		more = min(more, crowded-q.working)
	}
	if q.started < stallJobs {
		for range more {
			q.addWorker()
		}
	}
	if q.started, q.watched = 0, q.jobs.Len() > 0; q.watched {
		time.AfterFunc(stallTime, q.checkForStall)
	}
}
