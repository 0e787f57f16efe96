package sharing

import "slices"

// The number of cores is such that each can run a small task. This file keeps the sum of all tasks within the
// budget when some are larger.

const (
	mebibyte = 1 << 20
	// EngineMiB is the budget for a sandbox's engine and compiled code.
	EngineMiB = 128
)

// TaskMiB returns the budget of a task whose module has the given memory in bytes. The shared data before the run and
// the output after it exist twice.
func TaskMiB(memory uint64) uint64 { return 2*mebibytes(memory) + EngineMiB }

// mebibytes converts a number of bytes, and rounds up.
func mebibytes(bytes uint64) uint64 { return (bytes + mebibyte - 1) / mebibyte }

// LargestTask returns the memory in MiB of the largest module that fits into a budget.
func LargestTask(budgetMiB uint64) uint64 { return (max(budgetMiB, EngineMiB) - EngineMiB) / 2 }

// A Budget limits the memory of the tasks that have started. The zero value sets no limit.
type Budget struct {
	TotalMiB uint64
	SmallMiB uint64 // the most that a small task needs
}

func (b Budget) isLarge(c *Call) bool { return b.TotalMiB > 0 && c.MiB > b.SmallMiB }

// benchmarkMiB returns the budget of a benchmark whose module has the given memory in bytes. A benchmark has no shared
// data and little output. One that fits into the budget of a small task never waits for memory.
func (b Budget) benchmarkMiB(memory uint64) uint64 {
	if need := mebibytes(memory) + EngineMiB; need > b.SmallMiB {
		return need
	}
	return 0
}

// setHeld sets the memory that an operator's finished tasks still occupy.
func (s *Scheduler) setHeld(o *Operator, heldMiB uint64) {
	s.usedMiB = s.usedMiB - o.heldMiB + heldMiB
	o.heldMiB = heldMiB
}

// hasLargeUse reports whether a large call has started, or a large output is held.
func (s *Scheduler) hasLargeUse() bool {
	return s.Budget.TotalMiB > 0 && slices.ContainsFunc(s.operators, func(o *Operator) bool {
		return o.heldMiB > 0 || slices.ContainsFunc(o.calls, func(c *Call) bool { return c.Started && s.Budget.isLarge(c) })
	})
}

// hasMemoryFor reports whether a call may start. An operator can always run one small task, so that another's large
// one cannot shut it out.
func (s *Scheduler) hasMemoryFor(o *Operator, c *Call) bool {
	if s.Budget.TotalMiB == 0 || c.MiB == 0 || s.usedMiB == 0 || s.usedMiB+c.MiB <= s.Budget.TotalMiB {
		return true
	}
	return !s.Budget.isLarge(c) && (o.started == 0 || !s.hasLargeUse())
}

// limitByMemory keeps an operator with large tasks from sending more than can start. The latest one counts even
// after its end, because its successors are probably alike.
func (s *Scheduler) limitByMemory(o *Operator) {
	if s.Budget.TotalMiB == 0 {
		return
	}
	need := o.latestMiB
	for _, c := range o.calls {
		need = max(need, c.MiB)
	}
	if need <= s.Budget.SmallMiB {
		return
	}
	free := s.Budget.TotalMiB - min(s.usedMiB, s.Budget.TotalMiB)
	if fit := o.started + int(free/need); fit < s.Cores {
		o.Limit = min(o.Limit, max(fit, 1))
	}
}

// HoldOutput counts an output of so many bytes against the budget, until release is called once or the member is closed.
// It counts twice, because the garbage of its upload can grow to the size of the live heap.
func (m *Member) HoldOutput(bytes uint64) (release func()) {
	s := m.set
	size := 2 * mebibytes(bytes)
	s.change(func() {
		if !m.closed {
			s.scheduler.setHeld(m.operator, m.operator.heldMiB+size)
		}
	})
	return func() {
		s.change(func() {
			if !m.closed {
				s.scheduler.setHeld(m.operator, m.operator.heldMiB-size)
			}
		})
	}
}

// trimSharedData closes the idle sandboxes whose shared data does not fit beside large tasks.
func (s *Set) trimSharedData() {
	if !s.scheduler.hasLargeUse() {
		return
	}
	budget := s.scheduler.Budget
	free := budget.TotalMiB - min(s.scheduler.usedMiB, budget.TotalMiB)
	for _, m := range s.members {
		for i, idle := range slices.Backward(m.idle) {
			kept := idle.SharedBytes()
			// An operator can always run one small task, and would otherwise load its data again for each.
			isGuaranteed := m.operator.started == 0 && i == len(m.idle)-1 && TaskMiB(kept) <= budget.SmallMiB
			if mebibytes(kept) <= free || isGuaranteed {
				free -= min(mebibytes(kept), free)
				continue
			}
			m.discard(idle)
			m.idle = slices.Delete(m.idle, i, i+1)
		}
	}
}
