// Package sharing runs the calls of several operators in one set of sandboxes, as package fairshare plans it.
//
// A sandbox's process serves only one operator. It keeps modules, shared data and remains of inputs, so a sandbox
// that moves to another operator gets a new process.
package sharing

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/x/fairshare"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

var errEvicted = errors.New("sharing: the sandbox was given to another operator")

// A Set is a worker's sandboxes. It is safe for concurrent use.
type Set struct {
	mu        sync.Mutex // guards the fields below, and those of all members and calls
	scheduler fairshare.Scheduler
	members   []*Member
	suspended bool
	planned   time.Time
	timer     *time.Timer // nil unless a plan is scheduled
}

// A Member is one operator's part of a Set.
type Member struct {
	set      *Set
	config   sandbox.Config
	operator *fairshare.Operator
	started  []*call // oldest first
	waiting  []*call // oldest first
	idle     []*sandbox.Sandbox
	closed   bool
	offline  bool           // see SetConnected
	delayed  time.Time      // see LastDelayed
	open     sync.WaitGroup // counts the sandboxes that have not been closed
}

type call struct {
	arrived time.Time
	abort   context.CancelCauseFunc
	box     *sandbox.Sandbox // nil while the call waits
	ready   chan struct{}    // closed when box is set
}

// NewSet returns a set that runs one call per core. Processes start when they are needed.
func NewSet(cores int) *Set {
	s := new(Set)
	s.SetCores(cores)
	return s
}

// SetCores changes the number of calls that run at once, which is at least 1. Further calls are suspended.
func (s *Set) SetCores(cores int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scheduler.Cores = max(cores, 1)
	s.plan()
}

// Suspend stops or continues all calls.
func (s *Set) Suspend(suspended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.suspended == suspended {
		return
	}
	s.plan() // This accounts for the time until now.
	s.suspended = suspended
	s.plan()
}

// PIDs returns the IDs of the sandboxes' processes.
func (s *Set) PIDs() (pids []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.members {
		for _, c := range m.started {
			pids = append(pids, c.box.PIDs()...)
		}
		for _, b := range m.idle {
			pids = append(pids, b.PIDs()...)
		}
	}
	return pids
}

// Join adds an operator with a share from 1 to fairshare.MaxShare. Operators MUST NOT have the same cache directory,
// because the time of a compilation would reveal that another has used the module.
func (s *Set) Join(share int, config sandbox.Config) (*Member, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	m := &Member{set: s, config: config, operator: s.scheduler.Join(share)}
	s.members = append(s.members, m)
	return m, nil
}

// SetConnected says whether the operator is reachable, as it is at first. If not, its calls yield to all others.
func (m *Member) SetConnected(connected bool) {
	m.set.mu.Lock()
	defer m.set.mu.Unlock()
	m.offline = !connected
	m.set.plan()
}

// LastDelayed returns the last time at which the operator had calls while others had all cores.
func (m *Member) LastDelayed() time.Time {
	m.set.mu.Lock()
	defer m.set.mu.Unlock()
	return m.delayed
}

// plan makes a new plan and carries it out. The caller holds mu.
func (s *Set) plan() {
	now := time.Now()
	for _, m := range s.members {
		m.operator.Demand = m.demand(now)
	}
	if s.suspended { // Nobody has used a core since the last plan.
		s.planned = now
	}
	compete := s.scheduler.Plan(now.Sub(s.planned))
	s.planned = now
	for _, m := range s.members {
		m.shrink()
	}
	for _, m := range s.members {
		m.grow()
		if m.operator.Calls > 0 && m.operator.Cores == 0 {
			m.delayed = now
		}
	}
	if compete && !s.suspended && s.timer == nil {
		s.timer = time.AfterFunc(fairshare.Slice, s.endSlice)
	}
}

func (s *Set) endSlice() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timer = nil
	s.plan()
}

func (m *Member) demand(now time.Time) fairshare.Demand {
	d := fairshare.Demand{Calls: len(m.started) + len(m.waiting), Started: len(m.started), Disconnected: m.offline}
	switch {
	case len(m.started) > 0:
		d.Oldest = now.Sub(m.started[0].arrived)
	case len(m.waiting) > 0:
		d.Oldest = now.Sub(m.waiting[0].arrived)
	}
	return d
}

// shrink gives up the sandboxes and the cores beyond the plan.
func (m *Member) shrink() {
	keep := min(len(m.started), m.operator.Sandboxes)
	for _, c := range m.started[keep:] {
		c.abort(errEvicted)
		m.discard(c.box)
	}
	m.started = slices.Delete(m.started, keep, len(m.started))
	for len(m.started)+len(m.idle) > m.operator.Sandboxes {
		m.discard(m.idle[0])
		m.idle = slices.Delete(m.idle, 0, 1)
	}
	for _, c := range m.started[min(m.operator.Cores, keep):] {
		c.box.Suspend(true)
	}
}

// grow starts or resumes a call on each planned core.
func (m *Member) grow() {
	for len(m.started) < m.operator.Cores && len(m.waiting) > 0 {
		c := m.waiting[0]
		m.waiting = slices.Delete(m.waiting, 0, 1)
		b, err := m.takeBox()
		if err != nil {
			c.abort(err)
			continue
		}
		c.box = b
		m.started = append(m.started, c)
		close(c.ready)
	}
	for _, c := range m.started[:min(m.operator.Cores, len(m.started))] {
		c.box.Suspend(m.set.suspended)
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

// Do calls f with a sandbox when it is the operator's turn. If f fails because the sandbox was given to another
// operator, it is called again later.
func (m *Member) Do(ctx context.Context, f func(context.Context, *sandbox.Sandbox) error) error {
	arrived := time.Now()
	for {
		err := m.try(ctx, arrived, f)
		if !errors.Is(err, errEvicted) {
			return err
		}
	}
}

func (m *Member) try(ctx context.Context, arrived time.Time, f func(context.Context, *sandbox.Sandbox) error) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	c := &call{arrived: arrived, abort: abort, ready: make(chan struct{})}
	m.enqueue(c)
	defer m.remove(c)
	select {
	case <-c.ready:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	err := f(ctx, c.box)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (m *Member) enqueue(c *call) {
	m.set.mu.Lock()
	defer m.set.mu.Unlock()
	if m.closed {
		c.abort(sandbox.ErrClosed)
		return
	}
	at := len(m.waiting)
	for at > 0 && m.waiting[at-1].arrived.After(c.arrived) { // An evicted call keeps its position.
		at--
	}
	m.waiting = slices.Insert(m.waiting, at, c)
	m.set.plan()
}

func (m *Member) remove(c *call) {
	m.set.mu.Lock()
	defer m.set.mu.Unlock()
	if i := slices.Index(m.started, c); i >= 0 {
		m.started = slices.Delete(m.started, i, i+1)
		m.idle = append(m.idle, c.box)
	} else if i := slices.Index(m.waiting, c); i >= 0 {
		m.waiting = slices.Delete(m.waiting, i, i+1)
	}
	m.set.plan()
}

// Close removes the operator from the set, and ends its processes. Its calls fail with sandbox.ErrClosed.
func (m *Member) Close() {
	defer m.open.Wait()
	s := m.set
	s.mu.Lock()
	defer s.mu.Unlock()
	m.closed = true
	for _, c := range slices.Concat(m.started, m.waiting) {
		c.abort(sandbox.ErrClosed)
	}
	m.waiting = nil
	s.scheduler.Leave(m.operator)
	m.shrink()
	s.members = slices.DeleteFunc(s.members, func(x *Member) bool { return x == m })
	s.plan()
}
