package referee

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// smallMemory is the memory in bytes up to which a module runs without the memory budget.
	smallMemory = 512 << 20
	// maxKeptBytes limits the shared data that stays in a sandbox after a run.
	maxKeptBytes = 64 << 20
)

var errNoMemory = errors.New("the referee's memory is in use by other runs")

// memoryBudget limits the memory of the local runs of large modules. Only the caller of the long sandbox waits for it, and
// no run waits for a sandbox or for CPU time while it holds memory, so there is no deadlock. No other run can take memory
// during that wait.
type memoryBudget struct {
	total int64 // in bytes
	free  *semaphore.Weighted

	mu     sync.Mutex
	urgent int                              // the waiting runs that interrupt those on idle cores; guarded by mu
	idle   map[*context.CancelFunc]struct{} // interrupts the runs on idle cores; guarded by mu
}

func newMemoryBudget(bytes uint64) *memoryBudget {
	total := int64(max(bytes, smallMemory))
	return &memoryBudget{total: total, free: semaphore.NewWeighted(total), idle: map[*context.CancelFunc]struct{}{}}
}

// tryAcquire takes memory if it is free. A run on an idle core passes the function that interrupts it, and others pass nil.
func (b *memoryBudget) tryAcquire(need int64, interrupt context.CancelFunc) (release func(), ok bool) {
	if need == 0 {
		return func() {}, true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.urgent > 0 || !b.free.TryAcquire(need) {
		return nil, false
	}
	if interrupt != nil {
		b.idle[&interrupt] = struct{}{}
	}
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		delete(b.idle, &interrupt)
		b.free.Release(need)
	}, true
}

// acquire waits for memory until ctx ends. An urgent caller interrupts the runs on idle cores, which can take hours.
func (b *memoryBudget) acquire(ctx context.Context, need int64, urgent bool) (release func(), ok bool) {
	if release, ok := b.tryAcquire(need, nil); ok {
		return release, true
	}
	if urgent {
		b.addUrgent(1)
		defer b.addUrgent(-1)
	}
	if b.free.Acquire(ctx, need) != nil {
		return nil, false
	}
	return func() { b.free.Release(need) }, true
}

func (b *memoryBudget) addUrgent(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.urgent += n
	if n > 0 {
		for interrupt := range b.idle {
			(*interrupt)()
		}
	}
}

// memoryNeed returns the part of the budget in bytes that a job's run takes, which is 0 for a small module. The shared data
// also exists outside the module's memory. No run needs more than the whole budget, so one that is alone always starts.
func (r *Referee) memoryNeed(ctx context.Context, spec *eventv1.JobSpec) int64 {
	memory := cmp.Or(r.kindOf(ctx, spec).memory, spec.GetMinMemoryBytes()) // The module may be unreadable at the moment.
	if memory <= smallMemory {
		return 0
	}
	for _, part := range spec.GetShared() {
		memory += part.GetSize()
	}
	return int64(min(memory, uint64(r.memory.total)))
}

// memoryForSample acquires the memory for a sample in the short or the long sandbox.
func (r *Referee) memoryForSample(ctx, wanted context.Context, q sample.Request) (release func(), ok bool) {
	need := r.memoryNeed(ctx, q.Spec)
	if !q.Long {
		return r.memory.tryAcquire(need, nil)
	}
	// A sample that has been interrupted does not give way again, so a dispute may be waiting behind it.
	urgent := q.Interrupted
	briefly, cancel := context.WithTimeout(wanted, sample.MaxQueueTime)
	defer cancel()
	if release, ok := r.memory.acquire(briefly, need, urgent); ok || wanted.Err() != nil {
		return release, ok
	}
	if q.Stalls != nil {
		q.Stalls()
	}
	return r.memory.acquire(wanted, need, urgent)
}

// trimSandboxes frees the large shared data of earlier runs, before a large module runs in box.
func (r *Referee) trimSandboxes(box *sandbox.Sandbox, needed *sandbox.Shared) {
	for _, other := range r.boxes {
		if other != box && other != nil {
			other.Trim(maxKeptBytes, nil)
		}
	}
	box.Trim(maxKeptBytes, needed)
}
