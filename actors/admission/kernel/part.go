package kernel

import (
	"bytes"
	"encoding/binary"
)

// maxWriters is how many workgroups can be told as those that may write a word. A kernel that passed the lint has one, or few.
const maxWriters = 64

// Writers returns the workgroups that may write a word of the result: most often one, and none if nobody does. Ok is false where
// they alone do not make the word, because there are other passes, or atomic operations on the result.
func (k *Kernel) Writers(word int) (groups [][3]uint32, ok bool) {
	result := k.buffers[len(k.buffers)-1]
	if len(k.passes) > 1 || result.atomic {
		return nil, false
	}
	return k.passes[0].writers(result, word)
}

// writers are the workgroups of a pass that may write an element of a buffer.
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

// writers looks for the workgroups that can come to a place.
type writerSearch struct {
	group [3]*variable
	seen  map[[3]uint32]bool
	found [][3]uint32
}

// find halves what the ids of a workgroup can be until one is left, or none.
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

// Part returns a module that computes some workgroups of the first pass, and its fuel. It takes the input of the kernel; what other
// workgroups write is zero in its result.
func (k *Kernel) Part(groups [][3]uint32) (module []byte, cost uint64) {
	run, f := code{}, k.passes[0]
	for _, at := range groups {
		f.callWorkgroup(&run, at)
	}
	k.finish(&run)
	cost = run.cost + 2
	return k.metered(run, cost), cost
}

// Fits tells whether a result is what a Part has computed: in these words, which its workgroups write, and wherever the part is not
// zero. What a workgroup leaves zero may be another one's.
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

// one computes a workgroup.
func (f *function) callWorkgroup(run *code, at [3]uint32) {
	for _, id := range at {
		run.word(id)
	}
	run.number(opCall, f.number)
	run.cost += f.cost
}
