package link

import (
	"math"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// stackNeed returns a bound on the stack that the program can use, so that a moved stack takes no more of its memory.
// Each function is active at most once, unless it is recursive, and the limit on the depth bounds those.
func (l *linker) stackNeed() uint32 {
	const unbounded = math.MaxInt32
	if l.calls == nil { // Memory does not validate, and needs the graph only here.
		l.calls = l.CallGraph()
	}
	var sum, largestRecursive int64
	for _, component := range l.calls.Components() {
		for _, node := range component {
			f := int(node) - len(l.Imports)
			if f < 0 || f >= l.own || l.stack.uses[f] == unused {
				continue
			}
			size, ok := fixedFrame(l.Code(f))
			if !ok {
				return unbounded
			}
			sum += size
			if l.calls.IsCycle(component) {
				largestRecursive = max(largestRecursive, size)
			}
		}
	}
	const deepest = engineStackBytes / (linkageBytes + meteringBytes)
	return uint32(min(sum+deepest*largestRecursive, unbounded))
}

// fixedFrame returns the bytes that a function allocates. It reports false unless the function uses the stack pointer
// only in the prologue and epilogue of a frame whose size is constant.
func fixedFrame(c *wasmbin.Code) (size int64, ok bool) {
	var previous, beforePrevious wasmbin.Instruction
	for !c.Done() {
		i := *c.Next()
		switch {
		case i.Op == op.GlobalGet && i.Index == stackPointer:
			constant := *c.Next()
			if size != 0 || constant.Op != op.I32Const || constant.Value <= 0 || c.Next().Op != op.I32Sub {
				return 0, false
			}
			size = constant.Value
			if tee := c.Peek(c.At); tee.Op == op.LocalTee && c.Peek(tee.End).Op == op.GlobalSet {
				c.At = c.Peek(tee.End).End
			}
		case i.Op == op.GlobalSet && i.Index == stackPointer:
			if previous.Op != op.I32Add || beforePrevious.Op != op.I32Const || beforePrevious.Value != size {
				return 0, false
			}
		case i.Op == op.Drop && previous.Op == op.LocalTee: // See isAllocation.
			return 0, false
		}
		beforePrevious = previous
		previous = i
	}
	return size, true
}
