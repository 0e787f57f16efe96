package wgsl

import (
	"bytes"
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// maxWriters is the largest number of workgroups that are reported as possible writers of a word.
// Validation proves that at most one workgroup writes it, but the search may be unable to rule out
// a few others.
const maxWriters = 64

// Writers returns the workgroups that may write a word of the result. There is usually one, and
// none if the word is never written. It returns false if those workgroups alone do not determine
// the word, because the kernel has several passes or the result is atomic, or if there are too many
// of them.
func (k *Kernel) Writers(word int) (groups [][3]uint32, ok bool) {
	result := k.buffers[len(k.buffers)-1]
	if len(k.passes) > 1 || result.atomic {
		return nil, false
	}
	return k.passes[0].writers(result, word)
}

// writers returns the workgroups of a pass that may write an element of buffer v.
func (f *function) writers(v *variable, word int) (groups [][3]uint32, ok bool) {
	if v.atomic {
		return nil, len(f.writes[v]) == 0
	}
	w := &writerSearch{group: f.group, seen: map[[3]uint32]bool{}}
	for _, s := range f.writes[v] {
		if here, ok := s.constraints.add(s.index, bounds{int64(word), int64(word)}); ok {
			w.find(here)
		}
	}
	return w.found, len(w.found) <= maxWriters
}

// writerSearch finds the workgroups that satisfy a set of constraints.
type writerSearch struct {
	group [3]*variable
	seen  map[[3]uint32]bool
	found [][3]uint32
}

// find bisects the ranges of the workgroup ids until one workgroup or none remains.
func (w *writerSearch) find(here *constraints) {
	var at [3]uint32
	var open *variable
	for axis, v := range w.group {
		r := here.boundsOf(v)
		if at[axis] = uint32(r.lo); r.lo < r.hi {
			open = v
		}
	}
	if open == nil {
		if !w.seen[at] {
			w.seen[at] = true
			w.found = append(w.found, at)
		}
		return
	}
	r := here.boundsOf(open)
	middle := (r.lo + r.hi) / 2
	for _, half := range []bounds{{r.lo, middle}, {middle + 1, r.hi}} {
		if part, ok := here.add(affineVariable(open), half); ok && len(w.found) <= maxWriters {
			w.find(part)
		}
	}
}

// Part returns a module that runs only the given workgroups of the first pass, and its fuel cost.
// The module takes the kernel's input. Words that other workgroups would write are zero in its
// result.
func (k *Kernel) Part(groups [][3]uint32) (module []byte, cost uint64) {
	run, f := code{}, k.passes[0]
	for _, at := range groups {
		f.callWorkgroup(&run, at)
	}
	k.finish(&run)
	cost = run.cost + 2
	return k.metered(run, cost), cost
}

// Fits reports whether result, the output of the whole kernel, is consistent with part, the output
// of a [Kernel.Part] module. words lists the indices of the 32-bit words that the module's
// workgroups write. The outputs must be equal at those indices, and at every non-zero word of part.
// The other words are not compared, because a workgroup that the module did not run may write them.
func Fits(part, result []byte, words []int) bool {
	if len(part) != len(result) {
		return false
	}
	for _, word := range words {
		if !bytes.Equal(part[4*word:][:4], result[4*word:][:4]) {
			return false
		}
	}
	for i := 0; i < len(part); i += 4 {
		if want := binary.LittleEndian.Uint32(part[i:]); want != 0 && want != binary.LittleEndian.Uint32(result[i:]) {
			return false
		}
	}
	return true
}

// callWorkgroup emits a call that runs the workgroup with the given id.
func (f *function) callWorkgroup(run *code, at [3]uint32) {
	for _, id := range at {
		run.word(id)
	}
	run.number(op.Call, f.number)
	run.cost += f.cost
}
