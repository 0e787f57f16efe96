// Package crew runs short jobs on goroutines that are used again, because a new goroutine pays for growing its stack
// before it encodes its first message.
//
// It promises that Crew.Go never blocks and never queues: a job starts at once, on the goroutine that became idle last, whose
// stack is warm, or on a new one. It does not limit how many run: whoever hands out jobs does.
package crew

import "sync"

// Crew is a set of goroutines. Its methods are safe for concurrent use.
type Pool struct {
	maxIdle int // idle goroutines
	all     sync.WaitGroup

	mu     sync.Mutex
	idle   []chan func() // each of capacity 1, of a goroutine that waits on it; the last became idle last
	closed bool
}

// New returns a crew of which at most idle goroutines wait for work. Close ends it.
func New(idle int) *Pool { return &Pool{maxIdle: idle} }

// Go runs f soon, on some goroutine. After Close it MUST NOT be called from outside a job.
func (p *Pool) Go(f func()) {
	p.mu.Lock()
	if n := len(p.idle); n > 0 {
		next := p.idle[n-1]
		p.idle = p.idle[:n-1]
		p.mu.Unlock()
		next <- f
		return
	}
	p.mu.Unlock()
	p.all.Add(1)
	go p.work(f)
}

func (p *Pool) work(f func()) {
	defer p.all.Done()
	jobs := make(chan func(), 1)
	for f != nil {
		f()
		if !p.park(jobs) {
			return
		}
		f = <-jobs
	}
}

// rest puts a goroutine among the idle ones, if there is room.
func (p *Pool) park(jobs chan func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.idle) >= p.maxIdle {
		return false
	}
	p.idle = append(p.idle, jobs)
	return true
}

// Close waits until every job has ended and the idle goroutines are gone.
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	for _, jobs := range p.idle {
		jobs <- nil
	}
	p.idle = nil
	p.mu.Unlock()
	p.all.Wait()
}
