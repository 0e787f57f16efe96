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
func TaskMiB(memory uint64) uint64 { return 2*((memory+mebibyte-1)/mebibyte) + EngineMiB }

// LargestTask returns the memory in MiB of the largest module that fits into a budget.
func LargestTask(budgetMiB uint64) uint64 { return (max(budgetMiB, EngineMiB) - EngineMiB) / 2 }

// A Budget limits the memory of the tasks that have started. The zero value sets no limit.
type Budget struct {
	TotalMiB uint64
	SmallMiB uint64 // the most that a small task needs
}

func (b Budget) isLarge(c *Call) bool { return b.TotalMiB > 0 && c.MiB > b.SmallMiB }

// hasMemoryFor reports whether a call may start. An operator can always run one small task, so that another's large
// one cannot shut it out.
func (s *Scheduler) hasMemoryFor(o *Operator, c *Call) bool {
	if s.Budget.TotalMiB == 0 || c.MiB == 0 || s.usedMiB == 0 || s.usedMiB+c.MiB <= s.Budget.TotalMiB {
		return true
	}
	runsLarge := func(p *Operator) bool {
		return slices.ContainsFunc(p.calls, func(c *Call) bool { return c.Started && s.Budget.isLarge(c) })
	}
	return !s.Budget.isLarge(c) && (o.started == 0 || !slices.ContainsFunc(s.operators, runsLarge))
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
