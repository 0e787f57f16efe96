package link

import (
	"bytes"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// An exception consists of its tag and at most one i32, which is all that compilers throw. While it is in flight, the
// two are in globals. A reference to it is an i64 with the reason for unwinding in its upper half, so null is 0. A try
// block of either encoding becomes:
//
//	block             ;; the target of branches to the try block
//	  block           ;; the target of exceptions
//	    BODY
//	    br 1
//	  end
//	  if TAG MATCHES  ;; once for each handler
//	    HANDLER
//	    br 1
//	  end
//	  UNWIND FURTHER
//	end

// uncaughtExport is the name of an optional function of a program. It receives the value of an exception that has left
// the program, and reports it. Without it, the linker calls the function with which clang calls std::terminate.
const (
	uncaughtExport = "shardy_uncaught"
	clangTerminate = "__clang_call_terminate"
	uncaughtNote   = "an exception that it did not catch"
)

// LowerExceptions returns a program in WebAssembly 2.0, for an engine that has its own WASI. An exception that the
// program does not catch is reported, and ends in a trap.
func LowerExceptions(program []byte) ([]byte, error) {
	return wasmbin.CatchAs[wasm.Error](func() []byte {
		l := newLinker(program)
		l.validate()
		l.unwinding = l.AddVariable(wasmbin.I32)
		l.payload = l.AddVariable(wasmbin.I32)
		l.unwind()
		start, _ := l.procedure("_start")
		body := l.appendUncaught(asm{}.Call(start), nil).Body()
		l.SetExport("_start", wasmbin.FunctionKind, l.AddFunction(wasmbin.Signature{}, body))
		return l.Encode()
	})
}

func (l *linker) checkTags() {
	for tag := range l.Tags {
		if payload := l.Payload(uint32(tag)); payload != "" && payload != i32 {
			wasmbin.Fail(wasm.ErrUnsupported, "exceptions can carry only one i32, but tag %d has other values", tag)
		}
	}
	if l.isGo && l.UsesExceptions {
		wasmbin.Fail(wasm.ErrUnsupported, "a Go program cannot use exceptions")
	}
}

// appendUncaught appends code that fails the job if an exception has left the program. Like a native terminate
// handler, the function that reports it may exit instead. The code in note runs first.
func (l *linker) appendUncaught(b, note asm) asm {
	b = b.GetGlobal(l.unwinding).I32(exiting).Op(op.I32GreaterU, op.If, op.Void).Op(note...)
	if report, ok := l.exceptionReporter(); ok {
		b = b.I32(running).SetGlobal(l.unwinding).GetGlobal(l.payload).Call(report)
		b = b.GetGlobal(l.unwinding).I32(exiting).Op(op.I32Equal, op.BrIf, 0)
	}
	return b.Op(op.Unreachable, op.End)
}

func (l *linker) exceptionReporter() (uint32, bool) {
	want := wasmbin.Signature{Params: i32}
	if f, ok := l.ExportedFunction(uncaughtExport, want); ok {
		return f, true
	}
	names := l.FunctionNames()
	for f := range l.IndexOf(l.own) {
		if names[f] == clangTerminate && l.SignatureOf(f) == want {
			return f, true
		}
	}
	return 0, false
}

// lower replaces an instruction that concerns exceptions, and corrects labels for the blocks that this adds.
func (u *unwinder) lower(i *wasmbin.Instruction) {
	b := u.e.Asm()
	switch i.Op {
	case op.Block, op.Loop, op.If, op.Try, op.TryTable:
		b = u.open(b, i)
	case op.Catch, op.CatchAll:
		b = u.catch(b, wasmbin.Handler{All: i.Op == op.CatchAll, Tag: i.Index})
	case op.End, op.Delegate:
		b = u.close(b, i.Index)
	case op.Throw, op.Rethrow, op.ThrowRef:
		b = u.appendUnwind(u.throw(b, i), u.scope(0).pad)
	case op.Br, op.BrIf:
		b = b.Index(i.Op, u.relabel(i.Index))
	case op.BrTable:
		b = b.Index(i.Op, uint32(len(u.e.Labels)-1))
		for _, label := range u.e.Labels {
			b = b.U32(u.relabel(label))
		}
	case op.RefIsNull:
		if bytes.HasSuffix(u.types.Operands, []byte{wasmbin.ExnRef}) {
			b = b.Op(op.I64IsZero)
		}
	case op.RefNull:
		if i.Type == wasmbin.ExnRef {
			b = b.I64(0)
		}
	case op.SelectTyped:
		if i.Type == wasmbin.ExnRef {
			b = b.Op(op.Select)
		}
	}
	if len(b) > 0 {
		u.e.Replace(i, b)
	}
}

func (u *unwinder) open(b asm, i *wasmbin.Instruction) asm {
	u.height++
	s := scope{label: u.height, pad: u.scope(0).pad, caught: u.scope(0).caught}
	s.isTry = i.Op == op.Try || i.Op == op.TryTable
	if i.Op == op.TryTable {
		s.handlers = u.e.Handlers
	}
	if s.isTry {
		u.height++
		s.pad = u.height
		b = b.Op(op.Block).Signed(u.lowerType(blockType{original: i.Value})).Op(op.Block)
	} else {
		b = b.Op(i.Op)
	}
	u.scopes = append(u.scopes, s)
	return b.Signed(u.lowerType(blockType{original: i.Value, withoutResults: s.isTry}))
}

type blockType struct {
	original       int64
	withoutResults bool
}

// lowerType remembers its results, because a type can have thousands of values and a block has only three bytes.
func (u *unwinder) lowerType(t blockType) int64 {
	lowered, ok := u.blockTypes[t]
	if !ok {
		signature := u.BlockSignature(t.original).WithoutExceptions()
		if t.withoutResults {
			signature.Results = ""
		}
		lowered = u.BlockType(signature)
		u.blockTypes[t] = lowered
	}
	return lowered
}

// catch ends the body of a try block or its previous handler, and begins a handler.
func (u *unwinder) catch(b asm, h wasmbin.Handler) asm {
	s := u.scope(0)
	s.pad = u.scope(1).pad
	s.caught = u.scope(1).caught + 1
	h.WithRef = true // A rethrow may need it after other exceptions have been thrown.
	return u.appendMatch(b.Op(op.Br, 1, op.End), h).Set(u.savedLocal(s.caught))
}

// close ends a block. If it is a try block, exceptions that it does not handle go to the scope with the given label.
func (u *unwinder) close(b asm, label uint32) asm {
	s := *u.scope(0)
	u.scopes = u.scopes[:len(u.scopes)-1]
	if s.isTry {
		b = b.Op(op.Br, 1, op.End)
		for _, h := range s.handlers {
			b = u.appendMatch(b, h).Index(op.Br, u.relabel(h.Label)).Op(op.End)
		}
		u.height--
		b = u.appendUnwind(b, u.scope(label).pad)
	}
	u.height--
	return b.Op(op.End)
}

// appendMatch opens a block that runs if a handler applies, ends the unwinding, and pushes the handler's values. No
// handler applies to an exit, so that exit runs no destructors of locals, as in a native program.
func (u *unwinder) appendMatch(b asm, h wasmbin.Handler) asm {
	b = b.GetGlobal(u.unwinding)
	if h.All {
		b = b.I32(exiting).Op(op.I32NotEqual, op.If, op.Void)
	} else {
		b = b.I32(firstTag+h.Tag).Op(op.I32Equal, op.If, op.Void)
	}
	if !h.All && u.Payload(h.Tag) != "" {
		b = b.GetGlobal(u.payload)
	}
	if h.WithRef {
		b = b.GetGlobal(u.unwinding).Op(op.I64ExtendU).I64(32).Op(op.I64Shl)
		b = b.GetGlobal(u.payload).Op(op.I64ExtendU, op.I64Or)
	}
	return b.I32(running).SetGlobal(u.unwinding)
}

// throw appends code that puts the exception of an instruction into the globals.
func (u *unwinder) throw(b asm, i *wasmbin.Instruction) asm {
	var reference uint32
	switch i.Op {
	case op.Throw:
		if u.Payload(i.Index) != "" {
			b = b.SetGlobal(u.payload)
		}
		return b.I32(firstTag + i.Index).SetGlobal(u.unwinding)
	case op.Rethrow:
		reference = u.savedLocal(u.scope(i.Index).caught)
	case op.ThrowRef:
		reference = u.savedLocal(u.scope(0).caught + 1)
		b = b.Tee(reference).Op(op.I64IsZero, op.If, op.Void, op.Unreachable, op.End)
	}
	b = b.Get(reference).Op(op.I32Wrap).SetGlobal(u.payload)
	return b.Get(reference).I64(32).Op(op.I64ShrU, op.I32Wrap).SetGlobal(u.unwinding)
}

// savedLocal returns the local for the exception of a handler, whose nesting is counted from 1.
func (u *unwinder) savedLocal(nesting int) uint32 {
	for len(u.saved) < nesting {
		u.saved = append(u.saved, u.e.AddLocals(1, wasmbin.I64))
	}
	return u.saved[nesting-1]
}
