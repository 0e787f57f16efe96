package resume

import (
	"cmp"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

const (
	// maxArity limits the parameters and the results of a resumable function, which pass through the wrapper's frame.
	maxArity = 100
	// entrySite is the number of the site at the start of a function.
	entrySite = 1
)

// A function adds the paths that save and restore frames to a graph.
type function struct {
	*graph
	index    uint32
	restores bool    // It can be resumed, and not only stopped.
	numbered uint32  // the sites so far
	saves    []*node // each after the node that it leads to; the first one completes the frame
	check    asm     // validates a frame
}

// rewriteFunction returns a body that can stop, or fails if there can be none. Its frames do not depend on restores.
func (r *rewriter) rewriteFunction(index uint32, restores bool) []byte {
	c := r.Code(int(index))
	require(max(len(c.Params), len(c.Results)) <= maxArity)
	for _, t := range []byte(c.Results) {
		require(wasmbin.IsNumeric(t))
	}
	f := &function{graph: newGraph(r, c), index: index, restores: restores}
	require(r.Stacks == nil || len(f.sites)*len(f.locals) <= maxSitesTimesLocals)
	size := f.findValues(index)
	require(size <= maxFrameBytes && len(f.locals) <= r.limits.Locals)
	if restores {
		f.reserveStack(index)
	}

	end := asm{}.I32(uint32(len(r.resumable))).Get(f.scratch).I32(size).Call(r.endFrame)
	f.saves = []*node{{code: appendZeros(end, c.Results)}}
	f.check = asm{}.I32(uint32(len(f.sites))).I32(size).I32(r.frame(index).Cost)
	if restores && r.Stacks != nil {
		f.check = f.check.I32(r.price(index))
	}
	f.check = f.check.Call(r.checkFrame)
	f.connect(f.root, f.root.cost)

	var nodes []*node
	for _, n := range f.nodes {
		nodes = append(append(nodes, n), n.slowPath...)
	}
	slices.Reverse(f.saves)
	body := encode(append(nodes, f.saves...), r.limits.Nesting).Body(declare(f.locals[len(c.Params):])...)
	require(len(body) <= r.limits.BodyBytes)
	return body
}

func declare(types []byte) (list []wasmbin.Locals) {
	for n, t := range types {
		if n == 0 || t != types[n-1] {
			list = append(list, wasmbin.Locals{Type: t})
		}
		list[len(list)-1].Count++
	}
	return list
}

// reserveStack checks that the slots fit on the engine's stack. The limit on the depth is that of the ordinary module,
// because the program can observe it.
func (f *function) reserveStack(index uint32) {
	excess := f.peakBytes - f.frame(index).Bytes
	for _, t := range f.locals {
		excess += int(wasmbin.SizeOf(t))
	}
	if excess > 0 {
		require(!f.recursive[index] && excess <= f.spareStack)
		f.spareStack -= excess
	}
}

// connect numbers the sites within a region, and completes its header. charged is the fuel that the headers take on
// the way from the function's start to the region's slow path.
func (f *function) connect(r *region, charged int64) {
	resume := f.resumeSites(r, charged)
	if !f.restores {
		resume = nil
	}
	if !f.restores && !f.stopsAtChecks() && !f.isYield(f.index) {
		r.header.code = r.header.code.I64(0).Op(op.I64LessS).Op(trapIf...)
		return
	}
	if f.isYield(f.index) {
		r.header.code = r.header.code.Op(op.Drop).I64(-1) // This is below every stop.
	}
	condition := f.stopCondition()
	if len(resume) == 0 && condition == nil {
		r.header.code = r.header.code.GetGlobal(f.stop).Op(op.I64LessS)
		r.header.exit = op.BrIf
		r.header.targets = []*node{r.start.save}
		return
	}
	r.header.code = r.header.code.GetGlobal(f.stop).Op(op.I64AtLeastS)
	r.header.exit = op.BrIf
	r.header.targets = []*node{r.start.next}

	stop := r.start.save
	if condition != nil {
		stop = jump(condition, op.BrIf, stop)
	}
	var path []*node
	if len(resume) > 0 {
		path = append(path, jump(asm{}.GetGlobal(f.site).Tee(f.scratch).Op(op.I32IsZero), op.BrIf, stop))
		if r == f.root {
			path = append(path, &node{code: f.check})
		}
		path = append(path, resume...)
	}
	if condition != nil {
		path = append(path, stop)
	}
	r.header.slowPath = path
}

// stopCondition returns the code that decides whether a failed check stops the function, or nil if it always does.
func (f *function) stopCondition() (b asm) {
	if f.hasBarrier {
		b = b.GetGlobal(f.barrier)
		if f.isSelective() {
			b = b.GetGlobal(f.Depth).Op(op.I32Add)
		}
		b = b.Op(op.I32IsZero).GetGlobal(f.fuel).I64(0).Op(op.I64LessS, op.I32Or)
	}
	if f.ignoresTimer(f.index) {
		b = b.GetGlobal(f.fuel).GetGlobal(f.pauseStop).Op(op.I64LessS)
		if f.hasBarrier {
			b = b.Op(op.I32And)
		}
		b = b.SetGlobal(f.ignoredTimer).GetGlobal(f.ignoredTimer)
	}
	return b
}

// A choice is a path for resuming the sites after those of the previous choice, up to last.
type choice struct {
	path []*node
	last uint32
}

// choose returns a path that takes one of the choices, by the site in f.scratch.
func (f *function) choose(choices []choice) (path []*node) {
	for n, c := range choices {
		if n == len(choices)-1 {
			return append(path, c.path...)
		}
		f.spend(len(c.path))
		next := &node{}
		path = append(path, jump(asm{}.Get(f.scratch).I32(c.last).Op(op.I32GreaterU), op.BrIf, next))
		path = append(append(path, c.path...), next)
	}
	return nil
}

// resumeSites returns the path from a region's header to the sites within it. The start of a loop is restored outside
// that loop, so that an engine still sees which locals an innermost loop leaves unchanged.
func (f *function) resumeSites(r *region, charged int64) []*node {
	var own []choice
	if r == f.root {
		own = append(own, f.transfer([]*site{r.start}, 0, frameHeaderBytes, f.saves[0]))
	}
	sites := r.calls
	for _, loop := range r.loops {
		sites = append(sites, loop.start)
	}
	if len(sites) > 0 {
		sortByValues(sites)
		own = append(own, f.transfer(sites, 0, frameHeaderBytes, f.saves[0]))
	}
	if len(own) == 0 {
		return nil
	}
	arrive := f.refund(nil, charged).GetGlobal(f.realStop).SetGlobal(f.stop).I32(0).SetGlobal(f.site)
	choices := []choice{{path: append([]*node{{code: arrive}}, f.choose(own)...), last: f.numbered}}
	for _, loop := range r.loops {
		before := f.numbered
		f.connect(loop, charged+loop.cost)
		if f.numbered == before {
			continue
		}
		// Without these assignments, engines would keep the inner loop's locals alive throughout the outer region.
		var b asm
		for _, v := range loop.start.values {
			if r == f.root && int(v.local) < len(f.code.Params) || r != f.root && !r.start.next.live.has(v.local) {
				b = b.Zero(f.locals[v.local]).Set(v.local)
			}
		}
		choices = append(choices, choice{path: []*node{jump(b, op.Br, loop.before)}, last: f.numbered})
	}
	return f.choose(choices)
}

func (f *function) refund(b asm, fuel int64) asm {
	return b.GetGlobal(f.fuel).I64(-fuel).Op(op.I64Sub).SetGlobal(f.fuel)
}

// sortByValues puts the most common values of each site first, and then sorts the sites, so that neighbours have long
// common prefixes.
func sortByValues(sites []*site) {
	uses := map[value]int{}
	for _, s := range sites {
		for _, v := range s.values {
			uses[v]++
		}
	}
	compare := func(a, b value) int {
		return cmp.Or(uses[b]-uses[a], cmp.Compare(a.local, b.local), cmp.Compare(a.lanes, b.lanes))
	}
	for _, s := range sites {
		slices.SortFunc(s.values, compare)
	}
	slices.SortStableFunc(sites, func(a, b *site) int { return slices.CompareFunc(a.values, b.values, compare) })
}

// transfer numbers sorted sites, and adds the code that saves and restores their values from the index done on, at an
// offset in the frame. The sites form a trie, in which a common prefix has its code only once. The node rest saves the
// earlier values.
//
// The code makes no calls, which would enlarge the engine's frame and force values out of their registers.
func (f *function) transfer(sites []*site, done int, offset uint32, rest *node) choice {
	agree := func(a, b *site) bool {
		return done < min(len(a.values), len(b.values)) && a.values[done] == b.values[done]
	}
	first := done
	for ; agree(sites[0], sites[len(sites)-1]); done++ {
		offset += wasmbin.SizeOf(f.locals[sites[0].values[done].local])
	}
	save, restore := jump(nil, op.Br, rest), &node{}
	f.saves = append(f.saves, save)
	at := offset
	for _, v := range slices.Backward(sites[0].values[first:done]) { // wazero then checks only the first address.
		t := f.locals[v.local]
		at -= wasmbin.SizeOf(t)
		save.code = appendCanonical(save.code.GetGlobal(f.cursor), asm{}.Get(v.local), t, v.lanes).Store(t, at)
		restore.code = restore.code.GetGlobal(f.Workspace).Load(t, at).Set(v.local)
	}
	f.spend(len(save.code) + len(restore.code))
	if len(sites) == 1 {
		f.attach(sites[0], save, restore)
		return choice{path: []*node{restore}, last: f.numbered}
	}
	var choices []choice
	for len(sites) > 0 {
		n := 1
		for n < len(sites) && agree(sites[0], sites[n]) {
			n++
		}
		choices = append(choices, f.transfer(sites[:n], done, offset, save))
		sites = sites[n:]
	}
	return choice{path: append([]*node{restore}, f.choose(choices)...), last: f.numbered}
}

// attach numbers a site, and connects it to the first node that saves it and the last one that restores it.
func (f *function) attach(s *site, save, restore *node) {
	f.numbered++
	save.code = save.code.I32(f.numbered).Set(f.scratch)
	s.save = save
	restore.exit = op.Br
	restore.targets = []*node{s.next}
	if s.loop != nil {
		restore.code = f.refund(restore.code, s.loop.cost) // The header charges it again.
		restore.targets[0] = s.loop.before
	}
	if s.call != nil && f.stops[s.callee] {
		s.call.code = s.call.code.GetGlobal(f.site)
		s.call.exit = op.BrIf
		s.call.targets = []*node{save}
	}
	for n, local := range s.results {
		if s.next.live.has(local) {
			restore.code = restore.code.GetGlobal(f.Workspace).Load(f.locals[local], resultOffset(n)).Set(local)
		}
	}
}
