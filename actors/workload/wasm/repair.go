package wasm

import (
	"cmp"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// planRepairs returns the edits that canonicalise ("repair") the NaNs in the vectors of function f.
// It places them as late as possible and outside loops where it can. It returns false if the
// analysis exceeds its budget or the code is invalid.
func planRepairs(m *wasmbin.Module, f int) ([]edit, bool) {
	t := newTracer(m, m.Code(f))
	for len(t.frames) > 0 && !t.failed {
		t.step(t.code.Next())
	}
	if t.failed || !t.propagate() {
		return nil, false
	}
	t.collectRepairs()
	return t.placeRepairs(), true
}

// propagate computes the nanState of every merged value (phi node) as the intersection of the
// states of its inputs. It reports whether it reached a fixed point.
func (t *tracer) propagate() bool {
	for range 20 { // about one round is needed per level of loop nesting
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

// collectRepairs attaches to each value the uses that require its NaNs to be canonicalised. If the
// inputs of a merged value cannot all be canonicalised with the same lane type, each input is
// canonicalised before the merge.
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

// requireExactInputs marks a merged value as exact (see nanState) and returns the uses of its
// inputs, which must now be exact too.
func (v *value) requireExactInputs() []use {
	v.state |= isExact | likeF32 | likeF64
	for i := range v.inputs {
		v.inputs[i].need = isExact
	}
	return v.inputs
}

// placeRepairs decides for each value whether to canonicalise it once where it is produced or at
// each of its uses, and returns the edits in order.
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

// estimateExecutions estimates how often repairs at these uses would run, assuming eight iterations
// per enclosing loop.
func estimateExecutions(uses []use) (sum uint64) {
	for _, u := range uses {
		sum += 1 << (3 * min(u.loops, 15))
	}
	return sum
}
