package wgsl

import (
	"math"
	"slices"
	"strings"
)

// addDepth increases the nesting depth and enforces its limit, which protects the stacks of this
// parser and of later compilers.
func (p *parser) addDepth(levels int) {
	if p.depth += levels; p.depth > maxDepth {
		fail(p.at(), "blocks or parentheses are nested too deeply")
	}
}

const blockLevels = 2 // GPU shader compilers count both a block and the statement that contains it

// checkDepth limits the combined depth of the enclosing blocks and each expression, as GPU shader
// compilers do.
func (p *parser) checkDepth(list ...*expression) {
	for _, e := range list {
		if e != nil && p.depth+e.depth > maxDepth {
			fail(e.at, "blocks and operators are nested too deeply: move a subexpression into a let")
		}
	}
}

func (p *parser) block() (body []*statement) {
	p.expect("{")
	p.addDepth(blockLevels)
	p.open()
	outer := p.constraints
	for !p.accept("}") {
		if p.accept(";") {
			continue
		}
		if endsInJump(body) {
			fail(p.at(), "unreachable code")
		}
		s := p.statement()
		p.checkDepth(s.target, s.value)
		body = append(body, s)
		if s.op == "if" && endsInJump(s.body) {
			p.constraints = p.constraints.assume(s.value, false)
		}
		if s.op == "if" && endsInJump(s.elseBody) {
			p.constraints = p.constraints.assume(s.value, true)
		}
	}
	p.constraints = outer
	p.close()
	p.depth -= blockLevels
	return body
}

// endsInJump reports whether a block ends with break, continue or return.
func endsInJump(body []*statement) bool {
	return len(body) > 0 && slices.Contains([]string{"break", "continue", "return"}, body[len(body)-1].op)
}

func (p *parser) statement() *statement {
	t := p.tokens[0]
	switch t.text {
	case "let", "var":
		return p.declaration()
	case "if":
		return p.condition()
	case "for":
		return p.loop()
	case "break", "continue":
		p.next()
		if len(p.loops) == 0 {
			fail(t.at, "%s is outside a loop", t.text)
		}
		if enclosing := p.loops[len(p.loops)-1]; enclosing.firstExit == (position{}) {
			enclosing.firstExit = t.at
		}
		p.expect(";")
		return &statement{op: t.text}
	case "return":
		p.next()
		s := &statement{op: "return"}
		if p.f.firstReturn == (position{}) {
			p.f.firstReturn = t.at
		}
		if p.f.result != void {
			s.value = coerce(p.expression(), p.f.result)
		}
		p.expect(";")
		return s
	}
	if t.text == "workgroupBarrier" {
		return p.barrier()
	}
	refuseWord(t)
	if strings.HasPrefix(t.text, "atomic") {
		return p.atomic()
	}
	s := p.assignment()
	p.expect(";")
	return s
}

// declare numbers a local variable and adds it to the current scope.
func (p *parser) declare(v *variable) {
	v.number = uint32(len(p.f.parameters) + len(p.f.locals))
	p.f.locals = append(p.f.locals, v)
	p.define(v.at, v.name, v)
}

func (p *parser) declaration() *statement {
	v := &variable{immutable: p.next().text == "let"}
	v.name = p.name()
	v.at = p.last.at
	if p.accept(":") {
		p.variableType(v)
	}
	s := &statement{op: "declare", v: v}
	switch {
	case v.atomic:
		fail(v.at, "atomics are allowed only in buffers")
	case p.accept("="):
		if v.length > 0 {
			fail(v.at, "a local array cannot have an initialiser; it starts as zeros")
		}
		s.value = p.expression()
		if v.kind == void {
			v.kind = s.value.kind
			if v.kind == abstract {
				v.kind = i32
			}
		}
		s.value = coerce(s.value, v.kind)
		if v.immutable {
			v.form = formOf(s.value)
		}
	case v.immutable || v.kind == void:
		fail(v.at, "%s needs an initial value", v.name)
	}
	p.expect(";")
	p.declare(v)
	return s
}

func (p *parser) condition() *statement {
	p.expect("if")
	s := &statement{op: "if", value: coerce(p.expression(), boolean)}
	p.checkDepth(s.value)
	p.branches++
	outer := p.constraints
	defer func() { p.branches, p.constraints = p.branches-1, outer }()
	p.constraints = outer.assume(s.value, true)
	s.body = p.block()
	if p.constraints = outer.assume(s.value, false); p.accept("else") {
		if p.is("if") {
			p.addDepth(blockLevels)
			s.elseBody = []*statement{p.condition()}
			p.depth -= blockLevels
		} else {
			s.elseBody = p.block()
		}
	}
	return s
}

// loop parses "for (var i = FROM; i < TO; i += STEP) { }", where FROM, TO and STEP are constants.
func (p *parser) loop() *statement {
	begin := p.at()
	p.expect("for", "(", "var")
	v := &variable{name: p.name(), at: p.last.at, immutable: true}
	if p.accept(":") {
		v.kind = p.scalar()
	}
	p.expect("=")
	first := p.expression()
	if v.kind == void {
		if v.kind = first.kind; v.kind == abstract {
			v.kind = i32
		}
	}
	if v.kind == boolean {
		fail(v.at, "loop variable %s must be an i32 or u32", v.name)
	}
	v.lo = constantOf(coerce(first, v.kind))
	s := &statement{op: "for", v: v}
	p.expect(";", v.name)
	inclusive := p.accept("<=")
	if !inclusive && !p.accept("<") {
		fail(p.at(), "a loop must count upwards, with < or <=")
	}
	s.last = constantOf(coerce(p.level(additive), v.kind))
	if !inclusive {
		s.last--
	}
	p.expect(";", v.name)
	s.step = 1
	if !p.accept("++") {
		if !p.accept("+=") {
			fail(p.at(), "a loop must count upwards, with ++ or +=")
		}
		s.step = constantOf(coerce(p.expression(), v.kind))
	}
	p.expect(")")
	switch {
	case s.step < 1 || s.last+s.step > math.MaxInt32:
		fail(begin, "a loop must count upwards and stay below 2^31")
	case s.last < v.lo:
		fail(begin, "this loop never runs")
	}
	s.trips = uint64((s.last-v.lo)/s.step + 1)
	v.hi = v.lo + int64(s.trips-1)*s.step
	v.step, v.form = s.step, affineVariable(v)
	p.open()
	p.declare(v)
	state := &loopState{}
	p.loops = append(p.loops, state)
	s.body = p.block()
	p.loops = p.loops[:len(p.loops)-1]
	p.close()
	if s.hasBarrier = state.hasBarrier; s.hasBarrier {
		p.refuseEarlyExit(state.firstExit)
		p.refuseEarlyExit(p.f.firstReturn)
	}
	return s
}

// atomic parses "atomicAdd(&buffer[index], value);" and similar statements. The operation's return
// value cannot be used, because it depends on the order of invocations.
func (p *parser) atomic() *statement {
	s := &statement{op: p.name()}
	at := p.last.at
	if !slices.Contains([]string{"atomicAdd", "atomicSub", "atomicMin", "atomicMax", "atomicAnd", "atomicOr", "atomicXor"}, s.op) {
		fail(at, "%s is not allowed here: its result would depend on the order of invocations", s.op)
	}
	p.expect("(", "&")
	v := p.atomicBuffer()
	if !p.f.entry {
		fail(at, "only entry points can write to buffers")
	}
	if old := p.f.atomics[v]; old != "" && old != s.op {
		fail(at, "%s and %s cannot both update %s in one pass: the result would depend on their order", old, s.op, v.name)
	}
	p.f.atomics[v] = s.op
	p.f.writes[v] = append(p.f.writes[v], access{})
	s.target = p.index(v)
	p.expect(",")
	s.value = coerce(p.expression(), v.kind)
	p.accept(",")
	p.expect(")", ";")
	return s
}

// atomicBuffer parses the name of a buffer of atomics.
func (p *parser) atomicBuffer() *variable {
	p.name()
	v, ok := p.find(p.last.text).(*variable)
	if !ok || !v.atomic {
		fail(p.last.at, "%s is not a buffer of atomics", p.last.text)
	}
	return v
}

func (p *parser) assignment() *statement {
	p.name()
	t := p.last
	v, ok := p.find(t.text).(*variable)
	if !ok || v.immutable || v.space == table || v.atomic {
		fail(t.at, "%s cannot be assigned", t.text)
	}
	s := &statement{op: "set", target: &expression{op: "variable", at: t.at, v: v, kind: v.kind}}
	if v.length > 0 {
		s.target = p.index(v)
	}
	operator := p.next()
	reads := true
	switch text := operator.text; {
	case text == "=":
		s.value, reads = p.expression(), false
	case text == "++" || text == "--":
		s.value = combine(operator, text[:1], s.target, &expression{op: "literal", at: operator.at, kind: abstract, value: 1})
	case operator.kind == punctuation && len(text) > 1 && strings.HasSuffix(text, "="):
		e := p.expression()
		e.outerOperator = ""
		s.value = combine(operator, strings.TrimSuffix(text, "="), s.target, e)
	default:
		fail(operator.at, "%q is not an assignment operator", text)
	}
	s.value = coerce(s.value, v.kind)
	if v.space == storage || v.space == workgroup {
		p.store(s.target, reads)
	}
	return s
}

// store checks a store to a buffer or to workgroup memory. It records a buffer store for
// checkBufferAccesses; checkShared finds stores to workgroup memory by walking the statements
// again.
func (p *parser) store(target *expression, reads bool) {
	v := target.v
	if !v.writable || !p.f.entry {
		fail(target.at, "only entry points can write, and only read_write buffers and workgroup memory are writable")
	}
	if target.form == nil {
		fail(target.at, "the index of a write to %s must be linear in the invocation ids and loop variables", v.name)
	}
	if target.clamped = target.clamped && !p.constraints.inBounds(target.form, v.length); target.clamped {
		lo, hi := p.constraints.span(target.form)
		fail(target.at, "%s has %d elements, but this index ranges from %d to %d", v.name, v.length, lo, hi)
	}
	if v.space == workgroup {
		return
	}
	p.f.writes[v] = append(p.f.writes[v], target.access())
	if reads {
		p.f.reads[v] = append(p.f.reads[v], target.access())
	}
}
