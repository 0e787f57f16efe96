package wgsl

import (
	"fmt"
	"slices"
	"strings"
)

// State returns the size in bytes of the kernel's state, which one pass leaves to the next. The
// state is the concatenation of all writable buffers, so it ends with the result.
func (k *Kernel) State() (bytes int) {
	for _, v := range k.buffers {
		if v.writable {
			bytes += int(v.length) * 4
		}
	}
	return bytes
}

// After returns a new kernel whose result is the state after the given number of passes. Any worker
// that runs kernels can therefore compute an intermediate state as an ordinary job. After returns
// nil if passes is out of range, or if the new kernel would exceed a limit such as the result size
// or the number of buffers.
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

// copyWorkgroupSize is the workgroup size of the passes that After adds to copy buffers.
const copyWorkgroupSize = 256

// stripPasses returns the kernel's source with all dispatch directives disabled, and without the
// functions that are in entries but not in others. Those must be removed because Parse rejects an
// entry point that has no directive.
func (k *Kernel) stripPasses(entries, others []*function) string {
	text := []byte(strings.TrimPrefix(k.plan.Source, "\ufeff"))
	lines := []int{0} // offset of the start of each line
	for i, c := range text {
		if c == '\n' {
			lines = append(lines, i+1)
		}
	}
	offset := func(at position) int { return lines[at.line-1] + at.column - 1 }
	for _, n := range k.directives {
		text[offset(n.at)+len("//")] = ' ' // turn the directive into an ordinary comment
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

// Changes returns the workgroups of a pass, counted from 0, that may write a word of the state. It
// returns false if the whole pass must be run, because the pass updates the word atomically or too
// many workgroups may write it.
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

// Step returns a module that runs the given workgroups of one pass, counted from 0, and its fuel
// cost. If groups is nil, it runs all of them. The module's input is the kernel's input followed by
// the state before the pass. Its output is that state with the writes of these workgroups applied.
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

// withInputSize returns a copy of the twin that accepts an input of the given size.
func (t *twin) withInputSize(input int) *twin {
	other := *t
	alloc := len(t.bodies) - 1
	other.bodies = append(t.bodies[:alloc:alloc], t.body(allocFunction(input), 0, false))
	return &other
}
