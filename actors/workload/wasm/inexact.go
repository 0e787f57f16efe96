package wasm

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A VectorPlace is a local or an operand, at the start of a loop or after a call.
type VectorPlace struct {
	Ordinal int // counts the function's loops and calls together, from 0
	OnStack bool
	Index   int // that of the local, or of the operand from the bottom
}

// InexactVectors returns the places at which, after [Rewrite], a vector of function f may hold NaNs whose bits depend
// on the machine. For each, it gives the type of lanes as which the vector can be canonicalised without any effect on
// the results, or 0 if the vector has no effect at all. It reports its work to spend, in about the bytes allocated.
func InexactVectors(m *wasmbin.Module, f int, spend func(int)) map[VectorPlace]byte {
	type snapshot struct {
		ordinal int
		values  []int32 // of the vector locals, and then of the operands
	}
	var snapshots []snapshot
	t := newTracer(m, m.Code(f))
	for ordinal := 0; len(t.frames) > 0 && !t.failed; {
		i := t.code.Next()
		t.step(i)
		if i.Op != op.Loop && !i.IsCall() {
			continue
		}
		spend(4 * (len(t.current) + len(t.stack)))
		s := snapshot{ordinal: ordinal, values: slices.Clone(t.current)}
		for _, u := range t.stack {
			s.values = append(s.values, u.value)
		}
		snapshots = append(snapshots, s)
		ordinal++
	}
	if t.failed || !t.propagate() {
		return nil // planEager leaves all vectors exact.
	}
	t.collectRepairs()
	places := map[VectorPlace]byte{}
	for _, s := range snapshots {
		for n, v := range s.values {
			place := VectorPlace{Ordinal: s.ordinal, OnStack: true, Index: n - len(t.locals)}
			if n < len(t.locals) {
				place = VectorPlace{Ordinal: s.ordinal, Index: t.locals[n]}
			}
			if state := t.values[t.find(v)].state; state&isExact == 0 {
				spend(stepsPerValue)
				places[place] = state.lanes()
			}
		}
	}
	return places
}

// lanes returns the type as which all uses read a value that collectRepairs has left inexact. Any other use either
// canonicalises it as that type, or has made it exact.
func (s nanState) lanes() byte {
	switch {
	case s&likeF32 != 0:
		return wasmbin.F32
	case s&likeF64 != 0:
		return wasmbin.F64
	}
	return 0
}
