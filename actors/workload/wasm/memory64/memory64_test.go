package memory64

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
)

// These are the locals of a generated function. The first three hold addresses, and all but the last are parameters.
const (
	addresses = 3
	choices   = 3 // decides the branches
	sum       = 4
)

// A generator writes code whose addresses are often valid, and often valid only in their lower halves.
type generator struct{ *rand.Rand }

func (g generator) local() uint32 { return uint32(g.IntN(addresses)) }

func (g generator) address(b asm, depth int) asm {
	if depth == 0 {
		return b.Get(g.local())
	}
	switch g.IntN(16) {
	case 0:
		return b.I64([]int64{0, 64, 128, 1 << 32}[g.IntN(4)])
	case 1, 2:
		return g.address(b, depth-1).I64([]int64{8, -8, 1 << 32, -1 << 32}[g.IntN(4)]).Op([]byte{op.I64Add, op.I64Sub}[g.IntN(2)])
	case 3:
		return g.address(b, depth-1).I64([]int64{0xff, -1, 1<<33 - 1}[g.IntN(3)]).Op(op.I64And)
	case 4:
		return g.address(b, depth-1).I64([]int64{1, 20, 26}[g.IntN(3)]).Op([]byte{op.I64Shl, op.I64Mul}[g.IntN(2)])
	case 5:
		return g.address(b, depth-1).Op(op.I32Wrap, []byte{op.I64ExtendS, op.I64ExtendU}[g.IntN(2)])
	case 6:
		return g.address(b, depth-1).Tee(g.local())
	case 7:
		return g.address(g.address(b, depth-1), depth-1).Op(op.I64Add)
	case 8:
		b = g.address(b.Op(op.Block, wasmbin.I64), depth-1)
		return g.condition(b).Op(op.BrIf, 0, op.I64Load8U, 0, 0, op.End)
	}
	return b.Get(g.local())
}

// condition takes the next bit of the choices, so every loop ends.
func (g generator) condition(b asm) asm {
	return b.Get(choices).I64(1).Op(op.I64ShrU).Tee(choices).Op(op.I32Wrap).I32(1).Op(op.I32And)
}

func (g generator) statements(b asm, nesting int) asm {
	for range 1 + g.IntN(3) {
		switch kind := g.IntN(9); {
		case kind == 0 && nesting < 3:
			b = g.statements(b.Op(op.Block, op.Void), nesting+1).Op(op.End)
		case kind == 1 && nesting < 3:
			b = g.condition(g.statements(b.Op(op.Loop, op.Void), nesting+1)).Op(op.BrIf, 0, op.End)
		case kind == 2 && nesting < 3:
			b = g.statements(g.condition(b).Op(op.If, op.Void), nesting+1)
			b = g.statements(b.Op(op.Else), nesting+1).Op(op.End)
		case kind == 3 && nesting > 0:
			b = g.condition(b).Index(op.BrIf, uint32(g.IntN(nesting)))
		case kind == 4:
			b = g.address(b, 2).Set(g.local())
		case kind == 5:
			b = g.address(g.address(b, 1), 1).Op(op.I64Store, 0, 8)
		default:
			b = g.address(b, 1).Op(op.I64Load8U, 0, 8).Get(sum).Op(op.I64Add).Set(sum)
		}
	}
	return b
}

// lowered returns a module that exports a function with the given code as "f".
func lowered(t testing.TB, code asm, usesSpans bool) []byte {
	t.Helper()
	i64 := wasmbin.Types(wasmbin.I64)
	binary, err := wasmbin.Catch(func() []byte {
		m := &wasmbin.Module{Dialect: Dialect, Memory: wasmbin.FixedSize(1)}
		body := code.Body(wasmbin.Locals{Count: 1, Type: wasmbin.I64})
		m.SetExport("f", wasmbin.FunctionKind, m.AddFunction(wasmbin.Signature{Params: i64 + i64 + i64 + i64, Results: i64}, body))
		lower(m, usesSpans)
		return m.Encode()
	})
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

// outcomes calls the function with each list of arguments.
func outcomes(t *testing.T, engine wazero.Runtime, binary []byte, calls [][]uint64) (results []string) {
	t.Helper()
	instance, err := engine.Instantiate(t.Context(), binary)
	if err != nil {
		t.Fatal(err)
	}
	defer instance.Close(t.Context())
	for _, args := range calls {
		values, err := instance.ExportedFunction("f").Call(t.Context(), args...)
		results = append(results, fmt.Sprint(values, err != nil))
	}
	return results
}

func newEngine(t *testing.T) wazero.Runtime {
	engine := wazero.NewRuntimeWithConfig(t.Context(), wazero.NewRuntimeConfigInterpreter())
	t.Cleanup(func() { _ = engine.Close(t.Context()) })
	return engine
}

func TestSpansChangeNoOutcome(t *testing.T) {
	engine := newEngine(t)
	shorter := 0
	const programs = 4000
	for seed := range uint64(programs) {
		g := generator{rand.New(rand.NewPCG(seed, 0))}
		code := g.statements(g.statements(nil, 0), 0).Get(sum)
		var calls [][]uint64
		for range 12 {
			address := func() uint64 { return []uint64{16, 64, 128, 256, 1<<32 + 64}[g.IntN(5)] }
			calls = append(calls, []uint64{address(), address(), address(), g.Uint64N(1 << 16)})
		}
		fast, plain := lowered(t, code, true), lowered(t, code, false)
		if len(fast) < len(plain) {
			shorter++
		}
		if got, want := outcomes(t, engine, fast, calls), outcomes(t, engine, plain, calls); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("seed %d: for %v, got %v, want %v", seed, calls, got, want)
		}
	}
	if shorter < programs/4 {
		t.Errorf("spans have shortened only %d programs", shorter)
	}
}

func TestAddressBeyond32BitsTraps(t *testing.T) {
	engine := newEngine(t)
	for name, code := range map[string]asm{
		"load":   asm{}.Get(0).Op(op.I64Load8U, 0, 0, op.Drop),
		"store":  asm{}.Get(0).I64(1).Op(op.I64Store, 0, 0),
		"vector": asm{}.Get(0).Load(wasmbin.V128, 0).Op(op.Drop),
		"source": asm{}.I64(0).Get(0).I64(1).Op(op.Misc, op.MemoryCopy, 0, 0),
		"length": asm{}.I64(0).I32(0).Get(0).Op(op.Misc, op.MemoryFill, 0),
	} {
		got := outcomes(t, engine, lowered(t, code.I64(7), true), [][]uint64{{8, 0, 0, 0}, {1<<32 + 8, 0, 0, 0}, {1 << 63, 0, 0, 0}})
		if fmt.Sprint(got) != "[[7] false [] true [] true]" {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func FuzzLower(f *testing.F) {
	f.Add([]byte(generator{rand.New(rand.NewPCG(1, 0))}.statements(nil, 0).Body(wasmbin.Locals{Count: 5, Type: wasmbin.I64})))
	f.Fuzz(func(t *testing.T, body []byte) {
		m := &wasmbin.Module{Dialect: Dialect, Memory: wasmbin.FixedSize(1)}
		m.AddFunction(wasmbin.Signature{}, body)
		if wasmbin.Try(func() { Lower(m) }) == nil && m.Dialect.Memory64 {
			t.Error("the module still has a 64-bit memory")
		}
	})
}
