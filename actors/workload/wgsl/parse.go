package wgsl

import (
	"slices"
	"strconv"
	"strings"
)

// directive is a line "//! dispatch entry x y z". Each directive adds one pass, in source order.
type directive struct {
	entry  string
	groups [3]uint32
	at     position
}

// parser parses and checks a kernel in a single pass. It reports an error by panicking with an
// *Error.
type parser struct {
	tokens      []token
	last        token            // most recently consumed token
	scopes      []map[string]any // values are *variable, *function, ids, or *expression for a constant
	buffers     []*variable
	tables      []*variable
	shared      []*variable // arrays in workgroup memory
	functions   []*function
	directives  []directive
	f           *function    // function being parsed
	loops       []*loopState // loops that enclose the current statement
	branches    int          // number of enclosing ifs
	constraints *constraints // constraints that hold at the current statement
	depth       int
}

// loopState describes a loop while it is being parsed.
type loopState struct {
	firstExit  position // position of the first break or continue
	hasBarrier bool
}

// ids holds the x, y and z components of a built-in value.
type ids [3]*variable

func newParser(text string) *parser {
	s := &scanner{text: strings.TrimPrefix(text, "\ufeff"), line: 1} // some editors add a byte order mark
	p := &parser{tokens: s.all(), scopes: []map[string]any{{}}, f: newFunction()}
	for _, t := range s.directives {
		p.directives = append(p.directives, parseDirective(t))
	}
	if len(p.directives) > MaxPasses {
		fail(p.directives[MaxPasses].at, "a kernel can have at most %d passes", MaxPasses)
	}
	return p
}

func parseDirective(t token) directive {
	n := directive{at: t.at}
	words := strings.Fields(t.text)
	ok := len(words) == 5 && words[0] == "dispatch"
	for i := 0; i < 3 && ok; i++ {
		count, err := strconv.ParseUint(words[i+2], 10, 16)
		n.groups[i] = uint32(count)
		ok = err == nil && count > 0
	}
	if !ok {
		fail(t.at, "expected '//! dispatch ENTRY X Y Z', with 1 to 65535 workgroups in each dimension")
	}
	n.entry = words[1]
	return n
}

func (p *parser) at() position { return p.tokens[0].at }

func (p *parser) next() token {
	p.last = p.tokens[0]
	if p.last.kind != end {
		p.tokens = p.tokens[1:]
	}
	return p.last
}

func (p *parser) is(text string) bool { return p.tokens[0].kind != end && p.tokens[0].text == text }

func (p *parser) accept(text string) bool {
	if p.is(text) {
		p.next()
		return true
	}
	return false
}

func (p *parser) expect(texts ...string) {
	for _, text := range texts {
		if !p.accept(text) {
			fail(p.at(), "expected %q, found %q", text, p.tokens[0].text)
		}
	}
}

func (p *parser) name() string {
	if p.tokens[0].kind != name {
		fail(p.at(), "expected a name, found %q", p.tokens[0].text)
	}
	return p.next().text
}

// define binds a name in the current scope. Unlike WGSL, it does not allow shadowing.
func (p *parser) define(at position, name string, value any) {
	if reserved(name) {
		fail(at, "%s is a reserved name", name)
	}
	if p.find(name) != nil {
		fail(at, "%s is already defined", name)
	}
	p.scopes[len(p.scopes)-1][name] = value
}

func reserved(name string) bool {
	return builtins[name] != "" || forbidden[name] != "" || slices.Contains(types, name) || strings.HasPrefix(name, "atomic")
}

func (p *parser) find(name string) any {
	for _, scope := range slices.Backward(p.scopes) {
		if found := scope[name]; found != nil {
			return found
		}
	}
	return nil
}

func (p *parser) open()  { p.scopes = append(p.scopes, map[string]any{}) }
func (p *parser) close() { p.scopes = p.scopes[:len(p.scopes)-1] }

var types = []string{"i32", "u32", "bool", "array", "vec3"}

const (
	noFloats     = "floating point is not allowed, because results differ between GPUs"
	noLoops      = "use a for loop with constant bounds, so that the loop is certain to end"
	noExtensions = "extensions are not allowed"
	noStorage    = "not allowed; to read another invocation's writes to a buffer, use a later pass"
	noBarrier    = "a barrier must be a statement of its own"
	noTextures   = "textures are not allowed; use buffers"
)

// forbidden maps WGSL words that users are likely to try to an explanation of why they are not
// allowed.
var forbidden = map[string]string{
	"f32": noFloats, "f16": noFloats, "while": noLoops, "loop": noLoops, "ptr": "pointers are not allowed", "switch": "use if and else instead",
	"enable": noExtensions, "requires": noExtensions, "diagnostic": noExtensions, "override": "use const instead, because a kernel cannot be changed after validation",
	"texture_2d": noTextures, "sampler": noTextures, "struct": "not allowed; buffers must be arrays of i32 or u32", "alias": "use the type directly",
	"workgroupBarrier": noBarrier, "storageBarrier": noStorage, "arrayLength": "use a constant instead, because array lengths are fixed",
	"vec2": "vectors are allowed only for invocation ids", "vec4": "vectors are allowed only for invocation ids", "discard": "not allowed in a compute shader",
}

func refuseWord(t token) {
	if why := forbidden[t.text]; why != "" {
		fail(t.at, "%s: %s", t.text, why)
	}
}

func (p *parser) scalar() kind {
	p.name()
	if i := slices.Index(types, p.last.text); i >= 0 && i < 3 {
		return i32 + kind(i)
	}
	refuseWord(p.last)
	fail(p.last.at, "type %s is not allowed: use i32, u32 or bool", p.last.text)
	return void
}

// variableType parses a scalar or array type into v.
func (p *parser) variableType(v *variable) {
	if !p.accept("array") {
		v.kind = p.scalar()
		return
	}
	p.expect("<")
	if v.atomic = p.accept("atomic"); v.atomic {
		p.expect("<")
	}
	if v.kind = p.scalar(); v.kind == boolean {
		fail(p.last.at, "array elements must be i32 or u32")
	}
	if v.atomic {
		p.expect(">")
	}
	if !p.accept(",") {
		fail(p.at(), "an array needs a length")
	}
	e := p.level(additive)
	length := constantOf(e)
	p.accept(",")
	p.expect(">")
	if length < 1 || length > MaxBuffer/4 {
		fail(e.at, "an array length must be from 1 to %d, found %d", MaxBuffer/4, length)
	}
	v.length = uint32(length)
}

func constantOf(e *expression) int64 {
	if !e.literal() {
		fail(e.at, "expected a constant")
	}
	return e.value
}

func (p *parser) module() {
	for p.tokens[0].kind != end {
		switch {
		case p.accept("const"):
			p.constant()
		case p.accept(";"):
		case p.is("@") && (p.tokens[1].text == "group" || p.tokens[1].text == "binding"):
			p.buffer()
		case p.is("@") || p.is("fn"):
			p.function()
		case p.is("var") && p.tokens[1].text == "<" && p.tokens[2].text == "workgroup":
			p.workgroupArray()
		default:
			if p.is("var") {
				fail(p.at(), "a module-level variable must be a buffer, @group(0) @binding(%d) var<storage>, or var<workgroup>", len(p.buffers))
			}
			refuseWord(p.tokens[0])
			fail(p.at(), "%q is not allowed here", p.tokens[0].text)
		}
	}
}

// constant parses "name = value;", where the value is a scalar or an array.
func (p *parser) constant() {
	name := p.name()
	at := p.last.at
	want := &variable{}
	if p.accept(":") {
		p.variableType(want)
	}
	p.expect("=")
	if !p.is("array") {
		e := p.expression()
		if want.kind != void {
			e = coerce(e, want.kind)
		}
		constantOf(e)
		p.expect(";")
		p.define(at, name, e)
		return
	}
	v := &variable{name: name, at: at, space: table, number: uint32(len(p.tables))}
	p.variableType(v)
	if want.kind != void && (want.kind != v.kind || want.length != v.length) || v.atomic || v.length > maxTable {
		fail(at, "%s must be an array of at most %d non-atomic constants that matches its declared type", name, maxTable)
	}
	for _, e := range p.arguments(int(v.length)) {
		v.words = append(v.words, uint32(constantOf(coerce(e, v.kind))))
	}
	p.expect(";")
	p.tables = append(p.tables, v)
	p.define(at, name, v)
}

func (p *parser) buffer() {
	v := &variable{space: storage, number: uint32(len(p.buffers))}
	group, binding := []string{"@", "group", "(", "0", ")"}, []string{"@", "binding", "(", strconv.Itoa(len(p.buffers)), ")"}
	if p.tokens[1].text == "binding" {
		group, binding = binding, group
	}
	p.expect(group...)
	p.expect(binding...)
	p.expect("var", "<", "storage")
	if p.accept(",") && p.accept("read_write") {
		v.writable = true
	} else if !p.is(">") {
		p.expect("read")
	}
	p.expect(">")
	v.name = p.name()
	v.at = p.last.at
	p.expect(":")
	p.variableType(v)
	p.expect(";")
	if v.length == 0 || v.atomic && !v.writable {
		fail(v.at, "a buffer must be an array with a length, and a buffer of atomics must be read_write")
	}
	p.buffers = append(p.buffers, v)
	p.define(v.at, v.name, v)
}

// workgroupArray parses the declaration of an array in workgroup memory.
func (p *parser) workgroupArray() {
	p.expect("var", "<", "workgroup", ">")
	v := &variable{space: workgroup, number: uint32(len(p.shared)), writable: true, name: p.name(), at: p.last.at}
	p.expect(":")
	p.variableType(v)
	p.expect(";")
	switch {
	case v.length == 0 || v.atomic:
		fail(v.at, "workgroup memory must be an array of i32 or u32 with a length")
	case v.length*4 > MaxShared:
		fail(v.at, "%s has %d bytes; the limit on workgroup memory is %d", v.name, v.length*4, MaxShared)
	}
	p.shared = append(p.shared, v)
	p.define(v.at, v.name, v)
}

// schedule returns the entry points in the order in which they are dispatched.
func (p *parser) schedule() (passes []*function) {
	for _, n := range p.directives {
		at := slices.IndexFunc(p.functions, func(f *function) bool { return f.entry && f.name == n.entry })
		if at < 0 {
			fail(n.at, "there is no entry point %s", n.entry)
		}
		passes = append(passes, p.functions[at])
	}
	if len(passes) == 0 {
		fail(p.at(), "the kernel has no pass: add a line '//! dispatch ENTRY X Y Z' with an entry point and its number of workgroups")
	}
	return passes
}
