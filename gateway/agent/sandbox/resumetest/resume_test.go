package resumetest

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

func TestMain(m *testing.M) {
	sandbox.ServeChild()
	m.Run()
}

var seeds = flag.Uint64("seeds", 0, "the number of generated programs; 0 follows soaktest.Size")

func TestGeneratedPrograms(t *testing.T) {
	soaktest.SkipRace(t)
	run := Fastest(t)
	for seed := range cmp.Or(*seeds, soaktest.Size[uint64](1, 4, 12)) {
		t.Logf("seed %d", seed)
		j := Generate(t, seed)
		if c := j.Compare(t, 20, run, run); c.Status != sandbox.OK || c.Stops < 5 {
			t.Errorf("%s after %d stops", describe(c.Result), c.Stops)
		}
		if !wasm.Portable(j.Resumable) {
			t.Error("the module is not portable")
		}
	}
}

func compilePages(t *testing.T, flags ...string) []byte { return compile(t, "pages.c", flags...) }

func compile(t testing.TB, source string, flags ...string) []byte {
	soaktest.SkipRace(t)
	soaktest.Need(t, soaktest.WASICompiler())
	path := filepath.Join(t.TempDir(), "program.wasm")
	flags = append(flags, "--target=wasm32-wasi", "--sysroot=/usr", "-O2", "-mbulk-memory",
		"-o", path, filepath.Join("testdata", source))
	if text, err := exec.CommandContext(t.Context(), "clang-19", flags...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	program, err := os.ReadFile(path)
	check(t, err)
	return program
}

func pagesJob(t *testing.T, program []byte, memory uint64, shared uint32, chunk string) Job {
	j := NewJob(t, program, link.Settings{Memory: memory, Files: []link.File{{Name: "shared", Shared: shared}}})
	j.Shared = make([]byte, shared)
	_, _ = rand.NewChaCha8([32]byte{}).Read(j.Shared)
	j.Chunk = []byte(chunk)
	return j
}

func TestMemoryIsRestored(t *testing.T) {
	soaktest.SkipShort(t)
	run := Fastest(t)
	for _, flag := range []string{"-O2", "-DIN_PLACE", "-Wl,--stack-first"} {
		program := compilePages(t, flag)
		for _, c := range []struct{ shared, heapKiB, padding int }{
			{1, 9000, 0}, {900_003, 10, 0}, {300_000, 2000, 700_001},
		} {
			chunk := fmt.Sprint(c.heapKiB, " 0 ", strings.Repeat("x", c.padding))
			got := pagesJob(t, program, 16<<20, uint32(c.shared), chunk).Compare(t, 10, run)
			limit := (c.heapKiB+200)<<10 + 2*c.padding
			if got.Status != sandbox.OK || got.Stops < 5 || got.StateBytes > limit {
				t.Errorf("%s, %+v: %s; %d stops with up to %d bytes", flag, c, describe(got.Result), got.Stops, got.StateBytes)
			}
		}
	}
}

// The input, the stack and the host's heap lie above 2 GiB.
func TestLargestMemoryIsRestored(t *testing.T) {
	soaktest.SkipShort(t)
	got := pagesJob(t, compilePages(t), link.MaxMemory, 300_000, "2000 0").Compare(t, 2, Fastest(t))
	if got.Status != sandbox.OK || got.Stops == 0 || got.StateBytes > 3<<20 {
		t.Errorf("%s; %d stops with up to %d bytes", describe(got.Result), got.Stops, got.StateBytes)
	}
}

func TestStateOfThreeQuartersOfTheMemory(t *testing.T) {
	soaktest.Only(t)
	run := Fastest(t)
	j := pagesJob(t, compilePages(t), 2<<30, 1, fmt.Sprint(1536<<10, " 0"))
	want := run(j.Ordinary, slices.Concat(j.Shared, j.Chunk), Fuel)
	state, in, _ := framing.CutTrailer(j.Segment(t, Start(want.FuelUsed/20), j.Chunk, run).Output)
	if in.Kind != framing.State || len(state) < 1<<30 {
		t.Fatalf("the first segment ends with %+v", in)
	}
	in.MinLength = framing.Endless
	got, out, _ := framing.CutTrailer(j.Segment(t, in, state, run).Output)
	if out.Kind != framing.Result || out.Used != want.FuelUsed || !bytes.Equal(got, want.Output) {
		t.Errorf("after a state of %d bytes, the chain ends with %+v; want %s", len(state), out, describe(want))
	}
	t.Logf("the state has %d MiB", len(state)>>20)
}

func TestLaterSegmentReportsFailure(t *testing.T) {
	soaktest.SkipShort(t)
	c := pagesJob(t, compilePages(t), 0, 1, "10 3").Compare(t, 4, Fastest(t))
	if c.Stops == 0 || c.Detail != "exit status 3" || !strings.HasPrefix(c.Errors, "begun\n") {
		t.Errorf("%s after %d stops", describe(c.Result), c.Stops)
	}
}

func TestStateOmitsDeletedFiles(t *testing.T) {
	soaktest.SkipShort(t)
	run := Fastest(t)
	j := NewJob(t, compile(t, "scratch.c"), link.Settings{Memory: 16 << 20})
	// The heap is compacted repeatedly, which the ordinary module does at other times. The stops must not affect that.
	j.Ordinary = j.Resumable
	for _, chunk := range []string{"remove 1", "remove 1024", "truncate 2", "rewrite 2", "replace 2"} {
		j.Chunk = []byte(chunk)
		whole := j.Compare(t, 20, run)
		inLastLoop := whole.FuelUsed - 1e7
		state, out, _ := framing.CutTrailer(j.Segment(t, Start(inLastLoop), j.Chunk, run).Output)
		if whole.Status != sandbox.OK || out.Kind != framing.State || len(state) > 200<<10 {
			t.Errorf("%s: %v; the last trailer is %+v", chunk, whole, out)
		}
	}
}

func TestVariantsShareCodeAndKeepTheirMemory(t *testing.T) {
	soaktest.SkipShort(t)
	program := compilePages(t)
	a, _ := wasm.Separate(pagesJob(t, program, 0, 1, "").Resumable, link.Metering.Limits)
	b, _ := wasm.Separate(pagesJob(t, program, 512<<20, 1000, "").Resumable, link.Metering.Limits)
	if _, reusable := a.Code(); !reusable || a.CodeName() != b.CodeName() || a.Pages<<16 != 64<<20 {
		t.Errorf("reusable: %t; codes %x and %x; %d pages", reusable, a.CodeName(), b.CodeName(), a.Pages)
	}
}

func TestTrailerSettings(t *testing.T) {
	soaktest.SkipShort(t)
	run := Fastest(t)
	j := Generate(t, 0)
	step := func(in framing.Trailer, body []byte) ([]byte, framing.Trailer) {
		body, out, _ := framing.CutTrailer(j.Segment(t, in, body, run).Output)
		return body, out
	}
	in := Start(10_000)
	state, first := step(in, j.Chunk)
	size := len(state) + framing.TrailerSize
	in.MaxBytes = uint32(size)
	if _, out := step(in, j.Chunk); out.Kind != framing.State {
		t.Errorf("at the limit of the size: %+v", out)
	}
	in.MaxBytes--
	want := framing.Trailer{Kind: framing.TooLarge, Used: first.Used, StateBytes: uint64(size), Settings: in.Settings}
	if _, out := step(in, j.Chunk); out != want {
		t.Errorf("got %+v, want %+v", out, want)
	}

	first.FuelPerByte = 1
	later, second := step(first, state)
	direct, _ := step(Start(first.Used+first.Length()), j.Chunk)
	if second.Kind != framing.State || !bytes.Equal(later, direct) {
		t.Errorf("the state at %+v depends on the earlier stop", second)
	}
	first.MinLength = framing.Endless
	if _, out := step(first, state); out.Kind != framing.Result {
		t.Errorf("an endless segment ends with %+v", out)
	}

	needed := j.Segment(t, in, j.Chunk, run).FuelUsed
	for _, fuel := range []uint64{100, needed - 5000, needed - 1} {
		if r := run(j.Resumable, slices.Concat(j.Shared, in.After(j.Chunk)), fuel); r.Status != sandbox.OutOfFuel {
			t.Errorf("with %d of %d units: %s", fuel, needed, describe(r))
		}
	}
}

// Segments of one unit stop at every opportunity, including those before the program's start.
func TestShortestSegments(t *testing.T) {
	loop := asm{op.Loop, op.Void}.I32(1).I64(0).I32(8).Call(clockImport).Op(op.Drop)
	code := countDown(asm{}.I32(3).SetGlobal(roundsGlobal).Op(loop...), roundsGlobal).Op(op.BrIf, 0, op.End)
	code = code.I32(0).I64(16<<32).Store(wasmbin.I64, 0).I32(1).I32(0).I32(1).I32(0).Call(writeImport).Op(op.Drop)
	j := NewJob(t, programOf(newModule(), code), link.Settings{Memory: 5 << 20})
	if c := j.Compare(t, Fuel, Fastest(t)); c.Stops < 5 {
		t.Errorf("%d stops", c.Stops)
	}
}

func programOf(m *wasmbin.Module, start asm, locals ...wasmbin.Locals) []byte {
	m.SetExport("_start", wasmbin.FunctionKind, m.AddFunction(wasmbin.Signature{}, start.Body(locals...)))
	return m.Encode()
}

// A state that the next instance could not receive beside the program's data is too large, whatever the limit.
func TestStateMustFitIntoNewInstance(t *testing.T) {
	const size = 8 << 20
	m := newModule()
	m.Memory.Min = size >> 16
	m.Data = []wasmbin.Segment{{Address: size - 1, Bytes: []byte{1}}}
	code := asm{}.I32(0).I32(2).I32(size).Op(op.Misc, op.MemoryFill, 0, op.Loop, op.Void, op.Br, 0, op.End)
	r := NewJob(t, programOf(m, code), link.Settings{Memory: 2 * size}).Segment(t, Start(1e6), nil, Fastest(t))
	if _, out, _ := framing.CutTrailer(r.Output); out.Kind != framing.TooLarge {
		t.Errorf("got %+v", out)
	}
}

// Every loop has other live locals, so the code for saving them would be quadratic.
func TestComplexFunctionPostponesStops(t *testing.T) {
	const loops, locals = 1900, 4000
	var code asm
	for local := range uint32(locals) {
		if local < loops {
			code = code.Op(op.Loop, op.Void, op.End)
		}
		code = code.Get(local).Op(op.Drop)
	}
	j := NewJob(t, programOf(newModule(), code, wasmbin.Locals{Count: locals, Type: wasmbin.I32}), link.Settings{})
	empty := NewJob(t, programOf(newModule(), nil), link.Settings{})
	wrapper := len(empty.Resumable) - len(empty.Ordinary)
	if wrapper > 12_000 {
		t.Errorf("an empty module grows by %d bytes", wrapper)
	}
	if growth := len(j.Resumable) - len(j.Ordinary) - wrapper; growth > 500 {
		t.Errorf("the module grows by %d bytes more than an empty one", growth)
	}
}

func TestRefusals(t *testing.T) {
	for reason, build := range map[string]func(*wasmbin.Module) asm{
		"change a table": func(m *wasmbin.Module) asm {
			return asm{}.I32(0).Zero(wasmbin.FuncRef).Index(op.TableSet, m.AddTable([]uint32{stepFunction}))
		},
		"holds a reference": func(m *wasmbin.Module) asm {
			return asm{}.Zero(wasmbin.FuncRef).SetGlobal(m.AddVariable(wasmbin.FuncRef))
		},
		"--reviewed": func(*wasmbin.Module) asm { return asm{}.Zero(wasmbin.F32).Op(op.Drop) },
	} {
		m := newModule()
		bound, err := link.Bind(programOf(m, build(m)), link.Settings{Resumable: true})
		check(t, err)
		_, err = link.Prepare(bound, true)
		if text := fmt.Sprint(err); !strings.Contains(text, "cannot run in segments") || !strings.Contains(text, reason) {
			t.Errorf("got %v, want a refusal with %q", err, reason)
		}
	}
}

func TestInvalidStatesAreNamed(t *testing.T) {
	soaktest.SkipShort(t)
	const footer = 28
	run := Fastest(t)
	j := Generate(t, 0)
	state, in, _ := framing.CutTrailer(j.Segment(t, Start(10_000), j.Chunk, run).Output)
	end := len(state) - footer
	bitmap := 4096 * int(binary.LittleEndian.Uint32(state[end+20:]))
	frame := end - int(binary.LittleEndian.Uint16(state[end+24:]))
	for field, at := range map[string]int{
		"memory size": end + 2, "size of the low bitmap": end + 4, "size of the high bitmap": end + 8,
		"shared size": end + 12, "chunk size": end + 19, "page count": end + 20, "size of the frames": end + 24,
		"bitmap": bitmap, "function": frame + 1, "site": frame + 6, "frame size": frame + 8,
	} {
		damaged := slices.Clone(state)
		damaged[at] ^= 4
		if r := j.Segment(t, in, damaged, run); !strings.Contains(r.Detail, "not a valid state") {
			t.Errorf("with a wrong %s: %s", field, describe(r))
		}
	}
}

// A damaged state may have any outcome, but that must not be a worker's failure or depend on the fuel limit.
func FuzzDamagedState(f *testing.F) {
	soaktest.SkipRace(f)
	run := Fastest(f)
	j := Generate(f, 0)
	state, in, _ := framing.CutTrailer(j.Segment(f, Start(20_000), j.Chunk, run).Output)
	for n := uint16(0); n < 100; n += soaktest.Size[uint16](20, 3, 1) {
		f.Add(n*n/4, []byte{byte(n)})
	}
	f.Fuzz(func(t *testing.T, fromEnd uint16, patch []byte) {
		damaged := slices.Clone(state)
		copy(damaged[max(len(state)-int(fromEnd), 0):], patch)
		j.Segment(t, in, damaged, run, run)
	})
}
