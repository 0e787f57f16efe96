package sharing

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// A Set is a worker's sandboxes. It is safe for concurrent use.
type Set struct {
	mu          sync.Mutex // guards the fields below, and those of all members and calls
	scheduler   Scheduler
	members     []*Member
	weight      serviceWeight
	planned     time.Time
	timer       *time.Timer // nil unless a plan is scheduled
	suspendedAt time.Time
	longPause   *time.Timer // plans when a suspension has lasted ShortPause; nil unless suspended
}

// A Member is one operator's part of a Set.
type Member struct {
	set      *Set
	config   sandbox.Config
	operator *Operator
	calls    []*call
	idle     []*sandbox.Sandbox
	closed   bool
	delayed  time.Time      // see LastDelayed
	open     sync.WaitGroup // counts the sandboxes that have not been closed

	queued       atomic.Bool   // see SetQueued
	receiving    atomic.Bool   // see SetReceiving
	limit        atomic.Int64  // see Limit
	limitChanged chan struct{} // has capacity 1
}

type call struct {
	Call
	abort context.CancelCauseFunc
	box   *sandbox.Sandbox      // nil while the call waits
	ready chan *sandbox.Sandbox // has capacity 1; receives box
}

// NewSet returns a set that runs one call per core. Processes start when they are needed.
func NewSet(cores int) *Set {
	s := &Set{weight: findServiceWeight("/")}
	s.SetCores(cores)
	return s
}

// SetCores changes the number of calls that run at once, which is at least 1. Further calls are suspended.
func (s *Set) SetCores(cores int) { s.change(func() { s.scheduler.Cores = max(cores, 1) }) }

// SetSpare sets Scheduler.Spare.
func (s *Set) SetSpare(sandboxes int) { s.change(func() { s.scheduler.Spare = sandboxes }) }

// SetBudget sets Scheduler.Budget.
func (s *Set) SetBudget(b Budget) { s.change(func() { s.scheduler.Budget = b }) }

// Suspend stops or continues all calls. During a long suspension, idle sandboxes are closed to free their memory.
func (s *Set) Suspend(suspended bool) {
	s.change(func() {
		switch {
		case s.scheduler.Suspended == suspended:
		case suspended:
			s.suspendedAt = time.Now()
			s.longPause = time.AfterFunc(ShortPause, func() { s.change(func() {}) })
		default:
			s.longPause.Stop()
			s.longPause = nil
		}
		s.scheduler.Suspended = suspended
	})
}

// PIDs returns the IDs of the sandboxes' processes.
func (s *Set) PIDs() (pids []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.members {
		for _, c := range m.calls {
			if c.box != nil {
				pids = append(pids, c.box.PIDs()...)
			}
		}
		for _, b := range m.idle {
			pids = append(pids, b.PIDs()...)
		}
	}
	return pids
}

// Join adds an operator with a share from 1 to MaxShare. Operators MUST NOT have the same cache directory,
// because the time of a compilation would reveal that another has used the module.
func (s *Set) Join(share int, config sandbox.Config) (*Member, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	m := &Member{set: s, config: config, limitChanged: make(chan struct{}, 1)}
	s.change(func() {
		m.operator = s.scheduler.Join(share)
		s.members = append(s.members, m)
	})
	return m, nil
}

// SetConnected says whether the operator is reachable, as it is at first. If not, its calls start after all others.
func (m *Member) SetConnected(connected bool) {
	m.set.change(func() { m.operator.Disconnected = !connected })
}

// SetQueued says whether further tasks are about to be passed to Do, so that the operator keeps its turn between two.
func (m *Member) SetQueued(queued bool) { m.queued.Store(queued) }

// SetReceiving says whether a task's input is arriving, so that the operator keeps its turn on a slow link.
func (m *Member) SetReceiving(receiving bool) { m.receiving.Store(receiving) }

// Limit returns the number of tasks that the operator should be asked for, including those that it has.
func (m *Member) Limit() int { return int(m.limit.Load()) }

// LimitChanged returns a channel that receives a value after Limit has changed.
func (m *Member) LimitChanged() <-chan struct{} { return m.limitChanged }

// LastDelayed returns the last time at which other operators, or a lack of memory, kept a call of this one waiting.
func (m *Member) LastDelayed() time.Time {
	m.set.mu.Lock()
	defer m.set.mu.Unlock()
	return m.delayed
}

// Starved reports whether sandbox.Sandbox.Starved is true for one of the operator's calls.
func (m *Member) Starved() bool {
	m.set.mu.Lock()
	defer m.set.mu.Unlock()
	return slices.ContainsFunc(m.calls, func(c *call) bool { return c.box != nil && c.box.Starved() })
}

// ShouldYield reports whether the task in a sandbox should be saved and end its call, so that another call can start.
// See Scheduler.ShouldYield.
func (m *Member) ShouldYield(box *sandbox.Sandbox, canWait bool) (yield bool) {
	m.set.change(func() {
		if i := slices.IndexFunc(m.calls, func(c *call) bool { return c.box == box }); i >= 0 {
			yield = m.set.scheduler.ShouldYield(m.operator, &m.calls[i].Call, canWait)
		}
	})
	return yield
}

// change calls edit with mu held. It then makes a new plan and carries it out.
func (s *Set) change(edit func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.scheduler.Advance(now.Sub(s.planned))
	s.planned = now
	for _, m := range s.members {
		m.operator.Queued = m.queued.Load()
		m.operator.Receiving = m.receiving.Load()
	}
	edit()
	expires := s.scheduler.Plan()
	for _, m := range s.members {
		m.shrink()
	}
	for _, m := range s.members {
		m.grow()
		m.publish()
	}
	s.trimSharedData()
	s.weight.setUrgent(slices.ContainsFunc(s.members, (*Member).runsUrgentCall))
	if expires && s.timer == nil {
		s.timer = time.AfterFunc(Tick, func() { s.change(func() { s.timer = nil }) })
	}
}

// shrink gives up the sandboxes and the cores beyond the plan.
func (m *Member) shrink() {
	keep := m.operator.Sandboxes
	for _, c := range m.calls {
		switch {
		case c.box == nil:
		case !c.Runs:
			c.box.Suspend(true)
			keep--
		default:
			keep--
		}
	}
	if s := m.set; s.scheduler.Suspended && s.planned.Sub(s.suspendedAt) >= ShortPause {
		keep = 0
	}
	m.trimIdle(keep)
}

func (m *Member) trimIdle(keep int) {
	for len(m.idle) > keep {
		m.discard(m.idle[0])
		m.idle = slices.Delete(m.idle, 0, 1)
	}
}

// grow starts or resumes the calls that have a core.
func (m *Member) grow() {
	for _, c := range m.calls {
		if !c.Runs {
			continue
		}
		if c.box == nil {
			b, err := m.takeBox()
			if err != nil {
				c.abort(err)
				continue
			}
			c.box = b
			c.ready <- b
		}
		c.box.SetUrgent(c.Preferred)
		c.box.Suspend(m.set.scheduler.Suspended)
	}
}

// publish passes the plan on to the operator's agent.
func (m *Member) publish() {
	if m.operator.Delayed {
		m.delayed = m.set.planned
	}
	if limit := int64(m.operator.Limit); m.limit.Swap(limit) != limit {
		select {
		case m.limitChanged <- struct{}{}:
		default:
		}
	}
}

// takeBox prefers the sandbox that was used last, which most likely has the next call's module.
func (m *Member) takeBox() (*sandbox.Sandbox, error) {
	if n := len(m.idle); n > 0 {
		b := m.idle[n-1]
		m.idle = slices.Delete(m.idle, n-1, n)
		return b, nil
	}
	b, err := sandbox.New(m.config)
	if err == nil {
		m.open.Add(1)
	}
	return b, err
}

// discard closes a sandbox in the background, because the caller holds the set's lock.
func (m *Member) discard(b *sandbox.Sandbox) {
	go func() {
		defer m.open.Done()
		_ = b.Close() // It cannot fail.
	}()
}

// Do calls f with a sandbox when it is the operator's turn.
func (m *Member) Do(ctx context.Context, kind CallKind, f func(context.Context, *sandbox.Sandbox) error) error {
	return m.do(ctx, Call{Kind: kind}, f)
}

// DoTask is like Do for a task, which also waits for the memory of its module, in bytes.
func (m *Member) DoTask(ctx context.Context, memory uint64, f func(context.Context, *sandbox.Sandbox) error) error {
	return m.do(ctx, Call{Kind: TaskCall, MiB: TaskMiB(memory)}, f)
}

// DoBenchmark is like Do for an urgent call, which also waits for the memory of its module if that is large. The
// orchestrator times the wait too, so a benchmark fails soon if long tasks occupy the memory.
func (m *Member) DoBenchmark(ctx context.Context, memory uint64, f func(context.Context, *sandbox.Sandbox) error) error {
	m.set.mu.Lock()
	budget := m.set.scheduler.Budget
	m.set.mu.Unlock()
	call := Call{Kind: UrgentCall, MiB: budget.benchmarkMiB(memory)}
	if call.MiB == 0 {
		return m.do(ctx, call, f)
	}
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	waiting := time.AfterFunc(maxBenchmarkWait, func() { giveUp(errMemoryInUse) })
	defer waiting.Stop()
	return m.do(ctx, call, func(ctx context.Context, s *sandbox.Sandbox) error {
		waiting.Stop()
		return f(ctx, s)
	})
}

const maxBenchmarkWait = 10 * time.Second

var errMemoryInUse = errors.New("running tasks occupy the memory that the benchmark needs")

func (m *Member) do(ctx context.Context, request Call, f func(context.Context, *sandbox.Sandbox) error) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	c := &call{Call: request, abort: abort, ready: make(chan *sandbox.Sandbox, 1)}
	m.set.change(func() { m.add(c) })
	defer m.set.change(func() { m.remove(c) })
	select {
	case box := <-c.ready:
		if err := f(ctx, box); err == nil || ctx.Err() == nil {
			return err
		}
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}

func (m *Member) add(c *call) {
	if m.closed {
		c.abort(sandbox.ErrClosed)
		return
	}
	m.calls = append(m.calls, c)
	m.set.scheduler.Add(m.operator, &c.Call)
}

// remove ends a call, unless it was dropped, and keeps its sandbox for the next.
func (m *Member) remove(c *call) {
	i := slices.Index(m.calls, c)
	if i < 0 {
		return
	}
	m.calls = slices.Delete(m.calls, i, i+1)
	m.set.scheduler.Remove(m.operator, &c.Call)
	if c.box != nil {
		m.idle = append(m.idle, c.box)
	}
}

// drop aborts a call and closes its sandbox.
func (m *Member) drop(c *call) {
	c.abort(sandbox.ErrClosed)
	if c.box != nil {
		m.discard(c.box)
		c.box = nil
	}
	m.remove(c)
}

// Close removes the operator from the set, and ends its processes. Its calls fail with sandbox.ErrClosed.
func (m *Member) Close() {
	s := m.set
	s.change(func() {
		m.closed = true
		for len(m.calls) > 0 {
			m.drop(m.calls[0])
		}
		m.trimIdle(0)
		s.scheduler.Leave(m.operator)
		s.members = slices.DeleteFunc(s.members, func(x *Member) bool { return x == m })
	})
	m.open.Wait()
}
