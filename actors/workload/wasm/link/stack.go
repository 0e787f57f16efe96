package link

import (
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// Programs from LLVM keep arrays on a stack in their memory, and nothing checks its size. By the linker's default it has
// 64 KiB and grows down into the global variables, so an overflow silently changes the result. Such a stack is moved to
// the end of the memory, where the program's allocator cannot take it, and enlarged. A stack that comes first in the
// memory stays there, because an access below address 0 traps. Both get checks that name the cause.

const (
	stackPointer = 0 // the index of the global
	stackAlign   = 16

	defaultStackBytes = 64 << 10 // that of LLVM's linker
	movedStackBytes   = 8 << 20  // as on Linux
	movedStackShare   = 8        // A moved stack takes at most this fraction of the memory, unless the program's is larger.
	// redZoneBytes is kept free below a moved stack. A function without calls uses up to 128 bytes without a check.
	redZoneBytes = 1024

	localsNote = "stack overflow: the local variables exceed the program's stack; allocate large arrays with malloc, " +
		"raise --memory, or link with -Wl,--stack-first,-z,stack-size=BYTES"
)

type stackKind byte

const (
	noStack stackKind = iota
	firstStack
	movedStack
)

// A stack describes the program's stack.
type stack struct {
	kind      stackKind
	needBytes uint32     // an upper bound on the use of a moved stack
	ownBytes  uint32     // an upper bound on the size with which a moved stack was linked
	bytes     uint32     // the size of a moved stack
	limit     uint32     // the global with the lowest address of a moved stack, or of one with saved calls
	overflow  uint32     // the function that fails the job; set by checkStack
	uses      []stackUse // by function
	// switches is set if the program may have other stacks beside a moved one. They lie below its limit, so only
	// allocations that begin within the moved stack are checked.
	switches bool
}

type stackUse byte

const (
	unused stackUse = iota
	published
	unpublished // The function may allocate without writing the stack pointer.
)

// findStack sets l.stack. A module does not state its layout, and data segments are no evidence: they omit variables
// that start as zero, and those of a snapshot cover the stack. The loads from constant addresses show on which side the
// global variables lie, and roughly where they end, because those of the C library usually come last.
func (l *linker) findStack() { l.findStackBelow(math.MaxUint32) }

// findStackBelow is like findStack, and ignores the loads from end and above.
func (l *linker) findStackBelow(end uint32) {
	if l.isGo || l.frozen || len(l.Globals) == 0 {
		return
	}
	g := l.Globals[stackPointer]
	if g.Type != wasmbin.I32 || !g.Mutable || g.I32() == 0 || g.I32()%stackAlign != 0 {
		return
	}
	survey := stackSurvey{top: g.I32(), end: end, isStack: l.GlobalNames()[stackPointer] == "__stack_pointer"}
	for f := range l.Functions {
		l.stack.uses = append(l.stack.uses, survey.visit(l.Code(f)))
	}
	switch {
	case l.isLowered:
		l.stack.kind = firstStack
		l.savesCalls = l.canSaveCalls()
	case !survey.isStack:
	case survey.above > survey.below:
		l.stack.kind = firstStack
	default:
		_, l.stack.switches = l.Export("asyncify_start_unwind")
		l.stack.kind = movedStack
		l.stack.needBytes = max(l.stackNeed(), defaultStackBytes)
		l.stack.ownBytes = min(survey.top-survey.highest, l.stack.needBytes)
	}
}

type stackSurvey struct {
	top          uint32 // the initial stack pointer
	end          uint32 // the end of the program's own memory
	isStack      bool   // the global has the name of LLVM's stack pointer, or is used like it
	above, below int    // the numbers of loads from constant addresses on each side of top
	highest      uint32 // the highest of those addresses below top
}

func (s *stackSurvey) visit(c *wasmbin.Code) (use stackUse) {
	var previous byte
	var constant int64
	for !c.Done() {
		i := c.Next()
		switch address := uint32(constant + i.Value); {
		case i.Op == op.GlobalGet && i.Index == stackPointer:
			size := c.Peek(i.End)
			sub := c.Peek(size.End)
			tee := c.Peek(sub.End)
			ordinary := size.Op == op.I32Const && sub.Op == op.I32Sub && tee.Op == op.LocalTee && isAllocation(c, sub.End)
			s.isStack = s.isStack || ordinary && size.Value%stackAlign == 0
			if !ordinary || c.Peek(tee.End).Op != op.GlobalSet {
				use = unpublished
			}
		case i.Op == op.GlobalSet && i.Index == stackPointer:
			use = max(use, published)
		case i.Op != op.I32Load || previous != op.I32Const || address >= s.end:
		case address >= s.top:
			s.above++
		default:
			s.below++
			s.highest = max(s.highest, address)
		}
		previous = i.Op
		constant = i.Value
	}
	return use
}

// isAllocation reports whether the code at an offset makes its operand the stack pointer. A function without calls
// drops it instead.
func isAllocation(c *wasmbin.Code, at int) bool {
	next := c.Peek(at)
	if mask := c.Peek(next.End); next.Op == op.I32Const && next.Value < 0 && mask.Op == op.I32And { // an alignment
		next = c.Peek(mask.End)
	}
	if next.Op == op.LocalTee {
		next = c.Peek(next.End)
		if next.Op == op.Drop {
			return true
		}
	}
	return next.Op == op.GlobalSet && next.Index == stackPointer
}

func (l *linker) stackNote() string {
	if l.isLowered {
		return fullStackNote
	}
	return localsNote
}

// checkStack adds a check wherever the stack can grow.
func (l *linker) checkStack() {
	if l.stack.kind == noStack {
		return
	}
	l.stack.overflow = l.AddFunction(wasmbin.Signature{}, l.appendFailure(nil, l.stackNote()).Body())
	failIf := asm{op.If, op.Void}.Call(l.stack.overflow).Op(op.Unreachable, op.End)
	allocate, allocateIfLikely := l.addStackAllocators(failIf)
	l.Edit(l.own, func(f int, e *wasmbin.Editor) {
		if l.stack.uses[f] == unused {
			return
		}
		flow := stackFlow{code: e.Code}
		var isRelease bool
		for !e.Done() {
			i := e.Next()
			left, right := flow.operand(1), flow.operand(0)
			// The optimiser moves the subtraction of v[i - 1024*n] to the array's address, ahead of a loop.
			isIndex := left.lastArray && left.block != flow.block && right.scaled
			mayAllocate := left.fromStack && right.aligned && !isIndex &&
				l.stack.kind == movedStack && (l.stack.uses[f] == unpublished || l.stack.switches)
			mayBeAddress := uint32(1)
			if right.constant != 0 || right.scaled || right.rounded && !right.fromStack {
				mayBeAddress = 0
			}
			switch {
			case i.Op == op.GlobalGet && i.Index == stackPointer:
				e.Replace(i, e.Asm().GetGlobal(stackPointer)) // The shorter encoding makes up for the size of the checks.
			case i.Op == op.GlobalSet && i.Index == stackPointer:
				e.Replace(i, e.Asm().SetGlobal(stackPointer))
				if !isRelease && !l.stack.switches {
					e.Insert(i.End, l.appendBelowLimit(e.Asm().GetGlobal(stackPointer)).Op(failIf...))
				}
			case i.Op == op.I32Sub && left.fromStack && right.constant <= 0 && isAllocation(e.Code, i.End) && !l.stack.switches:
				e.Replace(i, e.Asm().Call(allocate))
			case i.Op == op.I32Sub && mayAllocate:
				e.Replace(i, e.Asm().I32(mayBeAddress).Call(allocateIfLikely))
			case i.Op == op.I32Add && mayAllocate && right.constant < 0:
				e.Replace(i, e.Asm().Op(op.Drop).I32(uint32(-right.constant)).I32(mayBeAddress).Call(allocateIfLikely))
			}
			isRelease = i.Op == op.I32Add && right.constant > 0
			flow.step(i)
		}
	})
}

// hasHighStack reports whether the addresses of the stack can be negative as signed numbers.
func (l *linker) hasHighStack() bool {
	return l.stack.kind == movedStack && l.size > wasm.MaxSignedPages
}

// appendBelowLimit appends a test of whether an address is too low for the stack. Unless the stack is high, an address
// that has passed 0 is negative.
func (l *linker) appendBelowLimit(b asm) asm {
	switch {
	case l.savesCalls && l.hasThreads: // Their stacks can be high. The addition moves invalid addresses below all others.
		const invalid = 1<<32 - MaxMemory
		return b.I32(invalid).Op(op.I32Add).GetGlobal(l.stack.limit).I32(invalid).Op(op.I32Add, op.I32LessU)
	case l.stack.kind == firstStack && !l.savesCalls:
		return b.I32(0).Op(op.I32LessS)
	case l.hasHighStack():
		return b.GetGlobal(l.stack.limit).Op(op.I32LessU)
	}
	return b.GetGlobal(l.stack.limit).Op(op.I32LessS)
}

// addStackAllocators adds two functions that subtract a size from an address. The first checks the result, and also
// refuses a size so large that it could lead to a valid address. The second does so only if its operands suit an
// allocation: both are aligned, the address is in the free part of a moved stack, and the size is not slightly
// negative. If its third parameter is 1, the size must not be an address in that stack either.
func (l *linker) addStackAllocators(failIf asm) (certain, ifLikely uint32) {
	const address, size, mayBeAddress = 0, 1, 2
	const slightlyNegative = 1<<32 - 1<<20
	signature := wasmbin.Signature{Params: i32 + i32, Results: i32}
	difference := asm{}.Get(address).Get(size).Op(op.I32Sub)
	wraps := asm{}.Get(size).I32(0).Op(op.I32LessS)
	if l.hasHighStack() {
		wraps = asm{}.Get(size).Get(address).Op(op.I32GreaterU)
	}
	b := l.appendBelowLimit(slices.Clone(difference)).Op(wraps...).Op(op.I32Or)
	certain = l.AddFunction(signature, b.Op(failIf...).Op(difference...).Body())

	b = slices.Clone(difference) // Each branch returns it.
	b = b.Get(address).Get(size).Op(op.I32Or).I32(stackAlign-1).Op(op.I32And, op.BrIf, 0)
	b = l.appendBelowLimit(b.Get(address)).Op(op.BrIf, 0)
	b = b.Get(address).GetGlobal(stackPointer).Op(op.I32GreaterU, op.BrIf, 0)
	b = b.Get(size).I32(slightlyNegative).Op(op.I32GreaterU, op.BrIf, 0)
	b = l.appendBelowLimit(b.Get(size)).Get(size).GetGlobal(stackPointer)
	b = b.Op(op.I32GreaterU, op.I32Or, op.I32IsZero).Get(mayBeAddress).Op(op.I32And, op.BrIf, 0)
	signature.Params += i32
	return certain, l.AddFunction(signature, b.Op(op.Drop).Get(address).Get(size).Call(certain).Body())
}
