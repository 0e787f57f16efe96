package resume

import (
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// An operandStack follows the operands of the original code. Between nodes, each is held in a local, its slot. That
// depends only on the types of the operands, so all paths to a node agree on it.
type operandStack struct {
	operands  []operand
	spilled   int // So many operands at the bottom are in their slots.
	types     [wasmbin.I32 - wasmbin.ExternRef + 1]slotList
	unused    []uint32 // the locals that can become slots
	peakBytes int      // the most space that the other operands take in the engine's frame
}

type operand struct {
	valueType byte
	rank      int // the number of operands of this type below it
}

// A slotList has the slots for one type, by rank.
type slotList struct {
	locals []uint32
	used   int
}

func (s *operandStack) slotsOf(t byte) *slotList { return &s.types[wasmbin.I32-t] }

// findUnused gives the smallest type to those of metering's locals that the code does not mention. A function seldom
// needs them all, and their space in the engine's frame usually suffices for the slots.
func (g *graph) findUnused() {
	used := make([]bool, len(g.locals))
	start := g.code.At
	for !g.code.Done() {
		if i := g.code.Next(); i.Op == op.LocalGet || i.Op == op.LocalSet || i.Op == op.LocalTee {
			used[i.Index] = true
		}
	}
	g.code.At = start
	for local := g.scratch + 1; int(local) < len(used); local++ {
		if !used[local] {
			g.locals[local] = wasmbin.I32
			g.unused = append(g.unused, local)
		}
	}
}

func (g *graph) slot(o operand) uint32 {
	list := g.slotsOf(o.valueType)
	for len(list.locals) <= o.rank {
		if len(g.unused) == 0 {
			g.unused = append(g.unused, uint32(len(g.locals)))
			g.locals = append(g.locals, 0)
		}
		g.locals[g.unused[0]] = o.valueType
		list.locals = append(list.locals, g.unused[0])
		g.unused = g.unused[1:]
	}
	return list.locals[o.rank]
}

func (g *graph) slotsFrom(height int) (slots []uint32) {
	g.spend(stepsPerWord * (len(g.operands) - height))
	for _, o := range g.operands[height:] {
		slots = append(slots, g.slot(o))
	}
	return slots
}

func (g *graph) push(types string) {
	g.spend(len(types))
	for _, t := range []byte(types) {
		g.operands = append(g.operands, operand{valueType: t, rank: g.slotsOf(t).used})
		g.slotsOf(t).used++
	}
}

func (g *graph) truncate(height int) {
	for _, o := range g.operands[height:] {
		g.slotsOf(o.valueType).used--
	}
	g.operands = g.operands[:height]
}

// keep leaves exactly the top n operands on the stack, and the others in their slots.
func (g *graph) keep(n int) {
	if len(g.operands)-g.spilled == n {
		return
	}
	for _, slot := range slices.Backward(g.slotsFrom(g.spilled)) {
		g.access(op.LocalSet, slot)
	}
	g.spilled = len(g.operands) - n
	for _, slot := range g.slotsFrom(g.spilled) {
		g.access(op.LocalGet, slot)
	}
}

// pop provides n operands for the next instruction.
func (g *graph) pop(n int) {
	g.keep(max(n, len(g.operands)-g.spilled))
	g.truncate(len(g.operands) - n)
}

// popCondition provides the operand of a branch, with nothing below it.
func (g *graph) popCondition() {
	g.keep(1)
	g.pop(1)
}

// resetStack sets the operands at a label, where all are in their slots.
func (g *graph) resetStack(height int, types string) {
	g.truncate(height)
	g.push(types)
	g.spilled = len(g.operands)
}

// moveDown copies the top n operands to the slots that they would have at a lower height.
func (g *graph) moveDown(n, height int) {
	g.spend(len(g.operands) - height)
	first := len(g.operands) - n
	discarded := map[byte]int{}
	for _, o := range g.operands[height:first] {
		discarded[o.valueType]++
	}
	for _, o := range g.operands[first:] {
		g.access(op.LocalGet, g.slot(o))
		o.rank -= discarded[o.valueType]
		g.access(op.LocalSet, g.slot(o))
	}
}

// measureStack updates peakBytes. An engine keeps a few operands in registers, except during a call.
func (g *graph) measureStack(isCall bool) {
	const inRegisters = 5
	held := g.operands[g.spilled:]
	if !isCall && len(held) < inRegisters {
		return
	}
	g.spend(len(held))
	size := 0
	for _, o := range held {
		size += int(wasmbin.SizeOf(o.valueType))
	}
	g.peakBytes = max(g.peakBytes, size)
}
