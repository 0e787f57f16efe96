package link

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

func program(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile("testdata/" + name + ".wasm")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// An unsupported import is rejected with its name and the name of the function that calls it.
func TestRefusals(t *testing.T) {
	echo := program(t, "echo")
	for _, c := range []struct {
		name    string
		program []byte
		kind    error
		text    string
	}{
		{"caller", bytes.Replace(program(t, "listen"), []byte("1\x0bsock_accept"), []byte("2\x0bsock_accept"), 1), ErrImport, "serve calls accept (wasi_snapshot_preview2 sock_accept)"},
		{"foreign import", bytes.Replace(echo, []byte("_snapshot_preview1"), []byte("_snapshot_preview3"), 1), ErrImport, "only WASI preview 1"},
		{"library", bytes.Replace(echo, []byte("_start"), []byte("_Start"), 1), wasm.ErrExports, "build a command"},
		{"component", []byte(wasmbin.ComponentHeader), wasm.ErrUnsupported, "build the program for WASI preview 1"},
		{"text", []byte("#!/bin/sh"), wasm.ErrMalformed, "no WebAssembly"},
		{"half", echo[:len(echo)/2], wasm.ErrMalformed, "unexpected end"},
		{"large", append([]byte(wasmbin.Header), make([]byte, MaxRuntime)...), wasm.ErrTooLarge, "limit"},
	} {
		_, err := Link(c.program, DefaultTurn)
		if !errors.Is(err, c.kind) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// A program and a module get the same advice on how to build without an extension of WebAssembly.
func TestUnsupportedFeaturesAreNamed(t *testing.T) {
	const none, memory = "\x01\x60\x00\x00", "\x01\x01\x01\x01"
	for _, c := range []struct{ types, memory, code, want string }{
		{none, memory, "\x12\x00", "tail calls: build with -mno-tail-call"},
		{none, memory, "\xfe\x03\x00", "-mno-atomics"},
		{none, "\x01\x03\x01\x01", "", "-pthread"},
		{none, memory, "\xfd\x80\x02", "-mno-relaxed-simd"},
		{none, memory, "\xfd\xa0\x02", "-mno-fp16"},
		{none, memory, "\xfc\x13", "-mno-wide-arithmetic"},
		{none, "\x01\x05\x01\x01", "", "memory64"},
		{none, "\x02\x01\x01\x01\x01\x01\x01", "", "-mno-multimemory"},
		{none, memory, "\xfb\x00\x00", "WasmGC"},
		{"\x01\x5f\x00", memory, "", "WasmGC"},
		{"\x01\x60\x01\x63\x00\x00", memory, "", "WasmGC"},
	} {
		for _, exports := range []string{"\x01\x06_start\x00\x00", "\x03\x06memory\x02\x00\x0cshardy_alloc\x00\x01\x0ashardy_run\x00\x02"} {
			module := asm(wasmbin.Header)
			section := func(id byte, data string) { module = module.Section(id, []byte(data)) }
			section(1, "\x03"+c.types[1:]+"\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e")
			section(3, "\x03\x00\x01\x02")
			section(5, c.memory)
			section(7, exports)
			section(10, string(asm{3}.Text("\x00"+c.code+"\x0b"))+"\x03\x00\x00\x0b\x03\x00\x00\x0b")
			if _, err := Prepare(module, false); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("program %v: got %v, want %q", IsProgram(module), err, c.want)
			}
		}
	}
}

func TestIsProgram(t *testing.T) {
	echo := program(t, "echo")
	linked, err := Link(echo, DefaultTurn)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		b    []byte
		want bool
	}{"program": {echo, true}, "job": {linked, false}, "text": {[]byte("hello"), false}, "nothing": {nil, false}, "half": {echo[:200], false}} {
		if got := IsProgram(c.b); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// A program always links to the same module, and to a different one with different settings.
func TestPrepareIsDeterministic(t *testing.T) {
	echo := program(t, "echo")
	bound, err := Bind(echo, Settings{Args: []string{"-x"}})
	if err != nil {
		t.Fatal(err)
	}
	names := map[[32]byte]bool{}
	for _, b := range [][]byte{echo, echo, bound, bound} {
		f, err := Prepare(b, false)
		if err != nil {
			t.Fatal(err)
		}
		names[wasm.Name(f.Metered)] = true
	}
	if len(names) != 2 {
		t.Errorf("got %d distinct module names, want 2", len(names))
	}
	if same, err := Bind(echo, Settings{}); err != nil || !bytes.Equal(same, echo) {
		t.Errorf("Bind with empty settings changed the program (error: %v)", err)
	}
}

func TestUnbindInvertsBind(t *testing.T) {
	echo := program(t, "echo")
	for _, want := range []Settings{
		{},
		{Args: []string{"-x"}, Env: []string{"A=b"}, Memory: 1 << 27, Lenient: true, Files: []File{{Name: "a/b", Data: []byte("c")}}},
		{OKStatuses: []uint8{1, 255}},
		{ChunkEnv: true},
		{OutputFiles: true},
		{Resumable: true},
	} {
		bound, err := Bind(echo, want)
		if err != nil {
			t.Fatal(err)
		}
		if got, s, err := Unbind(bound); err != nil || !bytes.Equal(got, echo) || !reflect.DeepEqual(s, want) {
			t.Errorf("got %d bytes, %+v and error %v, want %d bytes and %+v", len(got), s, err, len(echo), want)
		}
	}
}

// Orchestrators know a program by the hash of its bound bytes.
func TestEncodingOfReleasedSettingsIsStable(t *testing.T) {
	bound, err := Bind(nil, Settings{Args: []string{"x"}, Lenient: true, Files: []File{{Name: "a", Data: []byte("b")}}})
	if want := "\x00\x1b\x0eshardy:program\x01\x01x\x00\x00\x01\x01\x01a\x01b\x00"; err != nil || string(bound) != want {
		t.Errorf("got %q and error %v, want %q", bound, err, want)
	}
}

// deepFiles returns n files, each at the end of its own chain of 500 directories.
func deepFiles(n int) (files []File) {
	for i := range n {
		files = append(files, File{Name: strconv.Itoa(i) + strings.Repeat("/a", 500)})
	}
	return files
}

func TestSettingsAreBounded(t *testing.T) {
	for name, s := range map[string]Settings{
		"too many":           {Args: make([]string, MaxArguments+1)},
		"too long":           {Env: []string{"A=" + strings.Repeat("x", MaxArgumentBytes)}},
		"zero byte":          {Args: []string{"a\x00b"}},
		"memory":             {Memory: MaxMemory + 1},
		"absolute path":      {Files: []File{{Name: "/a"}}},
		"parent directory":   {Files: []File{{Name: "a/../b"}}},
		"file and directory": {Files: []File{{Name: "a/b/c"}, {Name: "a/b"}}},
		"statuses":           {OKStatuses: make([]uint8, 257)},
		"directory and file": {Files: []File{{Name: "a"}, {Name: "a/b"}}},
		"directories":        {Files: deepFiles(MaxDataEntries/500 + 1)},
		"no name":            {Files: []File{{}}},
		"twice":              {Files: []File{{Name: "a"}, {Name: "a"}}},
		"files":              {Files: []File{{Name: "a", Data: make([]byte, MaxProgram)}}},
	} {
		if _, err := Bind(program(t, "echo"), s); err == nil {
			t.Errorf("%s: Bind succeeded, want an error", name)
		}
	}
}

// An exit check pushes a placeholder for each result, so a function with many results and many
// calls would grow a thousandfold.
func TestLinkedSizeIsBounded(t *testing.T) {
	soaktest.SkipShort(t)
	m := &wasmbin.Module{Memory: &wasmbin.Size{Min: 1}}
	exit := m.TypeIndex(wasmbin.Signature{Params: i32})
	m.Imports = []wasmbin.Import{{Module: "wasi_snapshot_preview1", Name: "proc_exit", Type: exit}}
	m.SetExport("_start", wasmbin.FunctionKind, m.AddFunction(wasmbin.Signature{}, asm{}.Body()))
	body := asm(bytes.Repeat(asm{}.I32(0).Call(0), 50_000)).Op(op.Unreachable).Body()
	m.AddFunction(wasmbin.Signature{Results: strings.Repeat(wasmbin.Types(wasmbin.V128), 1000)}, body)
	module := m.Encode()
	if _, err := Link(module, DefaultTurn); !errors.Is(err, wasm.ErrTooLarge) {
		t.Errorf("%v", err)
	}
}

func TestStubsOfImportsAreBounded(t *testing.T) {
	m := &wasmbin.Module{Memory: &wasmbin.Size{Min: 1}}
	wide := m.TypeIndex(wasmbin.Signature{Results: strings.Repeat(wasmbin.Types(wasmbin.V128), 1000)})
	m.Imports = slices.Repeat([]wasmbin.Import{{Module: "wasi_snapshot_preview1", Name: "other", Type: wide}}, 4000)
	m.SetExport("_start", wasmbin.FunctionKind, m.AddFunction(wasmbin.Signature{}, asm{}.Body()))
	if _, err := Link(m.Encode(), DefaultTurn); !errors.Is(err, wasm.ErrTooLarge) {
		t.Errorf("got %v", err)
	}
}

func TestOnlyTheStackPointerIsMoved(t *testing.T) {
	for named, want := range []stackKind{movedStack, noStack} {
		global := wasmbin.Global{Type: wasmbin.I32, Mutable: true, Init: asm{}.I32(4096)}
		m := &wasmbin.Module{Memory: &wasmbin.Size{Min: 1}, Globals: []wasmbin.Global{global, global}}
		names := asm{}.Section(7, asm{1, byte(named)}.Text("__stack_pointer"))
		l := newLinker(asm(m.Encode()).Custom(wasmbin.NameSection, names))
		l.findStack()
		if l.stack.kind != want {
			t.Errorf("with the name on global %d, got kind %d", named, l.stack.kind)
		}
	}
}

// FuzzPrepare checks that Prepare returns either a *wasm.Error or a deterministic result for any
// input.
func FuzzPrepare(f *testing.F) {
	for _, name := range []string{"echo", "listen", "remove"} {
		f.Add(program(f, name))
	}
	bound, err := Bind(program(f, "echo"), Settings{Args: []string{"a"}, Env: []string{"B=c"}, Memory: 1 << 27, Files: []File{{Name: "d/f", Data: []byte("e")}}, OKStatuses: []uint8{1}, OutputFiles: true})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(bound)
	f.Add(program(f, "legacy/323810d-large"))
	f.Add(append(bytes.Clone(bound), 0, 11, 10, 'g', 'o', ':', 'b', 'u', 'i', 'l', 'd', 'i', 'd'))
	f.Fuzz(func(t *testing.T, b []byte) {
		if plain, _, err := Unbind(b); err == nil && len(plain) > len(b) {
			t.Fatal("Unbind made the program larger")
		}
		_, _ = ExamineLegacy(b) // It must not panic.
		form, err := Prepare(b, false)
		if err != nil {
			if _, typed := errors.AsType[*wasm.Error](err); !typed {
				t.Fatalf("untyped error: %v", err)
			}
			return
		}
		if form.Program && checkPasses(t, b) != nil {
			t.Fatal("the passes refuse a program that Prepare accepts")
		}
		if again, err := Prepare(b, false); err != nil || !bytes.Equal(again.Metered, form.Metered) {
			t.Fatalf("the second Prepare gave a different result (error: %v)", err)
		}
	})
}

// FuzzReadEnd checks that ReadEnd handles arbitrary state and returns text of bounded size.
func FuzzReadEnd(f *testing.F) {
	f.Add(make([]byte, StateBytes))
	f.Add(bytes.Repeat([]byte{0xff}, StateBytes))
	f.Fuzz(func(t *testing.T, b []byte) {
		if e := ReadEnd(b); len(e.Errors) > 3*StateBytes || len(e.Why) > 256 {
			t.Fatalf("got %d bytes of standard error and a reason of %d", len(e.Errors), len(e.Why))
		}
	})
}

// Files increase a program's memory only if they take more than half of the default size.
func TestMemory(t *testing.T) {
	for size, want := range map[uint32]uint64{0: 64 << 20, 20 << 20: 64 << 20, 100 << 20: 132<<20 + 1<<16, MaxMemory: 0} {
		bound, err := Bind(program(t, "echo"), Settings{Args: []string{"x"}, Files: []File{{Name: "a"}, {Name: "b", Shared: size}}})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Memory(bound); got != want || (err == nil) != (want > 0) {
			t.Errorf("%d bytes of files: %d bytes of memory, want %d, %v", size, got, want, err)
		}
	}
}

// The linker does not copy the host's globals or table, and it moves the one data segment, which
// holds the strings of the macro TEXT. Any other data would form a second segment.
func TestHostHasNoGlobalsOrTable(t *testing.T) {
	h := wasmbin.Decode(host, wasmbin.Dialect{})
	if len(h.Elements) != 0 || len(h.Data) != 1 {
		t.Error("the host has a table, or data other than its strings")
	}
	for _, opcode := range []byte{op.GlobalGet, op.GlobalSet, op.CallIndirect, op.MemorySize, op.MemoryGrow} {
		if h.Contains(func(i *wasmbin.Instruction) bool { return i.Op == opcode }) {
			t.Errorf("the host has the instruction %#x", opcode)
		}
	}
}

// Each of these programs would be valid after linking, and could then defeat the limit on its depth.
func TestProgramCannotReferToWhatTheLinkerAdds(t *testing.T) {
	for want, code := range map[string]asm{
		"global index 0":   asm{}.I32(0).SetGlobal(0),
		"label 1":          asm{}.Call(0).Op(op.Br, 1),
		"function index 1": asm{}.Call(1),
		"trailing bytes":   asm{}.Call(0).Op(op.End, op.Block, op.Void),
	} {
		if _, err := Link(withData(nil, false, code...), DefaultTurn); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// checkPasses fails the test if a pass leaves an invalid module. It returns the linker's refusal.
func checkPasses(t *testing.T, program []byte) error {
	return wasmbin.Try(func() {
		l := newLinker(program)
		for _, p := range passes {
			p.run(l)
			err := wasmbin.Try(func() { wasmbin.Decode(l.Encode(), l.Dialect).Check() })
			if err != nil && !errors.Is(err, wasm.ErrComplex) {
				t.Fatalf("after the pass %q: %v", p.name, err)
			}
		}
	})
}
