package kernel

import (
	"maps"
	"slices"
	"sort"
)

// barrier reads "workgroupBarrier();". Either all invocations of a workgroup come to it or none, and this is to be seen.
func (p *parser) barrier() *statement {
	p.next()
	at := p.last.at
	switch {
	case !p.f.entry:
		fail(at, "a barrier in a function: it belongs into an entry point")
	case p.branches > 0:
		fail(at, "a barrier under an if: not every invocation would come to it")
	}
	p.refuseEarlyExit(p.f.firstReturn)
	for _, around := range p.loops {
		around.hasBarrier = true
	}
	p.f.hasBarrier = true
	p.expect("(", ")", ";")
	return &statement{op: "barrier"}
}

// together refuses what leaves a loop or an entry point before a barrier.
func (p *parser) refuseEarlyExit(exit position) {
	if exit != (position{}) {
		fail(exit, "an invocation that leaves here would not come to the barrier that follows")
	}
}

// touch is one place in the text that reads or changes workgroup memory.
type sharedAccess struct {
	v  *variable
	at position
	access
	write bool
}

// interval is what an entry point does between two barriers, in the order of the text. Invocations do it in any order.
type interval struct {
	inner    []*variable // ids within a workgroup
	accesses []sharedAccess
}

// checkShared proves that what an invocation changes in workgroup memory, no other one touches before both have come to a barrier.
func (f *function) checkShared() {
	bytes := uint32(0)
	for v := range f.shared {
		bytes += (v.length*4 + 15) &^ 15 // as WebGPU counts
	}
	if bytes > MaxShared {
		fail(f.at, "%s has %d bytes of workgroup memory, and may have %d", f.name, bytes, MaxShared)
	}
	if len(f.shared) > 0 {
		i := &interval{inner: f.inner[:]}
		i.block(f.body)
		i.check()
	}
}

// block follows a text from barrier to barrier. Every loop runs, so that one with a barrier parts what is before from what is behind.
func (i *interval) block(body []*statement) {
	for _, s := range body {
		switch {
		case s.op == "barrier":
			i.check()
			i.accesses = nil
		case s.hasBarrier:
			i.block(s.body)
			if s.trips > 1 && len(i.accesses) > 0 { // the end of a turn meets the beginning of the next one
				next := &interval{i.inner, slices.Clip(i.accesses)}
				next.untilBarrier(s.body)
			}
		default:
			i.statement(s)
		}
	}
}

// begin follows a text to its first barrier.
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

// end proves that an interval is sound, or names the first place that is not.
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
	conflicts := func(n int, reads bool) bool { // in the first n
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
		fail(t.at, "one invocation might read what another one writes to %s, with no barrier between", t.v.name)
	}
	fail(t.at, "two invocations might write the same element of %s, with no barrier between", t.v.name)
}

// inOrder returns variables as they stand in the text, so that the same text always gives the same bytes and refusals.
func inSourceOrder(set map[*variable]bool) []*variable {
	return slices.SortedFunc(maps.Keys(set), func(a, b *variable) int { return int(a.number) - int(b.number) })
}
