package kernel

import (
	"fmt"
	"slices"
	"strings"
)

// State is the length of all buffers that are written, one after the other: what one pass leaves to the next. The result is its end.
func (k *Kernel) State() (bytes int) {
	for _, v := range k.buffers {
		if v.writable {
			bytes += int(v.length) * 4
		}
	}
	return bytes
}

// After returns a kernel of its own whose result is the state after the first passes. Whoever computes kernels can tell it so, and need
// not know what for. It is nil where bounds leave no room for it: those of a result, or of the number of buffers.
func (k *Kernel) After(passes int) *Kernel {
	if passes < 1 || passes >= len(k.directives) || k.State() > MaxResult {
		return nil
	}
	text := k.stripPasses(k.passes[passes:], k.passes[:passes])
	name := "traced"
	for strings.Contains(text, name) {
		name += "d"
	}
	b := strings.Builder{}
	b.WriteString(text + "\n")
	for _, n := range k.directives[:passes] {
		fmt.Fprintf(&b, "//! dispatch %s %d %d %d\n", n.entry, n.groups[0], n.groups[1], n.groups[2])
	}
	fmt.Fprintf(&b, "@group(0) @binding(%d) var<storage, read_write> %s: array<u32, %d>;\n", len(k.buffers), name, k.State()/4)
	at := uint32(0)
	for i, v := range k.buffers {
		if !v.writable {
			continue
		}
		element := v.name + "[" + name + "_at.x]"
		if v.atomic {
			element = "atomicLoad(&" + element + ")"
		}
		fmt.Fprintf(&b, `//! dispatch %[1]s_%[2]d %[3]d 1 1
@compute @workgroup_size(%[4]d)
fn %[1]s_%[2]d(@builtin(global_invocation_id) %[1]s_at: vec3<u32>) {
  if (%[1]s_at.x < %[5]d) { %[1]s[%[1]s_at.x + %[6]d] = u32(%[7]s); }
}
`, name, i, (v.length+copyWorkgroupSize-1)/copyWorkgroupSize, copyWorkgroupSize, v.length, at, element)
		at += v.length
	}
	after, err := Parse([]byte(b.String()))
	if err != nil {
		return nil
	}
	return after
}

// copiers is how many invocations of a workgroup copy a buffer.
const copyWorkgroupSize = 256

// without is the text without its notes, and without entry points that are not among the others: each one needs a note.
func (k *Kernel) stripPasses(entries, others []*function) string {
	text := []byte(strings.TrimPrefix(k.plan.Source, "\ufeff"))
	lines := []int{0} // where they begin
	for i, c := range text {
		if c == '\n' {
			lines = append(lines, i+1)
		}
	}
	offset := func(at position) int { return lines[at.line-1] + at.column - 1 }
	for _, n := range k.directives {
		text[offset(n.at)+len("//")] = ' ' // a comment like others
	}
	for _, f := range entries {
		if slices.Contains(others, f) {
			continue
		}
		for i := offset(f.begin); i <= offset(f.end); i++ {
			text[i] = ' '
		}
	}
	return string(text)
}

// Changes returns the workgroups of a pass, from 0, that may write a word of the state. Ok is false where the pass has to be computed as
// a whole, because it changes the word by atomic operations, or too many may write it.
func (k *Kernel) Changes(pass, word int) (groups [][3]uint32, ok bool) {
	for _, v := range k.buffers {
		switch {
		case !v.writable:
		case word < int(v.length):
			return k.passes[pass].writers(v, word)
		default:
			word -= int(v.length)
		}
	}
	return nil, false
}

// Step returns a module that computes workgroups of one pass, from 0, and its fuel. It takes the input of the kernel and behind it the
// state before the pass, and returns the state with what these workgroups have written. Nil stands for all workgroups.
func (k *Kernel) Step(pass int, groups [][3]uint32) (module []byte, cost uint64) {
	run, f := code{}, k.passes[pass]
	if groups == nil {
		f.dispatch(&run)
	}
	for _, at := range groups {
		f.callWorkgroup(&run, at)
	}
	run.long(uint64(base+k.Input())<<32 | uint64(k.State()))
	cost = run.cost + 2
	whole := *k
	whole.code = k.code.withInputSize(k.Input() + k.State())
	return whole.metered(run, cost), cost
}

// taking is the twin for an input of another length.
func (t *twin) withInputSize(input int) *twin {
	other := *t
	alloc := len(t.bodies) - 1
	other.bodies = append(t.bodies[:alloc:alloc], t.body(allocFunction(input), 0, false))
	return &other
}
