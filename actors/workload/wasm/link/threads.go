package link

import (
	"github.com/shardy-network/orchestrator/actors/workload/wasm/internal/resume"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/memory64"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// A lowered program can move its open calls from the engine's stack to the low end of the stack in its memory, from which
// package resume continues them one at a time. That serves two purposes. A deep recursion moves its calls before the engine's
// stack is full, and a thread does so before another one continues. docs/reference/modules.md describes the interface.

const (
	// firstStackBottom is the address at which the calls of the first thread are saved. A stray access through a null
	// pointer seldom reaches it.
	firstStackBottom = 4096
	// threadPages are added to the default memory of a program with threads, for their stacks.
	threadPages = 2048
	// slotBytesPerFrame is added to the estimate of each frame, for the locals in which package resume keeps operands.
	slotBytesPerFrame = 128

	fullStackNote = "stack overflow: the calls and their variables exceed the stack; link with -Wl,-z,stack-size=BYTES, " +
		"or for another thread than the first, add --env SHARDY_THREAD_STACK=SIZE, such as 32M"
	unsavedNote = "a thread cannot wait here, because this is an initialiser, or an open function is too complex to be suspended"
)

var switchSignature = wasmbin.Signature{Params: i32 + i32 + i32 + i32}

// canSaveCalls reports whether a lowered program can move its calls. The function of sharedExport would run before the start,
// and the job of an initialiser has no wrapper.
func (l *linker) canSaveCalls() bool {
	_, runsEarly := l.Export(sharedExport)
	return !runsEarly && !l.initialising
}

// addStacks sets l.stacks, and implements memory64.SwitchImport.
func (l *linker) addStacks() {
	s := &l.stacks
	if !l.savesCalls {
		if l.hasThreads { // The host of the network interpreter cannot fail with a note.
			l.implement(memory64.IsSwitch, l.appendFailure(nil, unsavedNote))
		}
		return
	}
	s.Pointer = stackPointer
	s.Limit = l.stack.limit
	s.Current = l.AddVariable(wasmbin.I32)
	s.Wanted = l.AddVariable(wasmbin.I32)
	s.Entry = l.AddVariable(wasmbin.I32)
	s.Handler = l.AddVariable(wasmbin.I32)
	s.Timer = l.AddVariable(wasmbin.I64)
	l.Globals[s.Current].Init = asm{}.I32(firstStackBottom)
	l.Globals[s.Limit].Init = asm{}.I32(firstStackBottom + resume.StackReserve)
	s.Yield = l.AddFunction(wasmbin.Signature{}, asm{}.Body())

	call := asm{op.Unreachable}
	if l.hasThreads && len(l.Tables) > 0 && l.Tables[0].Type == wasmbin.FuncRef {
		call = asm{}.Get(0).Index(op.CallIndirect, l.TypeIndex(wasmbin.Signature{})).U32(0)
		s.Preemptible = append([]byte{}, l.CustomData(memory64.PreemptibleSection)...)
	}
	s.Call = l.AddFunction(wasmbin.Signature{Params: i32}, call.Body())
	l.implement(memory64.IsSwitch, l.switchCode())
}

func (l *linker) switchCode() asm {
	const stack, entry, fuel, handler = 0, 1, 2, 3
	s := &l.stacks
	b := asm{}.Get(entry).SetGlobal(s.Entry).Get(handler).SetGlobal(s.Handler)
	b = b.GetGlobal(l.startFuel).Call(l.fuelQuery()).Op(op.I64Sub).Get(fuel).Op(op.I64ExtendU, op.I64Add)
	b = b.I64(0).Get(fuel).Op(op.Select).SetGlobal(s.Timer)
	b = b.Get(stack).I32(firstStackBottom).Get(stack).Op(op.Select).SetGlobal(s.Wanted)
	b = b.Call(s.Yield).GetGlobal(s.Wanted).Op(op.If, op.Void)
	return l.appendFailure(b, unsavedNote).Op(op.End)
}

// addCallSaver adds the function that moves the open calls to the current stack. If one of them cannot be saved, they all
// stay, and the limit on their depth applies.
func (l *linker) addCallSaver(limit uint32) uint32 {
	s := &l.stacks
	b := asm{}.GetGlobal(s.Current).SetGlobal(s.Wanted).Call(s.Yield).I32(0).SetGlobal(s.Wanted)
	return l.AddFunction(wasmbin.Signature{}, l.trapBeyond(b, limit).Body())
}

// describeStacks returns l.stacks with the final indices of its functions, or nil if the program has none.
func (l *linker) describeStacks() *resume.Stacks {
	if !l.savesCalls {
		return nil
	}
	s := l.stacks
	s.Yield = l.finalIndex(s.Yield)
	s.Call = l.finalIndex(s.Call)
	s.Overflow = l.finalIndex(l.stack.overflow)
	return &s
}
