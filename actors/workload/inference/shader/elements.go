package shader

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
)

// returning formats a WGSL return statement.
func returning(format string, args ...any) string {
	return "  return " + fmt.Sprintf(format, args...) + ";\n"
}

// combine translates an element-wise step with one or two operands.
func (w *writer) combine(v *value, s *plan.Step) {
	op, act := s.Args[0].N, activationOf(s.Args[22:])
	n := s.Args[4:10]
	x := w.operand(s.Args[1], axesOf(n, contiguous(n), s.Args[10:16]))
	z := x
	if op != opFirst {
		z = w.operand(s.Args[2], axesOf(n, contiguous(n), s.Args[16:22]))
	}
	inGo, inShader := act.supported()
	if op > opMax && op != opFirst || !inGo {
		w.refuse(s.Node, "")
	}
	v.byteFormula = x.formula(v.size).with(z.formula(v.size), func(x, z float32) float32 { return act.apply(combined(op, x, z)) })
	if act.code == plan.Bytes {
		v.form = form{true, int(act.b)}
	} else if v.byteFormula != nil && len(v.byteFormula.inputs) == 1 {
		if low := v.byteFormula.inputs[0].low; asBytes(v.byteFormula.table(), low) {
			v.form = form{true, low}
		}
	}
	if v.byteFormula != nil && (v.bytes || len(v.byteFormula.inputs) < 2) {
		v.sources = v.byteFormula.inputs
		v.body = func() string { return w.tableLookup(v) }
		return
	}
	if !inShader {
		w.refuse(s.Node, "")
	}
	w.addSources(v, x, z)
	if by, ok := z.scalar(); v.bytes && x.value != nil && (ok && isMonotonic(op, by) || op == opFirst) {
		v.body = func() string {
			at := w.words(thresholds(v.low, func(x float32) float32 { return act.apply(combined(op, x, by)) }))
			return returning("found(%s, %d, %d)%s", w.bits(x), at, int(act.a)-v.low, plusConstant(v.low))
		}
		return
	}
	v.body = func() string {
		text := combinedText(op, w.bits(x), w.bits(z))
		if v.bytes {
			return returning("clamp(whole(%s) + %d, %d, %d)", text, int(act.a), v.low, v.low+255)
		}
		return returning("%s", act.text(text))
	}
}

// isMonotonic reports whether "x op by" is non-decreasing in x.
func isMonotonic(op int, by float32) bool {
	return op == opAdd || op == opSubtract || (op == opTimes || op == opDivide) && by > 0 && !math.IsInf(float64(by), 1)
}

// thresholds returns the smallest inputs x for which of(x) reaches low+1, low+2 and so on up to
// low+255. Each is encoded as a signed integer that sorts like the float.
func thresholds(low int, of func(x float32) float32) (all []uint32) {
	const infinite = 0x7f800000
	at := -infinite
	for k := range 255 {
		at += sort.Search(infinite+1-at, func(i int) bool {
			x := math.Float32frombits(uint32(max(at+i, -at-i)))
			if at+i < 0 {
				x = -x
			}
			return of(x) > float32(low+k)
		})
		all = append(all, uint32(int32(at)))
	}
	return all
}

// addSources records that v's function calls the functions of the operands.
func (w *writer) addSources(v *value, from ...operand) {
	for _, o := range from {
		if o.value != nil {
			v.sources = append(v.sources, o.value)
			o.reread = o.reread || v.size > o.size
		}
	}
}

// tableLookup returns the body of a function that looks up v's result in a precomputed table.
func (w *writer) tableLookup(v *value) string {
	at := ""
	for i, from := range v.byteFormula.inputs {
		one := fmt.Sprintf("u32(%s(n, i)%s)", from.name, plusConstant(-from.low))
		if at += one; i+1 < len(v.byteFormula.inputs) {
			at += " * 256 + "
		}
	}
	table := v.byteFormula.table()
	if at == "" {
		at = "0"
	}
	if !v.bytes {
		return returning("w[%d + %s]", w.numbers(table), at)
	}
	packed := make([]uint32, (len(table)+3)/4)
	for i, x := range table {
		if x != x { // NaN, caused by a scale of 0
			x = float32(v.low)
		}
		packed[i/4] |= uint32(uint8(int(x)-v.low-128)) << (8 * (i % 4))
	}
	return fmt.Sprintf("  let k = %s;\n", at) + returning("byte(w[%d + k / 4], k)%s", w.words(packed), plusConstant(v.low+128))
}

// plusConstant formats the addition of n, which may be zero or negative.
func plusConstant(n int) string {
	switch {
	case n == 0:
		return ""
	case n < 0:
		return fmt.Sprintf(" - %d", -n)
	}
	return fmt.Sprintf(" + %d", n)
}

// part is the region of a value that one copy step writes.
type part struct {
	operand
	from int
	axes []axis
	name string // WGSL variable that holds the index relative to the start of the part
}

// parts returns the parts of v that are not completely overwritten. Later parts take precedence
// over earlier ones.
func (w *writer) parts(v *value) (all []part) {
	for i, s := range v.steps {
		if s.Code != plan.Copy {
			w.refuse(s.Node, "")
		}
		p := part{from: s.Args[1].N, axes: axesOf(s.Args[2:8], s.Args[14:20], s.Args[8:14]), name: fmt.Sprint("r", i)}
		if p.from == 0 && covers(p.axes, v.size) {
			all, p.name = nil, "i"
		}
		p.operand = w.operandBy(p.name, s.Args[0], p.axes)
		all = append(all, p)
	}
	return all
}

// covers reports whether a step with these axes writes all size elements.
func covers(axes []axis, size int) bool {
	for _, a := range axes {
		if a.out*a.n != size {
			return false
		}
		size = a.out
	}
	return size == 1
}

// copies translates a value that is assembled by copy steps.
func (w *writer) copies(v *value) {
	parts := w.parts(v)
	for _, p := range parts {
		if p.value != nil && p.bytes {
			v.form = p.form
		}
	}
	for _, p := range parts {
		if v.bytes && (p.value != nil && p.form != v.form || p.value == nil && !asBytes(p.constants[:p.reach], v.low)) {
			v.form = form{}
		}
		w.addSources(v, p.operand)
	}
	v.body = func() string {
		var text strings.Builder
		for i, p := range slices.Backward(parts) {
			value := w.bits(p.operand)
			if v.bytes {
				value = w.asInt(p.operand)
			}
			if p.name != "i" {
				fmt.Fprintf(&text, "  let %s = i - %d;\n", p.name, p.from)
			}
			if i == 0 { // no check is needed, because elements that no step writes are never read
				text.WriteString(returning("%s", value))
				break
			}
			fmt.Fprintf(&text, "  if (%s) { return %s; }\n", inRegion(p.name, p.axes), value)
		}
		return text.String()
	}
}

// inRegion returns a WGSL condition that holds if the step with these axes writes the element at
// index r.
func inRegion(r string, axes []axis) string {
	if len(axes) == 0 {
		return r + " == 0"
	}
	var all []string
	for i, a := range axes {
		rest := r
		if i > 0 {
			if axes[i-1].out == a.out*a.n {
				continue
			}
			rest += fmt.Sprintf(" %% %d", axes[i-1].out)
		}
		all = append(all, fmt.Sprintf("%s < %d", rest, a.out*a.n))
	}
	if last := axes[len(axes)-1].out; last != 1 {
		all = append(all, fmt.Sprintf("%s %% %d == 0", r, last))
	}
	return strings.Join(all, " && ")
}
