package wgsl

import (
	"maps"
	"slices"
	"sort"
)

// barrier parses "workgroupBarrier();". It must be statically evident that either all invocations
// of a workgroup reach the barrier or none does.
func (p *parser) barrier() *statement {
	p.next()
	at := p.last.at
	switch {
	case !p.f.entry:
		fail(at, "a barrier is allowed only in an entry point, not in a function that it calls")
	case p.branches > 0:
		fail(at, "a barrier is not allowed inside an if, because every invocation must reach it")
	}
	p.refuseEarlyExit(p.f.firstReturn)
	for _, enclosing := range p.loops {
		enclosing.hasBarrier = true
	}
	p.f.hasBarrier = true
	p.expect("(", ")", ";")
	return &statement{op: "barrier"}
}

// refuseEarlyExit fails if exit is the position of a return, break or continue, which would skip a
// barrier.
func (p *parser) refuseEarlyExit(exit position) {
	if exit != (position{}) {
		fail(exit, "an invocation that exits here would skip a later barrier")
	}
}

// sharedAccess is a read or write of workgroup memory in the source.
type sharedAccess struct {
	v  *variable
	at position
	access
	write bool
}

// interval collects the accesses to workgroup memory that occur between two barriers, in source
// order. The accesses of different invocations within an interval may interleave in any order.
type interval struct {
	inner    []*variable // local invocation ids
	accesses []sharedAccess
}

// checkShared checks the size of the entry point's workgroup memory, and proves that an element
// written by one invocation is not accessed by another until both have passed a barrier.
func (f *function) checkShared() {
	bytes := uint32(0)
	for v := range f.shared {
		bytes += (v.length*4 + 15) &^ 15 // WebGPU rounds each variable up to 16 bytes
	}
	if bytes > MaxShared {
		fail(f.at, "%s uses %d bytes of workgroup memory; the limit is %d", f.name, bytes, MaxShared)
	}
	if len(f.shared) > 0 {
		i := &interval{inner: f.inner[:]}
		i.block(f.body)
		i.check()
	}
}

// block adds the accesses in body to the interval. At each barrier it checks the interval for data
// races and starts a new one. Every loop runs at least once, so a loop with a barrier separates the
// code before it from the code after it.
func (i *interval) block(body []*statement) {
	for _, s := range body {
		switch {
		case s.op == "barrier":
			i.check()
			i.accesses = nil
		case s.hasBarrier:
			i.block(s.body)
			// No barrier separates the end of one iteration from the start of the next, so check
			// their accesses together.
			if s.trips > 1 && len(i.accesses) > 0 {
				next := &interval{i.inner, slices.Clip(i.accesses)}
				next.untilBarrier(s.body)
			}
		default:
			i.statement(s)
		}
	}
}

// untilBarrier adds the accesses up to the first barrier in body to the interval, and then checks
// the interval for data races.
func (i *interval) untilBarrier(body []*statement) {
	for _, s := range body {
		switch {
		case s.op == "barrier":
			i.check()
			return
		case s.hasBarrier:
			i.untilBarrier(s.body)
			return
		}
		i.statement(s)
	}
}

func (i *interval) statement(s *statement) {
	i.value(s.value)
	if s.target != nil && s.target.op == "index" {
		i.value(s.target.args[0])
		if s.target.v.space == workgroup {
			i.accesses = append(i.accesses, sharedAccess{s.target.v, s.target.at, s.target.access(), true})
		}
	}
	for _, inner := range slices.Concat(s.body, s.elseBody) {
		i.statement(inner)
	}
}

func (i *interval) value(e *expression) {
	if e == nil {
		return
	}
	for _, a := range e.args {
		i.value(a)
	}
	switch {
	case e.op == "index" && e.v.space == workgroup:
		i.accesses = append(i.accesses, sharedAccess{e.v, e.at, e.access(), false})
	case e.f != nil:
		for v := range e.f.shared {
			i.accesses = append(i.accesses, sharedAccess{v, e.at, access{nil, e.constraints}, false})
		}
	}
}

// check proves that the interval has no data race, or fails at the first access that may cause one.
func (i *interval) check() {
	arrays := map[*variable][]sharedAccess{}
	written := map[*variable]bool{}
	for _, t := range i.accesses {
		arrays[t.v] = append(arrays[t.v], t)
		written[t.v] = written[t.v] || t.write
	}
	for _, v := range inSourceOrder(written) {
		if written[v] {
			i.checkDisjoint(arrays[v])
		}
	}
}

func (i *interval) checkDisjoint(all []sharedAccess) {
	conflicts := func(n int, reads bool) bool { // considers only the first n accesses
		var selected []access
		written := false
		for _, t := range all[:n] {
			if written = written || t.write; t.write || reads {
				selected = append(selected, t.access)
			}
		}
		return written && !disjoint(selected, i.inner)
	}
	count := len(all)
	if !conflicts(count, true) {
		return
	}
	reads := !conflicts(count, false)
	t := all[sort.Search(count, func(n int) bool { return conflicts(n, reads) })-1]
	if reads {
		fail(t.at, "one invocation might read an element of %s that another one writes: put a barrier between the accesses", t.v.name)
	}
	fail(t.at, "two invocations might write the same element of %s with no barrier between the writes", t.v.name)
}

// inSourceOrder returns the variables in the order of their declarations, so that the same source
// always gives the same output and the same errors.
func inSourceOrder(set map[*variable]bool) []*variable {
	return slices.SortedFunc(maps.Keys(set), func(a, b *variable) int { return int(a.number) - int(b.number) })
}
