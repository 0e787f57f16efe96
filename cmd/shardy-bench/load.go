package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// payloadSize is the size of every job's input in bytes.
const payloadSize = 1024

// maxBehind is the number of outstanding jobs above which runOpenLoop skips submissions.
const maxBehind = 50_000

// submitTimeout is how long submitOne waits for a job's verdict before it counts an error.
const submitTimeout = 30 * time.Second

// fillPayload fills p with the job's number, followed by pseudo-random bytes seeded with that
// number.
func fillPayload(id uint64, p []byte) {
	r := rand.NewPCG(id, 0x9e3779b97f4a7c15)
	binary.LittleEndian.PutUint64(p, id)
	for i := 8; i+8 <= len(p); i += 8 {
		binary.LittleEndian.PutUint64(p[i:], r.Uint64())
	}
}

// job is one job of the generated load.
type job struct {
	id        uint64
	scheduled int64 // Unix time in ns at which the job was due; latency is measured from it
	verified  atomic.Int64
	done      chan struct{} // closed when the verdict arrives; nil in the open loop
}

// submitter submits jobs. The error from submit reports whether the job was accepted. The outcome
// is reported later, through load.verified or load.fail.
type submitter interface {
	submit(ctx context.Context, j *job, payload []byte) error
}

// load generates jobs and records when each was due and when it was verified.
type load struct {
	firstPayload uint64 // the number of the payload of job 0

	base uint64 // number of the first job; it differs between runs, and so do the payloads
	to   submitter

	mu   sync.Mutex // guards jobs
	jobs []*job

	next, submitted, done, dups, failures atomic.Int64
	lastErr                               atomic.Value // holds a string
}

func newLoad(to submitter) *load {
	return &load{base: uint64(time.Now().UnixNano()) &^ (1<<24 - 1), to: to}
}

var errNoVerdict = errors.New("timed out waiting for a verdict")

func (l *load) fail(err error) {
	l.failures.Add(1)
	l.lastErr.Store(err.Error())
}

// verified records a verdict. A second one for the same job is counted as a duplicate.
func (l *load) verified(j *job, at int64) {
	if !j.verified.CompareAndSwap(0, at) {
		l.dups.Add(1)
		return
	}
	l.done.Add(1)
	if j.done != nil {
		close(j.done)
	}
}

// outstanding returns the number of submitted jobs that have neither been verified nor failed.
func (l *load) outstanding() int64 { return l.submitted.Load() - l.done.Load() - l.failures.Load() }

func (l *load) submitOne(ctx context.Context, scheduled time.Time, wait bool) {
	j := &job{id: l.base + uint64(l.next.Add(1)-1), scheduled: scheduled.UnixNano()}
	if wait {
		j.done = make(chan struct{})
	}
	l.mu.Lock()
	l.jobs = append(l.jobs, j)
	l.mu.Unlock()
	payload := make([]byte, payloadSize)
	fillPayload(l.firstPayload+j.id, payload)
	l.submitted.Add(1)
	if err := l.to.submit(ctx, j, payload); err != nil {
		l.fail(err)
		return
	}
	if !wait {
		return
	}
	late := time.NewTimer(submitTimeout)
	defer late.Stop()
	select {
	case <-j.done:
	case <-ctx.Done():
		l.fail(context.Cause(ctx))
	case <-late.C:
		l.fail(errNoVerdict)
	}
}

// submitMany submits n jobs with the given concurrency. If wait is set, each goroutine waits for a
// verdict before it submits its next job. It stops at the first failure.
func (l *load) submitMany(ctx context.Context, n, concurrency int, wait bool) error {
	var all sync.WaitGroup
	for first := range concurrency {
		all.Go(func() {
			for i := first; i < n && l.failures.Load() == 0; i += concurrency {
				l.submitOne(ctx, time.Now(), wait)
			}
		})
	}
	all.Wait()
	if failed := l.failures.Load(); failed > 0 {
		return fmt.Errorf("%d of %d jobs failed: %v", failed, n, l.lastErr.Load())
	}
	return nil
}

// runClosedLoop keeps window jobs in flight until stop is closed, and then waits for the remaining
// ones.
func (l *load) runClosedLoop(ctx context.Context, window int, stop <-chan struct{}) {
	var wg sync.WaitGroup
	for range window {
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					l.submitOne(ctx, time.Now(), true)
				}
			}
		})
	}
	wg.Wait()
}

// runOpenLoop submits rate jobs per second until stop is closed, regardless of how many are
// outstanding (up to maxBehind). The intervals are exponentially distributed, which gives a Poisson
// process, or constant if uniform is set.
func (l *load) runOpenLoop(ctx context.Context, rate float64, uniform bool, stop <-chan struct{}) {
	var sent sync.WaitGroup
	defer sent.Wait()
	due := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		gap := 1 / rate
		if !uniform {
			gap = rand.ExpFloat64() / rate
		}
		due = due.Add(time.Duration(gap * float64(time.Second)))
		timer.Reset(time.Until(due))
		select {
		case <-stop:
			return
		case <-timer.C:
		}
		if l.outstanding() > maxBehind {
			continue
		}
		scheduled := due
		sent.Go(func() { l.submitOne(ctx, scheduled, false) })
	}
}

// drain waits up to limit until no job is outstanding.
func (l *load) drain(limit time.Duration) {
	end := time.Now().Add(limit)
	for l.outstanding() > 0 && time.Now().Before(end) {
		time.Sleep(20 * time.Millisecond)
	}
}

// latencies returns the number of jobs verified in the interval [from, to), given in Unix
// nanoseconds, and latencies in milliseconds. The latencies are those of the jobs verified in the
// interval or, if byDue is set as for the open loop, of the jobs due in it.
func (l *load) latencies(from, to int64, byDue bool) (jobs int, ms []float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, j := range l.jobs {
		at := j.verified.Load()
		if at == 0 {
			continue
		}
		in := at >= from && at < to
		if in {
			jobs++
		}
		if byDue {
			in = j.scheduled >= from && j.scheduled < to
		}
		if in {
			ms = append(ms, float64(at-j.scheduled)/1e6)
		}
	}
	return jobs, ms
}
