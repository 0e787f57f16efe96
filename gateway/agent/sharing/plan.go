package sharing

import (
	"cmp"
	"slices"
	"time"
)

// Plan assigns the cores and sandboxes, and sets the limits. It reports whether the plan expires after Tick.
func (s *Scheduler) Plan() (expires bool) {
	s.free = s.Cores
	for _, o := range s.operators {
		o.beginPlan()
	}
	for _, o := range s.operators {
		// When the cores are reduced, started calls keep their sandboxes until they end.
		o.Sandboxes = max(o.Sandboxes+min(s.freeSandboxes(), 0), o.started, 1)
	}
	s.runAll(func(_ *Operator, c *Call) bool { return c.Preferred && c.Started })
	s.runAll(func(_ *Operator, c *Call) bool { return c.Preferred })
	s.runAll(func(_ *Operator, c *Call) bool { return c.Started && c.Kind == TaskCall && c.ran < MaxTurn })
	s.keepReservations()
	s.divideFreeCores()
	s.runAll(func(o *Operator, _ *Call) bool { return o.absent() })
	s.setLimits()
	for _, o := range s.operators {
		s.limitByMemory(o)
		o.Delayed = o.cores < min(len(o.calls), s.Cores)
		urgent := slices.ContainsFunc(o.calls, func(c *Call) bool { return c.Preferred })
		expires = expires || urgent || len(s.operators) > 1 && o.active()
	}
	return expires
}

func (o *Operator) beginPlan() {
	o.cores = 0
	o.overlong = 0
	o.promised = o.reserved
	o.reserved = 0
	o.run = cmp.Or(o.meanRun, Soon)
	for _, c := range o.calls {
		c.Runs = false
		c.Preferred = c.Kind == UrgentCall && o.budget > 0 && !o.absent()
		if c.Kind == TaskCall {
			o.run = max(o.run, c.age)
		}
		if c.ran >= MaxTurn || c.Kind == UrgentCall && c.ran >= urgentBurst {
			o.overlong++
		}
	}
}

// runAll gives the free cores to the selected calls.
func (s *Scheduler) runAll(selected func(*Operator, *Call) bool) {
	for _, o := range s.operators {
		for _, c := range o.calls {
			if s.free > 0 && !c.Runs && selected(o, c) {
				s.run(o, c)
			}
		}
	}
}

// run gives a core to a call. It reports false if there is no sandbox or no memory for it.
func (s *Scheduler) run(o *Operator, c *Call) bool {
	if !c.Started {
		if o.started >= s.Cores || !s.hasMemoryFor(o, c) || o.started == o.Sandboxes && !s.addSandbox(o) {
			return false
		}
		c.Started = true
		o.started++
		s.usedMiB += c.MiB
	}
	c.Runs = true
	o.cores++
	s.free--
	return true
}

// keepReservations renews or fulfils the last plan's reservations, because tasks for them may be on their way.
func (s *Scheduler) keepReservations() {
	for _, o := range s.operators {
		for o.promised > 0 && s.free > 0 && o.wantsMore() && s.useCore(o) {
			o.promised--
		}
	}
}

// divideFreeCores offers each free core to the operators in the order of their ranks.
func (s *Scheduler) divideFreeCores() {
	candidates := slices.DeleteFunc(slices.Clone(s.operators), func(o *Operator) bool { return !o.wantsMore() })
	for s.free > 0 && len(candidates) > 0 {
		next := slices.MinFunc(candidates, func(a, b *Operator) int { return cmp.Compare(s.rank(a), s.rank(b)) })
		if !s.useCore(next) {
			candidates = slices.DeleteFunc(candidates, func(o *Operator) bool { return o == next })
		}
	}
}

// useCore runs an operator's next call or reserves a core for one, and reports whether it could.
func (s *Scheduler) useCore(o *Operator) bool {
	for _, c := range o.calls {
		if !c.Runs && s.run(o, c) {
			return true
		}
	}
	trickles := o.short() && !o.Queued && o.reserved > 0
	if len(o.calls) > o.cores || o.expected == 0 || trickles || !s.hasSandboxFor(o) {
		return false
	}
	o.reserved++
	s.free--
	return true
}

// usedAfter returns the operator's virtual time after n more tasks. Short ones count as a second, so that each
// operator keeps a steady number of cores, and sandboxes seldom move.
func (o *Operator) usedAfter(n int) float64 {
	return o.used + float64(n)*max(o.run, time.Second).Seconds()/float64(o.share)
}

// rank is lowest for the operator that gets the next core. One whose turn has ended may first empty its queue of short
// tasks, including those that are on their way. It would otherwise have to hand them back.
func (s *Scheduler) rank(o *Operator) float64 {
	n := o.cores + o.reserved
	hasQueue := o.Queued || len(o.calls) > o.cores || o.limited < shortTask
	if o.short() && hasQueue && (o.Limit != Unlimited || s.hasLongRival(o)) {
		n--
	}
	return o.usedAfter(n)
}

func (s *Scheduler) freeSandboxes() int {
	free := s.Cores + len(s.operators) - 1
	replaced := 0
	for _, o := range s.operators {
		free -= o.Sandboxes
		replaced += min(o.overlong, max(o.started-1, 0)) // An operator's first sandbox is never available to others.
	}
	return free + min(replaced, s.Spare)
}

// hasSandboxFor reports whether a sandbox remains for another call of the operator once all reserved cores are in use.
func (s *Scheduler) hasSandboxFor(o *Operator) bool {
	unused := s.freeSandboxes()
	for _, p := range s.operators {
		unused += p.Sandboxes - max(p.started+p.reserved, 1)
	}
	return unused > 0 || o.started+o.reserved == 0
}

// addSandbox gives an operator a new sandbox or an idle one, and reports whether there is any.
func (s *Scheduler) addSandbox(to *Operator) bool {
	if s.freeSandboxes() <= 0 {
		i := slices.IndexFunc(s.operators, func(o *Operator) bool { return o.Sandboxes > max(o.started, 1) })
		if i < 0 {
			return false
		}
		from := s.operators[i]
		if from.short() && !from.wantsMore() && !from.absent() && from.content < moveAfter {
			return false
		}
		from.Sandboxes--
	}
	to.Sandboxes++
	return true
}

// coresWithRunFrom counts the cores of the operators whose tasks take at least the given time.
func (s *Scheduler) coresWithRunFrom(least time.Duration) (n int) {
	for _, o := range s.operators {
		if o.run >= least && !o.absent() {
			n += o.cores + o.reserved
		}
	}
	return n
}

func (s *Scheduler) setLimits() {
	freeSoon := s.Cores - s.coresWithRunFrom(Soon)
	blocked := s.coresWithRunFrom(longTask) == s.Cores &&
		!slices.ContainsFunc(s.operators, func(o *Operator) bool { return o.reserved > 0 })
	var limited []*Operator
	for _, o := range s.operators {
		contested := s.hasRival(o, func(*Operator) bool { return true })
		if contested && blocked {
			o.expected = max(o.expected, answerTimeout)
		}
		switch {
		case !contested || o.short() && freeSoon > 0 && !s.hasRival(o, o.mustYieldTo):
			o.Limit = Unlimited
		case o.wantsMore():
			o.Limit = o.cores + o.reserved
			limited = append(limited, o)
		default: // Only an open offer shows when the operator has work again.
			o.Limit = min(o.cores+1, s.Cores)
		}
	}
	// The successor of a task that ends soon is requested now, to hide the round trip.
	for n := s.coresWithRunFrom(shortTask) - s.coresWithRunFrom(Soon); n > 0 && len(limited) > 0; n-- {
		next := slices.MinFunc(limited, func(a, b *Operator) int {
			return cmp.Compare(a.usedAfter(a.Limit), b.usedAfter(b.Limit))
		})
		next.Limit++
	}
}

// mustYieldTo reports whether a rival is due so much time that new tasks of o would not start soon.
func (o *Operator) mustYieldTo(rival *Operator) bool {
	due := (o.used - rival.usedAfter(rival.cores)) * float64(rival.share)
	return rival.wantsMore() && (due > Soon.Seconds()/2 || due > 0 && !rival.short())
}
