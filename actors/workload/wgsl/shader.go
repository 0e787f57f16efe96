package wgsl

import (
	"fmt"
	"strings"
)

// remainder is the WGSL helper that replaces % for i32. Vulkan leaves the remainder of negative
// numbers undefined, and drivers have got it wrong.
const remainder = `fn remainder(x: i32, y: i32) -> i32 {
  if (y == 0i) {
    return 0i;
  }
  return x - x / y * y;
}
`

// label returns the function's name in the canonical shader. Generated names cannot collide with
// WGSL keywords, and two kernels that differ only in their names have the same canonical shader.
func (f *function) label() string { return fmt.Sprintf("f%d", f.number) }

func (v *variable) label() string {
	switch v.space {
	case identity:
		return v.name
	case storage:
		return fmt.Sprintf("b%d", v.number)
	case table:
		return fmt.Sprintf("c%d", v.number)
	case workgroup:
		return fmt.Sprintf("w%d", v.number)
	}
	return fmt.Sprintf("v%d", v.number)
}

func (v *variable) typeName() string {
	element := v.kind.String()
	if v.atomic {
		element = "atomic<" + element + ">"
	}
	if v.length == 0 {
		return element
	}
	return fmt.Sprintf("array<%s, %d>", element, v.length)
}

// shader returns the canonical WGSL. It spells out behaviour that the standard defines but that
// drivers implement inconsistently.
func (k *Kernel) shader() string {
	b := &writer{}
	for _, v := range k.tables {
		words := make([]string, len(v.words))
		for i, word := range v.words {
			words[i] = constant(v.kind, word)
		}
		b.line("const %s = %s(%s);", v.label(), v.typeName(), strings.Join(words, ", "))
	}
	b.line("@group(1) @binding(0) var<uniform> start: vec4<u32>;")
	for _, v := range k.buffers {
		access := "read"
		if v.writable {
			access = "read_write"
		}
		b.line("@group(0) @binding(%d) var<storage, %s> %s: %s;", v.number, access, v.label(), v.typeName())
	}
	for _, v := range k.shared {
		b.line("var<workgroup> %s: %s;", v.label(), v.typeName())
	}
	b.WriteString(remainder)
	for _, f := range k.functions {
		b.head(f)
		b.block(f.body)
		b.line("}")
	}
	return b.String()
}

// writer builds the canonical WGSL source.
type writer struct {
	strings.Builder
	indent string
}

func (b *writer) line(format string, args ...any) {
	b.WriteString(b.indent)
	fmt.Fprintf(b, format, args...)
	b.WriteByte('\n')
}

func (b *writer) head(f *function) {
	if f.entry {
		x, y, z := f.size[0], f.size[1], f.size[2]
		b.line("@compute @workgroup_size(%d, %d, %d)", x, y, z)
		b.line("fn %s(@builtin(workgroup_id) place: vec3<u32>, @builtin(local_invocation_id) inner: vec3<u32>, "+
			"@builtin(local_invocation_index) index: u32) {", f.label())
		b.line("  let group = place + start.xyz;")
		b.line("  let id = group * vec3<u32>(%d, %d, %d) + inner;", x, y, z)
		return
	}
	list := make([]string, len(f.parameters))
	for i, v := range f.parameters {
		list[i] = v.label() + ": " + v.kind.String()
	}
	result := ""
	if f.result != void {
		result = " -> " + f.result.String()
	}
	b.line("fn %s(%s)%s {", f.label(), strings.Join(list, ", "), result)
}

func (b *writer) block(body []*statement) {
	outer := b.indent
	if len(outer) < 32 { // cap the indentation, or deep code would be mostly spaces
		b.indent += "  "
	}
	for _, s := range body {
		b.statement(s)
	}
	b.indent = outer
}

func (b *writer) statement(s *statement) {
	switch s.op {
	case "declare":
		// Always write an initialiser. Without one, some drivers keep the value from the previous
		// loop iteration.
		word, value := "var", s.v.typeName()+"()"
		if s.v.immutable {
			word = "let"
		}
		if s.value != nil {
			value = formatExpression(s.value)
		}
		b.line("%s %s: %s = %s;", word, s.v.label(), s.v.typeName(), value)
	case "set":
		b.line("%s = %s;", formatExpression(s.target), formatExpression(s.value))
	case "if":
		b.line("if (%s) {", formatExpression(s.value))
		b.block(s.body)
		if len(s.elseBody) > 0 {
			b.line("} else {")
			b.block(s.elseBody)
		}
		b.line("}")
	case "for":
		v, kind := s.v.label(), s.v.kind
		b.line("for (var %s: %s = %s; %s <= %s; %s += %s) {", v, kind, constant(kind, uint32(s.v.lo)), v, constant(kind, uint32(s.last)),
			v, constant(kind, uint32(s.step)))
		b.block(s.body)
		b.line("}")
	case "return":
		if s.value == nil {
			b.line("return;")
			return
		}
		b.line("return %s;", formatExpression(s.value))
	case "barrier":
		b.line("workgroupBarrier();")
	case "break", "continue":
		b.line("%s;", s.op)
	default:
		b.line("%s(&%s, %s);", s.op, formatExpression(s.target), formatExpression(s.value))
	}
}

func constant(kind kind, word uint32) string {
	switch {
	case kind == boolean:
		return fmt.Sprint(word != 0)
	case kind == u32:
		return fmt.Sprintf("%du", word)
	case word == 1<<31:
		return "i32(-2147483648)"
	}
	return fmt.Sprintf("%di", int32(word))
}

// formatExpression returns e as fully parenthesised WGSL.
func formatExpression(e *expression) string {
	list := make([]string, len(e.args))
	for i, a := range e.args {
		list[i] = formatExpression(a)
	}
	switch e.op {
	case "literal":
		return constant(e.kind, uint32(e.value))
	case "variable":
		return e.v.label()
	case "index", "load":
		at := list[0]
		if e.clamped {
			if e.args[0].kind == i32 {
				at = "u32(" + at + ")"
			}
			at = fmt.Sprintf("min(%s, %du)", at, e.v.length-1)
		}
		if e.op == "load" {
			return "atomicLoad(&" + e.v.label() + "[" + at + "])"
		}
		return e.v.label() + "[" + at + "]"
	case "call":
		name := e.name
		if e.f != nil {
			name = e.f.label()
		}
		if name == "clamp" { // SPIR-V leaves clamp undefined if low is above high
			return "min(max(" + list[0] + ", " + list[1] + "), " + list[2] + ")"
		}
		return name + "(" + strings.Join(list, ", ") + ")"
	case "1-", "1!", "1~":
		return e.op[1:] + "(" + list[0] + ")"
	case "%":
		if e.kind == i32 {
			return "remainder(" + list[0] + ", " + list[1] + ")"
		}
	case "<<", ">>":
		// WGSL takes the shift count modulo 32, but some implementations leave that to the driver
		if !e.args[1].literal() {
			list[1] = "(" + list[1] + " & 31u)"
		}
	}
	return "(" + list[0] + " " + e.op + " " + list[1] + ")"
}
