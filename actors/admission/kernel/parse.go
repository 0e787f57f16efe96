package kernel

import (
	"slices"
	"strconv"
	"strings"
)

// note is a line "//! dispatch entry x y z": one pass, in order.
type directive struct {
	entry  string
	groups [3]uint32
	at     position
}

// parser reads a kernel from the first to the last token. It panics with an *Error.
type parser struct {
	tokens      []token
	last        token            // that was taken
	scopes      []map[string]any // *variable, *function, ids, or *expression: a constant
	buffers     []*variable
	tables      []*variable
	shared      []*variable // in workgroup memory
	functions   []*function
	directives  []directive
	f           *function    // that is being read
	loops       []*loopState // around the statement
	branches    int          // likewise
	constraints *constraints // likewise
	depth       int
}

// turn is what is known of a loop while it is read.
type loopState struct {
	firstExit  position // of the first break or continue
	hasBarrier bool
}

// ids are the three numbers of a built-in value.
type ids [3]*variable

func newParser(text string) *parser {
	s := &scanner{text: strings.TrimPrefix(text, "\ufeff"), line: 1} // some editors begin a file with a mark
	p := &parser{tokens: s.all(), scopes: []map[string]any{{}}, f: newFunction()}
	for _, t := range s.directives {
		p.directives = append(p.directives, parseDirective(t))
	}
	if len(p.directives) > MaxPasses {
		fail(p.directives[MaxPasses].at, "a kernel has at most %d passes", MaxPasses)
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
		fail(t.at, "a note reads '//! dispatch ENTRY X Y Z', with 1 to 65535 workgroups in each direction")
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
			fail(p.at(), "%q expected, not %q", text, p.tokens[0].text)
		}
	}
}

func (p *parser) name() string {
	if p.tokens[0].kind != name {
		fail(p.at(), "a name expected, not %q", p.tokens[0].text)
	}
	return p.next().text
}

// define gives a new name its meaning. Names are not used twice, also where WGSL would allow it.
func (p *parser) define(at position, name string, value any) {
	if reserved(name) {
		fail(at, "%s has a meaning of its own", name)
	}
	if p.find(name) != nil {
		fail(at, "%s is defined twice", name)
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
	noFloats     = "floats differ between graphics cards"
	noLoops      = "only for loops with constant bounds are sure to end"
	noExtensions = "extensions are not allowed"
	noStorage    = "what an invocation writes to a buffer, another one reads in a later pass"
	noBarrier    = "a barrier is a statement of its own"
	noTextures   = "a kernel has buffers, and no textures"
)

// forbidden are the words of WGSL that people will try, and why they are not allowed.
var forbidden = map[string]string{
	"f32": noFloats, "f16": noFloats, "while": noLoops, "loop": noLoops, "ptr": "pointers are not allowed", "switch": "write it as if and else",
	"enable": noExtensions, "requires": noExtensions, "diagnostic": noExtensions, "override": "nobody may change a kernel once it is admitted",
	"texture_2d": noTextures, "sampler": noTextures, "struct": "buffers are arrays of i32 or u32", "alias": "write the type itself",
	"workgroupBarrier": noBarrier, "storageBarrier": noStorage, "arrayLength": "lengths are constants",
	"vec2": "only ids are vectors", "vec4": "only ids are vectors", "discard": "a kernel draws nothing",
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
	fail(p.last.at, "type %s is not allowed: there are i32, u32 and bool", p.last.text)
	return void
}

// shape reads a scalar, or an array of them.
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
		fail(p.last.at, "arrays are of i32 or u32")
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
		fail(e.at, "a length is from 1 to %d, not %d", MaxBuffer/4, length)
	}
	v.length = uint32(length)
}

func constantOf(e *expression) int64 {
	if !e.literal() {
		fail(e.at, "a constant expected")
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
				fail(p.at(), "what functions share is in buffers: @group(0) @binding(%d) var<storage>, or in var<workgroup>", len(p.buffers))
			}
			refuseWord(p.tokens[0])
			fail(p.at(), "%q is not allowed here", p.tokens[0].text)
		}
	}
}

// constant reads "name = value;", of a number or of an array of them.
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
		fail(at, "%s is no array of constants with at most %d elements", name, maxTable)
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
		fail(v.at, "a buffer is an array with a length; one of atomics is read_write")
	}
	p.buffers = append(p.buffers, v)
	p.define(v.at, v.name, v)
}

// memory reads an array that the invocations of a workgroup share.
func (p *parser) workgroupArray() {
	p.expect("var", "<", "workgroup", ">")
	v := &variable{space: workgroup, number: uint32(len(p.shared)), writable: true, name: p.name(), at: p.last.at}
	p.expect(":")
	p.variableType(v)
	p.expect(";")
	switch {
	case v.length == 0 || v.atomic:
		fail(v.at, "workgroup memory is an array of i32 or u32, with a length")
	case v.length*4 > MaxShared:
		fail(v.at, "%s has %d bytes, and a workgroup has %d", v.name, v.length*4, MaxShared)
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
		fail(p.at(), "no pass: a line '//! dispatch ENTRY X Y Z' names an entry point and its workgroups")
	}
	return passes
}
