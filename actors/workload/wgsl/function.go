package wgsl

import "slices"

func (p *parser) function() {
	f := newFunction()
	p.f, f.begin = f, p.at()
	if f.entry = p.accept("@"); f.entry {
		p.workgroup()
	}
	p.expect("fn")
	f.name = p.name()
	f.at = p.last.at
	p.open()
	p.expect("(")
	if f.entry {
		p.entryParameters()
	} else {
		p.parameters()
	}
	p.expect(")")
	if p.accept("->") {
		f.result = p.scalar()
	}
	f.body = p.block()
	f.end = p.last.at
	p.close()
	if f.result != void && (len(f.body) == 0 || f.body[len(f.body)-1].op != "return") {
		fail(f.at, "%s must end with a return statement", f.name)
	}
	p.checkSize()
	if f.entry {
		f.checkBufferAccesses()
		f.checkShared()
	}
	f.number = uint32(len(p.functions))
	p.functions = append(p.functions, f)
	// The name is defined only after the body is parsed, so that a function can call only earlier
	// ones and cannot recurse.
	p.define(f.at, f.name, f)
}

// workgroup parses the attributes "@compute" and "@workgroup_size(x, y, z)" in either order. The
// first "@" has already been consumed.
func (p *parser) workgroup() {
	first := p.accept("compute")
	if first {
		p.expect("@")
	}
	p.expect("workgroup_size", "(")
	at := p.at()
	p.f.size = [3]uint32{1, 1, 1}
	for i := range p.f.size {
		n := constantOf(p.expression())
		if n < 1 || n > 256 {
			fail(at, "a workgroup must have 1 to 256 invocations")
		}
		p.f.size[i] = uint32(n)
		if !p.accept(",") || p.is(")") {
			break
		}
	}
	p.expect(")")
	if !first {
		p.expect("@", "compute")
	}
	if x, y, z := p.f.size[0], p.f.size[1], p.f.size[2]; z > 64 || x*y*z > 256 {
		fail(at, "a workgroup must have 1 to 256 invocations and a z size of at most 64, but this one has %d invocations", x*y*z)
	}
}

// entryParameters parses the parameters of an entry point, which must all be built-in invocation
// ids.
func (p *parser) entryParameters() {
	f := p.f
	for _, n := range p.directives {
		if n.entry != f.name {
			continue
		}
		if f.groups[0] > 0 && f.groups != n.groups {
			fail(n.at, "%s is dispatched with two different sizes: use two entry points", f.name)
		}
		f.groups = n.groups
	}
	if f.groups[0] == 0 {
		fail(f.at, "add a line '//! dispatch %s X Y Z' to set how many workgroups this entry point has", f.name)
	}
	all, index := f.builtinIDs()
	for !p.is(")") {
		p.expect("@", "builtin", "(")
		builtinName := p.name()
		at := p.last.at
		p.expect(")")
		name := p.name()
		named := p.last.at
		p.expect(":")
		switch values, ok := all[builtinName]; {
		case ok:
			if !p.accept("vec3u") {
				p.expect("vec3", "<", "u32", ">")
			}
			p.define(named, name, values)
		case builtinName == "local_invocation_index":
			p.expect("u32")
			p.define(named, name, index)
		default:
			fail(at, "unsupported built-in value %s: use global_invocation_id, local_invocation_id, workgroup_id or local_invocation_index", builtinName)
		}
		if !p.accept(",") {
			break
		}
	}
}

// builtinIDs creates the built-in values that identify an invocation. Each is an affine form of the
// workgroup id and the local invocation id.
func (f *function) builtinIDs() (all map[string]ids, index *variable) {
	var group, inner, global ids
	index = &variable{name: "local_invocation_index", kind: u32, space: identity, immutable: true, form: &affine{}}
	stride := int64(1)
	for i, axis := range []string{".x", ".y", ".z"} {
		base := func(name string, count uint32) *variable {
			v := &variable{name: name + axis, kind: u32, space: identity, immutable: true, hi: int64(count) - 1}
			v.form = affineVariable(v)
			return v
		}
		group[i], inner[i] = base("group", f.groups[i]), base("inner", f.size[i])
		global[i] = &variable{name: "id" + axis, kind: u32, space: identity, immutable: true}
		global[i].form = inner[i].form.plus(group[i].form, int64(f.size[i]))
		index.form = index.form.plus(inner[i].form, stride)
		stride *= int64(f.size[i])
	}
	index.name = "index"
	f.group, f.inner = group, inner
	for i, v := range append(slices.Concat(group[:], inner[:], global[:]), index) {
		v.number = uint32(i) // index of the WebAssembly local that holds the value
	}
	return map[string]ids{"global_invocation_id": global, "local_invocation_id": inner, "workgroup_id": group}, index
}

func (p *parser) parameters() {
	for !p.is(")") {
		v := &variable{name: p.name(), at: p.last.at, immutable: true}
		p.expect(":")
		v.kind = p.scalar()
		v.number = uint32(len(p.f.parameters))
		p.f.parameters = append(p.f.parameters, v)
		p.define(v.at, v.name, v)
		if !p.accept(",") {
			break
		}
	}
}

// checkSize limits the size of the current function, so that GPU drivers and WebAssembly engines
// can compile it.
func (p *parser) checkSize() {
	f := p.f
	for _, v := range f.locals {
		f.arrays += min(v.length*4, maxArrays+1) // capped so that the sum cannot overflow and pass the check
	}
	switch {
	case f.arrays > maxArrays:
		fail(f.at, "%s and the functions that it calls declare more than %d bytes of arrays", f.name, maxArrays)
	case len(f.locals)+len(f.parameters) > maxLocals:
		fail(f.at, "%s has %d variables; the limit is %d", f.name, len(f.locals)+len(f.parameters), maxLocals)
	case f.expanded > MaxExpanded:
		fail(f.at, "%s has more than %d expressions after its calls are inlined", f.name, MaxExpanded)
	case f.calls > maxCalls:
		fail(f.at, "%s has calls nested more than %d deep", f.name, maxCalls)
	}
}

// checkBufferAccesses proves that no invocation of a pass reads or writes a buffer element that
// another one writes.
func (f *function) checkBufferAccesses() {
	if f.result != void {
		fail(f.at, "an entry point must not return a value")
	}
	identities := append(f.group[:], f.inner[:]...)
	for _, v := range sortedBuffers(f.writes) {
		if v.atomic {
			if f.reads[v] != nil {
				fail(f.at, "%s both updates and reads the atomic buffer %s: read it in a later pass", f.name, v.name)
			}
			continue
		}
		if !disjoint(f.writes[v], identities) {
			fail(f.at, "in %s, two invocations might write the same element of %s", f.name, v.name)
		}
		if !disjoint(slices.Concat(f.writes[v], f.reads[v]), identities) {
			fail(f.at, "in %s, one invocation might read an element of %s that another one writes: use two passes or two buffers", f.name, v.name)
		}
	}
}

// sortedBuffers returns the buffers in binding order, so that the same source always gives the same
// error.
func sortedBuffers(accessed map[*variable][]access) (buffers []*variable) {
	for v := range accessed {
		buffers = append(buffers, v)
	}
	slices.SortFunc(buffers, func(a, b *variable) int { return int(a.number) - int(b.number) })
	return buffers
}
