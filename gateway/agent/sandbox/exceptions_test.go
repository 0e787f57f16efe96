package sandbox

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A thrower generates a program with nested exceptions of both encodings, together with a model of it in Go. The program
// mixes the path that it takes into a global, and exits with that as its status.
type thrower struct {
	t     *rapid.T
	m     *wasmbin.Module
	trace uint32
}

// An ending says how a statement of the model has ended.
type ending struct {
	kind         byte // 0, op.Br, op.Throw or, for an exit, op.Return
	blocks       int  // the number of blocks that a branch or a delegated exception passes first
	tag, payload uint32
}

// A statement has its code and its model. The model gets the exceptions of the enclosing handlers, innermost last.
type statement struct {
	code wasmbin.Asm
	run  func(caught []ending) ending
}

// Each letter of a scope describes an enclosing block, innermost last.
const plainBlock, handlerBlock, valueBlock = "b", "h", "v"

var mixIntoTrace = wasmbin.Asm{}.GetGlobal(0).I32(31).Op(op.I32Mul, op.I32Add).SetGlobal(0)

func (g *thrower) mix(v uint32)      { g.trace = 31*g.trace + v }
func (g *thrower) draw(n int) uint32 { return uint32(rapid.IntRange(0, n-1).Draw(g.t, "choice")) }

// leaveBlock returns the ending of a block whose content has ended with e.
func (e ending) leaveBlock() ending {
	if e.kind == op.Br && e.blocks == 0 {
		return ending{}
	}
	e.blocks = max(e.blocks-1, 0)
	return e
}

func (g *thrower) sequence(scope string, depth int) statement {
	mark := 1 + g.draw(1000)
	first, second := g.statement(scope, depth), g.statement(scope, depth-1)
	code := slices.Concat(first.code, wasmbin.Asm{}.I32(mark), mixIntoTrace, second.code)
	return statement{code: code, run: func(caught []ending) ending {
		if e := first.run(caught); e.kind != 0 {
			return e
		}
		g.mix(mark)
		return second.run(caught)
	}}
}

func (g *thrower) statement(scope string, depth int) statement {
	if depth > 0 {
		return []func(string, int) statement{g.tryCatch, g.tryTable, g.call, g.delegate}[g.draw(4)](scope, depth-1)
	}
	label := g.draw(len(scope))
	target := scope[:len(scope)-int(label)]
	var e ending
	var code wasmbin.Asm
	switch choice := g.draw(12); {
	case choice%4 == 0:
		e = ending{kind: op.Throw, tag: g.draw(2), payload: -g.draw(9)}
		code = code.I32(e.payload).Index(op.Throw, e.tag)
	case choice%4 == 1 && strings.HasSuffix(target, handlerBlock):
		rethrow := func(caught []ending) ending { return caught[strings.Count(target, handlerBlock)-1] }
		return statement{code: code.Index(op.Rethrow, label), run: rethrow}
	case choice%4 == 2 && !strings.HasSuffix(target, valueBlock):
		e = ending{kind: op.Br, blocks: int(label)}
		code = code.I32(1).Op([][]byte{{op.Br}, {op.BrIf}, {op.BrTable, 0}}[choice/4]...).U32(label)
	case choice == 7:
		e = ending{kind: op.Return}
		code = code.I32(0).Call(0)
	}
	return statement{code: code, run: func([]ending) ending { return e }}
}

func (g *thrower) call(_ string, depth int) statement {
	body := g.sequence(plainBlock, depth)
	f := g.m.AddFunction(wasmbin.Signature{}, body.code.Body(wasmbin.Locals{Count: 1, Type: wasmbin.ExnRef}))
	return statement{code: wasmbin.Asm{}.Call(f), run: func([]ending) ending { return body.run(nil).leaveBlock() }}
}

func (g *thrower) tryCatch(scope string, depth int) statement {
	body := g.sequence(scope+plainBlock, depth)
	some, all := g.sequence(scope+handlerBlock, depth), g.sequence(scope+handlerBlock, depth-1)
	tag, catchesAll := g.draw(2), g.draw(2) == 0
	code := wasmbin.Asm{op.Try, op.Void}.Op(body.code...).Index(op.Catch, tag).Op(mixIntoTrace...).Op(some.code...)
	if catchesAll {
		code = code.Op(op.CatchAll).Op(all.code...)
	}
	return statement{code: code.Op(op.End), run: func(caught []ending) ending {
		e := body.run(caught)
		switch {
		case e.kind != op.Throw || e.blocks > 0:
		case e.tag == tag:
			g.mix(e.payload)
			e = some.run(append(caught, e))
		case catchesAll:
			e = all.run(append(caught, e))
		}
		return e.leaveBlock()
	}}
}

func (g *thrower) delegate(scope string, depth int) statement {
	body := g.sequence(scope+plainBlock, depth)
	label := g.draw(len(scope))
	code := wasmbin.Asm{op.Try, op.Void}.Op(body.code...).Index(op.Delegate, label)
	return statement{code: code, run: func(caught []ending) ending {
		e := body.run(caught)
		if e.kind == op.Throw && e.blocks == 0 {
			e.blocks = 1 + int(label)
		}
		return e.leaveBlock()
	}}
}

// tryTable catches the tag 0. It takes a reference to any other exception, runs a statement, and throws it again.
func (g *thrower) tryTable(scope string, depth int) statement {
	const catch, catchAllRef = 0, 3
	body := g.sequence(scope+plainBlock+valueBlock+valueBlock+plainBlock, depth)
	cleanup := g.call("", depth-1)
	code := wasmbin.Asm{op.Block, op.Void, op.Block, wasmbin.I32, op.Block, wasmbin.ExnRef}
	code = code.Op(op.TryTable, op.Void, 2, catch, 0, 1, catchAllRef, 0).Op(body.code...).Op(op.End, op.Br, 2, op.End)
	code = code.Tee(0).Op(op.RefIsNull).Op(mixIntoTrace...).Op(cleanup.code...).Get(0).Op(op.ThrowRef, op.End)
	return statement{code: code.Op(mixIntoTrace...).Op(op.End), run: func(caught []ending) ending {
		e := body.run(caught)
		switch {
		case e.kind != op.Throw || e.blocks > 0:
			return e.leaveBlock().leaveBlock().leaveBlock().leaveBlock()
		case e.tag == 0:
			g.mix(e.payload)
			return ending{}
		}
		g.mix(0)
		return cmp.Or(cleanup.run(nil), e)
	}}
}

// program returns a program and the cause with which it must fail, or "" if it must succeed.
func (g *thrower) program() (program []byte, cause string) {
	const failing = 1 << 30
	oneValue := wasmbin.Signature{Params: i32}
	g.m = &wasmbin.Module{Types: []wasmbin.Signature{oneValue}, Tags: []uint32{0, 0}, Memory: &wasmbin.Size{Min: 1}}
	g.m.Imports = []wasmbin.Import{{Module: "wasi_snapshot_preview1", Name: "proc_exit"}}
	g.m.AddVariable(wasmbin.I32)
	exit := wasmbin.Asm{}.GetGlobal(0).I32(failing).Op(op.I32Or).Call(0)
	main := g.call("", 3)
	g.m.SetExport("_start", wasmbin.FunctionKind, g.m.AddFunction(wasmbin.Signature{}, main.code.Op(exit...).Body()))
	report := wasmbin.Asm{}.Get(0).Op(mixIntoTrace...).Op(exit...).Body()
	g.m.SetExport("shardy_uncaught", wasmbin.FunctionKind, g.m.AddFunction(oneValue, report))
	switch e := main.run(nil); e.kind {
	case op.Return:
		return g.m.Encode(), ""
	case op.Throw:
		g.mix(e.payload)
		cause = ", after an exception that it did not catch"
	}
	return g.m.Encode(), fmt.Sprintf("exit status %d%s", int32(g.trace|failing), cause)
}

func TestLoweredExceptionsTakeThePathOfTheModel(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.SkipRace(t)
	t.Parallel()
	s := open(t, Config{})
	rapid.Check(t, func(t *rapid.T) {
		program, want := (&thrower{t: t}).program()
		form, err := link.Prepare(program, false)
		if err != nil {
			t.Fatal(err)
		}
		name := wasm.Name(form.Metered)
		if err := s.Load(t.Context(), name, form.Metered); err != nil {
			t.Fatal(err)
		}
		got, err := s.Run(t.Context(), Task{Module: name, FuelLimit: 1e9})
		if err != nil || got.Detail != want {
			t.Fatalf("got %q, %v; want %q", got.Detail, err, want)
		}
	})
}
