package resume

import (
	"bytes"
	"math/bits"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

type bitset []uint64

func (s bitset) has(n uint32) bool { return s[n/64]>>(n%64)&1 != 0 }

func (s bitset) add(other bitset) {
	for i, word := range other {
		s[i] |= word
	}
}

func (s bitset) members() (list []uint32) {
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			list = append(list, uint32(64*i+bits.TrailingZeros64(word)))
		}
	}
	return list
}

// findLive sets the live locals of every node.
func (g *graph) findLive() {
	words := (len(g.locals) + 63) / 64
	for _, n := range g.nodes {
		g.spend(stepsPerWord * words)
		n.live = make(bitset, words)
	}
	live := make(bitset, words)
	for changed := true; changed; {
		changed = false
		for at, n := range slices.Backward(g.nodes) {
			g.spend(words*(1+len(n.targets)) + len(n.accesses))
			clear(live)
			if n.exit == 0 || n.exit == op.BrIf {
				live.add(g.nodes[at+1].live)
			}
			for _, target := range n.targets {
				live.add(target.live)
			}
			for _, a := range slices.Backward(n.accesses) {
				if bit := uint64(1) << (a.local % 64); a.writes {
					live[a.local/64] &^= bit
				} else {
					live[a.local/64] |= bit
				}
			}
			changed = changed || !slices.Equal(live, n.live)
			copy(n.live, live)
		}
	}
}

// A value is a local in a frame.
type value struct {
	local uint32
	// lanes is the type as which its NaNs are canonicalised. For a vector, it is a result of wasm.InexactVectors, or
	// wasmbin.V128 if all bits are exact.
	lanes byte
}

// findValues sets the values of every site of a function, and returns the size of its frames.
func (g *graph) findValues(function uint32) (frameBytes uint32) {
	g.findLive()
	var inexact map[wasm.VectorPlace]byte
	if slices.Contains(g.locals, wasmbin.V128) {
		inexact = wasm.InexactVectors(g.Linked, int(function), g.spend)
	}
	for _, s := range g.sites {
		live := s.next.live.members()
		g.spend(len(live) * (stepsPerWord + len(s.results)))
		size := uint32(frameHeaderBytes)
		for _, local := range live {
			v := value{local: local, lanes: g.locals[local]}
			require(wasmbin.IsNumeric(v.lanes))
			if slices.Contains(s.results, local) {
				continue
			}
			size += wasmbin.SizeOf(v.lanes)
			place := wasm.VectorPlace{Ordinal: s.ordinal, Index: int(local)}
			if local > g.scratch { // It is a slot, because metering's own locals are dead.
				g.spend(len(s.operands))
				place.OnStack = true
				place.Index = slices.Index(s.operands, local)
			}
			if lanes, ok := inexact[place]; ok {
				v.lanes = lanes
			}
			s.values = append(s.values, v)
		}
		frameBytes = max(frameBytes, size)
	}
	return frameBytes
}

// These are the canonical NaNs, repeated for a vector.
var nans = map[byte][]byte{
	wasmbin.F32: bytes.Repeat([]byte{0, 0, 0xc0, 0x7f}, 4),
	wasmbin.F64: bytes.Repeat([]byte{0, 0, 0, 0, 0, 0, 0xf8, 0x7f}, 2),
}

// appendCanonical appends code that pushes the variable that get reads, with the same bits on every engine. The program
// cannot notice the difference, because metering canonicalises a NaN wherever its bits are observed.
func appendCanonical(b, get asm, t, lanes byte) asm {
	var choose asm
	switch {
	case lanes == 0:
		return b.Zero(t)
	case t == wasmbin.F32:
		choose = asm{op.F32Equal, op.Select}
	case t == wasmbin.F64:
		choose = asm{op.F64Equal, op.Select}
	case lanes == wasmbin.F32:
		choose = asm{op.Vector, op.VecF32Equal, op.Vector, op.VecBitselect}
	case lanes == wasmbin.F64:
		choose = asm{op.Vector, op.VecF64Equal, op.Vector, op.VecBitselect}
	default:
		return b.Op(get...)
	}
	return b.Op(get...).Constant(t, nans[lanes]).Op(get...).Op(get...).Op(choose...)
}

func appendZeros(b asm, types string) asm {
	for _, t := range []byte(types) {
		b = b.Zero(t)
	}
	return b
}
