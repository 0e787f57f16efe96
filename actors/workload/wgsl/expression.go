package wgsl

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// levels lists the binary operators from the lowest precedence to the highest.
var levels = [][]string{{"||"}, {"&&"}, {"|"}, {"^"}, {"&"}, {"==", "!=", "<", ">", "<=", ">="}, {"<<", ">>"}, {"+", "-"}, {"*", "/", "%"}}

const (
	and        = 1
	relational = 5
	shift      = 6
	additive   = 7
)

func levelOf(op string) int {
	return slices.IndexFunc(levels, func(ops []string) bool { return slices.Contains(ops, op) })
}

func (p *parser) expression() *expression { return p.level(0) }

// level parses an expression whose operators have precedence level n or higher.
func (p *parser) level(n int) *expression {
	if n == len(levels) {
		return p.unary()
	}
	e := p.level(n + 1)
	for p.tokens[0].kind == punctuation && slices.Contains(levels[n], p.tokens[0].text) {
		t := p.next()
		e = combine(t, t.text, e, p.level(n+1))
		p.f.expanded++
	}
	return e
}

func (p *parser) unary() *expression {
	p.addDepth(1)
	p.f.expanded++
	defer func() { p.depth-- }()
	t := p.next()
	switch {
	case t.text == "(" && t.kind == punctuation:
		e := *p.expression()
		p.expect(")")
		e.outerOperator = ""
		return &e
	case t.text == "-" || t.text == "!" || t.text == "~":
		return unaryOperation(t, p.unary())
	case t.kind == digits:
		return number(t)
	case t.text == "true":
		return &expression{op: "literal", at: t.at, kind: boolean, value: 1}
	case t.text == "false":
		return &expression{op: "literal", at: t.at, kind: boolean}
	case t.kind == name:
		return p.named(t)
	}
	fail(t.at, "expected an expression, found %q", t.text)
	return nil
}

func unaryOperation(t token, e *expression) *expression {
	if t.text == "!" {
		e = coerce(e, boolean)
	} else if !e.kind.number() || t.text == "-" && e.kind == u32 {
		fail(t.at, "operator %s cannot be applied to %s", t.text, e.kind)
	}
	if !e.literal() {
		return expression{op: "1" + t.text, at: t.at, kind: e.kind}.withArgs(e)
	}
	switch {
	case t.text == "-":
		return literal(t.at, e.kind, -e.value)
	case t.text == "!":
		return literal(t.at, e.kind, 1-e.value)
	case e.kind == u32:
		return literal(t.at, e.kind, int64(^uint32(e.value)))
	}
	return literal(t.at, e.kind, ^e.value)
}

func number(t token) *expression {
	text, kind := t.text, abstract
	hex := strings.HasPrefix(text, "0x") || strings.HasPrefix(text, "0X")
	if strings.Contains(text, ".") || !hex && strings.ContainsAny(text, "efh") {
		fail(t.at, "%s: %s", text, noFloats)
	}
	if cut, ok := strings.CutSuffix(text, "u"); ok {
		text, kind = cut, u32
	} else if cut, ok := strings.CutSuffix(text, "i"); ok {
		text, kind = cut, i32
	}
	value, err := strconv.ParseUint(text, 0, 32)
	if err != nil || !hex && len(text) > 1 && text[0] == '0' || strings.Contains(text, "_") {
		fail(t.at, "%s is not a valid 32-bit integer", t.text)
	}
	return literal(t.at, kind, int64(value))
}

// coerce gives an untyped constant the required type, and fails if any other expression has a
// different type. There are no other implicit conversions.
func coerce(e *expression, kind kind) *expression {
	if e.kind == abstract && (kind == i32 || kind == u32) {
		return literal(e.at, kind, e.value)
	}
	if e.kind != kind {
		fail(e.at, "expected %s, found %s", kind, e.kind)
	}
	return e
}

// combine returns the expression "a op b". The token t gives the operator's position.
func combine(t token, op string, a, b *expression) *expression {
	n := levelOf(op)
	if n < 0 {
		fail(t.at, "%q is not an operator", t.text)
	}
	checkParentheses(t, op, a, true)
	checkParentheses(t, op, b, false)
	switch {
	case n == shift:
		b = coerce(b, u32)
		if a.kind == abstract && !b.literal() {
			a = coerce(a, i32)
		}
	case a.kind == abstract && b.kind != abstract:
		a = coerce(a, b.kind)
	case b.kind == abstract && a.kind != abstract:
		b = coerce(b, a.kind)
	}
	equal := op == "==" || op == "!="
	switch {
	case n != shift && a.kind != b.kind, a.kind == void:
		fail(t.at, "operator %s cannot be applied to %s and %s", op, a.kind, b.kind)
	case n <= and && a.kind != boolean, n > and && a.kind == boolean && !equal && op != "&" && op != "|":
		fail(t.at, "operator %s cannot be applied to %s", op, a.kind)
	case b.literal() && (n == shift && b.value > 31 || (op == "/" || op == "%") && b.value == 0):
		fail(t.at, "invalid right operand in %s %d", op, b.value)
	}
	kind := a.kind
	if n == relational {
		kind = boolean
	}
	if a.literal() && b.literal() {
		e := literal(t.at, kind, fold(op, a.value, b.value))
		e.outerOperator = op
		return e
	}
	return expression{op: op, at: t.at, kind: kind, outerOperator: op}.withArgs(a, b)
}

// checkParentheses requires parentheses wherever WGSL does, so that an accepted source has the same
// meaning in every implementation.
func checkParentheses(t token, op string, side *expression, left bool) {
	if side.outerOperator == "" || left && side.outerOperator == op && levelOf(op) != relational && levelOf(op) != shift {
		return
	}
	n, inner := levelOf(op), levelOf(side.outerOperator)
	if n >= additive || n == relational && inner > relational || n <= and && inner >= relational {
		return
	}
	fail(t.at, "mixing %s and %s requires parentheses", op, side.outerOperator)
}

// index parses "[e]" and records whether e may be out of bounds.
func (p *parser) index(v *variable) *expression {
	p.expect("[")
	at := p.expression()
	p.expect("]")
	if at.kind == abstract {
		at = coerce(at, u32)
	}
	if !at.kind.number() {
		fail(at.at, "an index must be an integer, found %s", at.kind)
	}
	e := expression{op: "index", at: at.at, v: v, kind: v.kind, clamped: true, constraints: p.constraints}
	if v.space == workgroup {
		p.f.shared[v] = true
	}
	if e.form = formOf(at); e.form != nil {
		lo, hi := e.form.span()
		e.clamped = lo < 0 || hi >= int64(v.length)
		if e.clamped && at.literal() {
			fail(at.at, "%s has %d elements, so index %d is out of bounds", v.name, v.length, at.value)
		}
	}
	return e.withArgs(at)
}

func (p *parser) arguments(count int) (list []*expression) {
	begin := p.at()
	p.expect("(")
	for !p.is(")") {
		list = append(list, p.expression())
		if !p.accept(",") {
			break
		}
	}
	p.expect(")")
	if len(list) != count {
		fail(begin, "expected %d arguments, found %d", count, len(list))
	}
	return list
}

// named parses an expression that starts with an identifier.
func (p *parser) named(t token) *expression {
	switch {
	case t.text == "i32" || t.text == "u32" || t.text == "bool":
		return conversion(t, p.arguments(1)[0])
	case builtins[t.text] != "":
		return builtin(t, p.arguments(len(builtins[t.text])))
	case t.text == "atomicLoad":
		return p.load(t)
	}
	switch found := p.find(t.text).(type) {
	case *expression:
		e := *found
		e.at, e.outerOperator = t.at, ""
		return &e
	case *variable:
		return p.value(t, found)
	case ids:
		p.expect(".")
		p.name()
		axis := strings.Index("xyz", p.last.text)
		if axis < 0 || len(p.last.text) != 1 {
			fail(p.last.at, "expected x, y or z")
		}
		return &expression{op: "variable", at: t.at, v: found[axis], kind: u32}
	case *function:
		return p.call(t, found)
	}
	refuseWord(t)
	fail(t.at, "%s is undefined or not allowed in a kernel", t.text)
	return nil
}

func (p *parser) value(t token, v *variable) *expression {
	if v.length == 0 {
		return &expression{op: "variable", at: t.at, v: v, kind: v.kind}
	}
	if v.atomic {
		fail(t.at, "%s holds atomics: read it with atomicLoad(&%s[...])", v.name, v.name)
	}
	e := p.index(v)
	if v.space == storage {
		p.f.reads[v] = append(p.f.reads[v], e.access())
	}
	if v.space != table || !e.args[0].literal() {
		return e
	}
	word := v.words[e.args[0].value]
	if v.kind == i32 {
		return literal(t.at, i32, int64(int32(word)))
	}
	return literal(t.at, u32, int64(word))
}

// load parses "atomicLoad(&buffer[index])".
func (p *parser) load(t token) *expression {
	p.expect("(", "&")
	v := p.atomicBuffer()
	e := p.index(v)
	p.expect(")")
	p.f.reads[v] = append(p.f.reads[v], access{})
	e.op, e.at = "load", t.at
	return e
}

func (p *parser) call(t token, f *function) *expression {
	if f.entry || f.result == void {
		fail(t.at, "%s does not return a value", t.text)
	}
	args := p.arguments(len(f.parameters))
	for i, v := range f.parameters {
		args[i] = coerce(args[i], v.kind)
	}
	for v := range f.reads {
		p.f.reads[v] = append(p.f.reads[v], access{nil, p.constraints})
	}
	maps.Copy(p.f.shared, f.shared)
	p.f.expanded = min(p.f.expanded+f.expanded, MaxExpanded+1)
	p.f.calls = max(p.f.calls, f.calls+1)
	p.f.arrays = max(p.f.arrays, f.arrays)
	return expression{op: "call", at: t.at, name: t.text, f: f, kind: f.result, constraints: p.constraints}.withArgs(args...)
}
