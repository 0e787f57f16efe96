package crew

import (
	"sync"
	"time"
)

const (
	// helpFrom is how many jobs wait for each goroutine at work before another one joins.
	helpFrom = 16
	// A queue stalls when it begins fewer jobs than stallJobs in stallTime. Then it gets four times the goroutines.
	stallJobs = 64
	stallTime = 10 * time.Millisecond
)

// Queue runs jobs that take microseconds, in the order in which they come, on few goroutines of a crew: to wake a goroutine
// costs more than such a job. Jobs that block all the same hold up the others for a moment only. Like a crew it does
// not limit how many jobs there are.
type Queue struct {
	crew   *Crew
	width  int
	worker func() // work, made once

	mu      sync.Mutex // guards what follows
	jobs    []func()   // those from next on wait
	next    int
	working int // goroutines
	begun   int // jobs since the watch last looked
	watched bool
}

// Queue returns a queue that at most width goroutines work on while it does not stall.
func (c *Crew) Queue(width int) *Queue {
	q := &Queue{crew: c, width: max(width, 1)}
	q.worker = q.work
	return q
}

// Go runs f after the jobs before it have begun. It does not block.
func (q *Queue) Go(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.jobs) == cap(q.jobs) && 2*q.next >= len(q.jobs) {
		n := copy(q.jobs, q.jobs[q.next:])
		clear(q.jobs[n:])
		q.jobs, q.next = q.jobs[:n], 0
	}
	q.jobs = append(q.jobs, f)
	if q.working < q.width && len(q.jobs)-q.next > helpFrom*q.working {
		q.hire()
	} else if !q.watched {
		q.watched, q.begun = true, 0
		time.AfterFunc(stallTime, q.watch)
	}
}

// hire adds a goroutine, which stays until the queue is empty. The caller holds mu.
func (q *Queue) hire() {
	q.working++
	q.crew.Go(q.worker)
}

func (q *Queue) work() {
	q.mu.Lock()
	for q.next < len(q.jobs) {
		f := q.jobs[q.next]
		q.jobs[q.next] = nil
		q.next++
		q.begun++
		q.mu.Unlock()
		f()
		q.mu.Lock()
	}
	q.working--
	q.mu.Unlock()
}

// watch looks again and again while jobs wait.
func (q *Queue) watch() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.begun < stallJobs {
		for range min(3*q.working, len(q.jobs)-q.next) {
			q.hire()
		}
	}
	if q.begun, q.watched = 0, q.next < len(q.jobs); q.watched {
		time.AfterFunc(stallTime, q.watch)
	}
}
