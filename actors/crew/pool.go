// Package crew provides a goroutine pool, and a queue of short jobs that runs on it. Goroutines are
// reused because a new one has to grow its stack before it can encode its first message.
//
// [Pool.Go] never blocks and never queues. A job starts at once, either on the goroutine that
// became idle last, whose stack is warm, or on a new one. The pool does not limit the number of
// running jobs; its callers must.
package crew

import "sync"

// A Pool is a set of reusable goroutines. Its methods are safe for concurrent use.
type Pool struct {
	maxIdle int // the limit on len(idle)

	mu         sync.Mutex
	idle       []chan func() // a stack with one channel of capacity 1 for each idle goroutine
	goroutines int           // idle or running
	closed     bool
	empty      sync.Cond // uses mu; broadcast when goroutines reaches 0
}

// New returns a pool that keeps at most idle goroutines waiting for work. Call Close to end them.
func New(idle int) *Pool {
	p := &Pool{maxIdle: idle}
	p.empty.L = &p.mu
	return p
}

// Go runs f on a goroutine of the pool. It may be called during and after Close, because timers and
// replies start jobs too. Close does not wait for a job that starts after all others have finished.
func (p *Pool) Go(f func()) {
	p.mu.Lock()
	if n := len(p.idle); n > 0 {
		next := p.idle[n-1]
		p.idle = p.idle[:n-1]
		p.mu.Unlock()
		next <- f
		return
	}
	p.goroutines++
	p.mu.Unlock()
	go p.work(f)
}

func (p *Pool) work(f func()) {
	defer p.exit()
	jobs := make(chan func(), 1)
	for f != nil {
		f()
		if !p.park(jobs) {
			return
		}
		f = <-jobs
	}
}

func (p *Pool) exit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.goroutines--; p.goroutines == 0 {
		p.empty.Broadcast()
	}
}

// park adds a goroutine to the idle ones. It returns false if the goroutine should exit instead.
func (p *Pool) park(jobs chan func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.idle) >= p.maxIdle {
		return false
	}
	p.idle = append(p.idle, jobs)
	return true
}

// Close waits until all jobs have finished and all goroutines have exited.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, jobs := range p.idle {
		jobs <- nil
	}
	p.idle = nil
	for p.goroutines > 0 {
		p.empty.Wait()
	}
}
