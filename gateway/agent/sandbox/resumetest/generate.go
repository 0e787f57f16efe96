package resumetest

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

type asm = wasmbin.Asm

// A generated program has one global of each numeric type, and these.
const (
	digestGlobal = numericTypes + iota // a hash of the values that the program has observed
	stepsGlobal                        // the calls and conditional branches that remain in this round
	roundsGlobal
)

// These are the indices of its functions.
const (
	writeImport = iota
	clockImport
	depthImport
	stepFunction // takes a step, and reports whether there was one
	mixFunction  // adds an i64 to the digest
	firstFunction
)

const (
	numericTypes  = 5
	functions     = 6
	localsPerType = 3
	memoryPages   = 2
)

// A generator writes a program with the code that compilers seldom emit: operands that stay on the stack during calls,
// loops and branches, blocks with several parameters and results, exceptions, and NaNs in scalars and vectors.
type generator struct {
	*rand.Rand
	m      *wasmbin.Module
	params string   // of the current function
	labels []string // the types that each open block takes, innermost last
}

// Generate returns a random job. With every third seed, some functions hold a reference and cannot be saved. With
// every fourth, the program passes for a Python runtime, of which only some functions become resumable.
func Generate(t testing.TB, seed uint64) Job {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), m: newModule()}
	var table []uint32
	names := asm{}.U32(functions)
	for n := range functions {
		f := g.m.AddFunction(wasmbin.Signature{Params: g.types(), Results: g.types()}, nil)
		table = append(table, f)
		names = names.U32(f).Text([]string{"PyObject_Call", "PyObject_Call", "other"}[n%3])
	}
	g.m.AddTable(table)
	g.m.Custom = []wasmbin.Custom{{Name: wasmbin.NameSection, Data: asm{1}.Sized(names)}}
	for _, f := range table {
		g.m.Functions[int(f)-len(g.m.Imports)].Body = g.function(g.m.SignatureOf(f), seed%3 == 2 && f%3 == 0)
	}
	g.m.SetExport("_start", wasmbin.FunctionKind, g.m.AddFunction(wasmbin.Signature{}, g.start()))
	g.m.Data = []wasmbin.Segment{{Address: 5000, Bytes: g.bytes(30_000)}}
	settings := link.Settings{Memory: 5 << 20}
	if seed%4 == 3 {
		settings.Files = []link.File{{Name: "lib.zip"}}
	}
	j := NewJob(t, g.m.Encode(), settings)
	j.Shared = g.bytes(g.IntN(20_000))
	j.Chunk = g.bytes(g.IntN(10_000))
	return j
}

func newModule() *wasmbin.Module {
	const wasi = "wasi_snapshot_preview1"
	i32, i64 := wasmbin.Types(wasmbin.I32), wasmbin.Types(wasmbin.I64)
	m := &wasmbin.Module{Memory: &wasmbin.Size{Min: memoryPages}}
	returningI32 := func(params string) uint32 { return m.TypeIndex(wasmbin.Signature{Params: params, Results: i32}) }
	m.Imports = []wasmbin.Import{
		{Module: wasi, Name: "fd_write", Type: returningI32(i32 + i32 + i32 + i32)},
		{Module: wasi, Name: "clock_time_get", Type: returningI32(i32 + i64 + i32)},
		{Module: "shardy", Name: "call_depth_left", Type: returningI32("")},
	}
	m.Tags = []uint32{m.TypeIndex(wasmbin.Signature{Params: i32})}
	for n := range byte(numericTypes) {
		m.AddVariable(wasmbin.V128 + n)
	}
	for _, t := range []byte(i64 + i32 + i32) {
		m.AddVariable(t)
	}
	m.AddFunction(wasmbin.Signature{Results: i32}, countDown(nil, stepsGlobal).Body())
	mix := asm{}.GetGlobal(digestGlobal).I64(0x5851f42d4c957f2d).Op(op.I64Mul).Get(0).Op(op.I64Add).I64(1).Op(op.I64Add)
	m.AddFunction(wasmbin.Signature{Params: i64}, mix.SetGlobal(digestGlobal).Body())
	return m
}

func countDown(b asm, global uint32) asm {
	return b.GetGlobal(global).I32(1).Op(op.I32Sub).SetGlobal(global).GetGlobal(global).I32(0).Op(op.I32GreaterS)
}

// bytes returns data in which many floats are zeros, or NaNs with a payload.
func (g *generator) bytes(n int) (b []byte) {
	for len(b) < n {
		b = binary.LittleEndian.AppendUint32(b, []uint32{0, g.Uint32(), g.Uint32() | 0x7ff00000}[g.IntN(3)])
	}
	return b[:n]
}

func (g *generator) valueType() byte { return wasmbin.V128 + byte(g.IntN(numericTypes)) }

func (g *generator) types() (types string) {
	for range g.IntN(4) {
		types += wasmbin.Types(g.valueType())
	}
	return types
}

// body also declares unused locals, which give a recursive function enough of the engine's stack to be resumable.
func body(b asm) []byte {
	var locals []wasmbin.Locals
	for n := range byte(numericTypes) {
		locals = append(locals, wasmbin.Locals{Count: localsPerType, Type: wasmbin.V128 + n})
	}
	return b.Body(append(locals, wasmbin.Locals{Count: 50, Type: wasmbin.I32})...)
}

// start calls every function in each of several rounds, and then prints the memory with the digest.
func (g *generator) start() []byte {
	g.params = ""
	b := asm{}.I32(8).SetGlobal(roundsGlobal).Op(op.Loop, op.Void)
	for n := range uint32(functions) {
		b = b.I32(20).SetGlobal(stepsGlobal).Op(op.Try, op.Void)
		b = g.call(b, n, 0).Op(op.CatchAll, op.End)
	}
	b = countDown(b, roundsGlobal).Op(op.BrIf, 0, op.End)
	b = b.I32(0).I64(memoryPages<<16<<32).Store(wasmbin.I64, 0).I32(0).GetGlobal(digestGlobal).Store(wasmbin.I64, 8)
	return body(b.I32(1).I32(0).I32(1).I32(0).Call(writeImport).Op(op.Drop))
}

func (g *generator) function(s wasmbin.Signature, withReference bool) []byte {
	g.params = s.Params
	g.labels = []string{s.Results}
	var b asm
	if withReference {
		b = b.Zero(wasmbin.FuncRef)
	}
	b = b.Call(stepFunction).Op(op.I32IsZero, op.If, op.Void)
	b = g.values(b, s.Results, 0).Op(op.Return, op.End)
	for range 6 {
		b = g.statement(b, 3)
	}
	if withReference {
		b = b.Op(op.Drop)
	}
	return body(g.values(b, s.Results, 1))
}

func (g *generator) local(t byte) uint32 {
	if param := strings.IndexByte(g.params, t); param >= 0 && g.IntN(3) == 0 {
		return uint32(param)
	}
	return uint32(len(g.params) + int(t-wasmbin.V128)*localsPerType + g.IntN(localsPerType))
}

// draw appends a number that the digest determines.
func draw(b asm, mask uint32) asm {
	return b.I64(0).Call(mixFunction).GetGlobal(digestGlobal).I64(40).Op(op.I64ShrU, op.I32Wrap).I32(mask).Op(op.I32And)
}

func condition(b asm) asm { return draw(b, 1).Call(stepFunction).Op(op.I32And) }
func address(b asm) asm   { return draw(b, 1<<16-4) }

// operations has binary operations of each type. Those of floats are add, mul and div.
var operations = map[byte][]asm{
	wasmbin.I32: {{op.I32Sub}, {op.I32Xor}, asm{}.I32(1).Op(op.I32Or, op.I32RemU)},
	wasmbin.I64: {{op.I64Sub}, {op.I64Mul}},
	wasmbin.F32: {{0x92}, {0x94}, {0x95}},
	wasmbin.F64: {{0xa0}, {0xa2}, {0xa3}},
	wasmbin.V128: {
		{op.Vector, 0xe4, 1}, {op.Vector, 0xe6, 1}, {op.Vector, 0xe7, 1}, {op.Vector, 0xf0, 1}, {op.Vector, 0xf3, 1},
	},
}

// values appends code that pushes values of some types.
func (g *generator) values(b asm, types string, depth int) asm {
	for _, t := range []byte(types) {
		one := wasmbin.Types(t)
		switch n := g.IntN(10); {
		case n < 4 && depth >= 0:
			b = g.values(b, one+one, depth-2).Op(operations[t][g.IntN(len(operations[t]))]...)
		case n == 4 && depth > 0:
			b = g.block(b, one, depth-1)
		case n == 5 && depth > 0:
			b = condition(g.values(b, one+one, depth-1)).Op(op.Select).Tee(g.local(t))
		case n == 6:
			b = b.GetGlobal(uint32(t - wasmbin.V128))
		case n == 7, n == 8:
			b = address(b).Load(t, 0)
		default:
			b = b.Get(g.local(t))
		}
		if depth > 0 && g.IntN(2) == 0 {
			b = g.statement(b, depth-1)
		}
	}
	return b
}

// consume appends code that pops values of some types.
func (g *generator) consume(b asm, types string) asm {
	for _, t := range slices.Backward([]byte(types)) {
		local := g.local(t)
		b = b.Set(local)
		switch g.IntN(6) {
		case 0:
			b = b.Get(local).SetGlobal(uint32(t - wasmbin.V128))
		case 1:
			b = address(b).Get(local).Store(t, 0)
		case 2, 3:
			b = b.I32(0).Get(local).Store(t, 0).I32(0).Load(wasmbin.I64, 0).Call(mixFunction)
		}
	}
	return b
}

func (g *generator) call(b asm, n uint32, depth int) asm {
	s := g.m.SignatureOf(firstFunction + n)
	b = g.values(b, s.Params, depth)
	if g.IntN(2) == 0 {
		return g.consume(b.Call(firstFunction+n), s.Results)
	}
	return g.consume(b.I32(n).Index(op.CallIndirect, g.m.TypeIndex(s)).U32(0), s.Results)
}

func (g *generator) statement(b asm, depth int) asm {
	types := g.types()
	switch n := g.IntN(12); {
	case n < 4 && depth > 0:
		return g.consume(g.block(b, types, depth-1), types)
	case n < 7:
		return g.call(b, g.Uint32N(functions), depth-1)
	case n == 7:
		return g.branch(b, g.IntN(len(g.labels)))
	case n == 8:
		b = b.I32(1).I64(0).I32(0).Call(clockImport).Load(wasmbin.I64, 0).Call(mixFunction)
		return b.Call(depthImport).Op(op.I64ExtendU).Call(mixFunction)
	}
	return g.consume(g.values(b, types, depth), types)
}

// branch appends a conditional branch to an open block, or a throw.
func (g *generator) branch(b asm, block int) asm {
	types := g.labels[block]
	label := uint32(len(g.labels) - 1 - block)
	if g.IntN(2) == 0 {
		return g.consume(condition(g.values(b, types, 0)).Index(op.BrIf, label), types)
	}
	b = g.values(condition(b).Op(op.If, op.Void), g.types()+types, 0)
	switch g.IntN(5) {
	case 0:
		b = address(b).Index(op.Throw, 0)
	case 1, 2:
		b = b.Index(op.Br, label+1)
	default:
		b = draw(b, 1).Op(op.BrTable, 1).U32(label + 1).U32(uint32(len(g.labels) - slices.Index(g.labels, types)))
	}
	return g.call(b, 0, 0).Op(op.End) // This call is unreachable.
}

func (g *generator) block(b asm, results string, depth int) asm {
	s := wasmbin.Signature{Params: g.types(), Results: results}
	opcode := []byte{op.Block, op.Loop, op.Loop, op.If, op.Try}[g.IntN(5)]
	b = g.values(b, s.Params, 0)
	if opcode == op.If {
		b = condition(b)
	}
	b = b.Op(opcode).Signed(g.m.BlockType(s))
	own := len(g.labels)
	g.labels = append(g.labels, results)
	if opcode == op.Loop {
		g.labels[own] = s.Params
	}
	arm := func(b asm, params string) asm {
		return g.values(g.branch(g.consume(g.statement(b, depth), params), own), results, depth-1)
	}
	b = arm(b, s.Params)
	switch {
	case opcode == op.If && s.Params != results:
		b = arm(b.Op(op.Else), s.Params)
	case opcode == op.Try:
		b = condition(arm(b.Op(op.Catch, 0), wasmbin.Types(wasmbin.I32))).Op(op.If, op.Void, op.Rethrow, 1, op.End)
	}
	g.labels = g.labels[:own]
	return b.Op(op.End)
}
