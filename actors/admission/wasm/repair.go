package wasm

import (
	"cmp"
	"slices"
)

// planRepairs finds out where a function must make the NaNs in its vectors canonical: as late as it can, and not in a loop where
// it can be done outside. It reports false where that takes too long.
func (m *module) planRepairs(f int, begin int, locals int) ([]edit, bool) {
	code := m.bodies[f].code
	t := newTracer(m, m.types[m.functions[f]].params, code)
	t.frames[0].results = len(m.types[m.functions[f]].results)
	for c := (&cursor{b: code, at: begin}); len(t.frames) > 0 && !t.failed; {
		i := m.decode(c, locals)
		if !c.ok() {
			return nil, false
		}
		t.step(i, code)
	}
	if t.failed || !t.propagate() {
		return nil, false
	}
	t.collectRepairs()
	return t.placeRepairs(), true
}

// compare finds out the ways of values where ways meet: those that all have which come together there.
func (t *tracer) propagate() bool {
	for range 20 { // as loops are nested, and a little more
		stable := true
		for n := range t.values {
			v := &t.values[n]
			before := v.state
			for _, u := range v.inputs {
				v.state &= t.values[t.find(u.value)].state
			}
			stable = stable && v.state == before
		}
		if stable {
			return true
		}
	}
	return false
}

// demand collects the uses that want a value repaired. Where ways meet and what comes there cannot be repaired in one way, all of it is
// repaired before.
func (t *tracer) collectRepairs() {
	for pending := t.uses; len(pending) > 0; {
		u := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		v := &t.values[t.find(u.value)]
		switch {
		case v.state&u.need != 0:
		case v.state&(fixableF32|fixableF64) != 0:
			v.uses = append(v.uses, u)
		default:
			pending = append(pending, v.requireExactInputs()...)
		}
	}
}

// expose makes a value its due and returns the uses that this takes.
func (v *value) requireExactInputs() []use {
	v.state |= isExact | likeF32 | likeF64
	for i := range v.inputs {
		v.inputs[i].need = isExact
	}
	return v.inputs
}

// place decides for each value whether it is repaired once where it comes from, or at its uses.
func (t *tracer) placeRepairs() (edits []edit) {
	for n := len(t.values) - 1; n > 0; n-- {
		v := &t.values[n]
		if len(v.uses) == 0 || v.state&isExact != 0 {
			continue
		}
		repair := editVectorF32
		if v.state&fixableF32 == 0 {
			repair = editVectorF64
		}
		if v.inputs == nil && estimateExecutions(v.uses) >= estimateExecutions([]use{{loops: v.loops}}) {
			v.uses = []use{{at: v.at, local: onStack}}
		}
		for _, u := range v.uses {
			edits = append(edits, edit{at: u.at, kind: repair, local: u.local})
		}
	}
	slices.SortFunc(edits, func(a, b edit) int {
		return cmp.Or(a.at-b.at, a.local-b.local, int(a.kind)-int(b.kind))
	})
	return slices.Compact(edits)
}

// cost estimates how often code runs.
func estimateExecutions(uses []use) (sum uint64) {
	for _, u := range uses {
		sum += 1 << (3 * min(u.loops, 15))
	}
	return sum
}
