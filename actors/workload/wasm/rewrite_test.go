package wasm

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// TestMeteredBytes pins the exact bytes of a metered function. Changing them requires a new
// RewriterVersion.
func TestMeteredBytes(t *testing.T) {
	in := withRunBody("\x00", "\x03\x40\x01\x0b") // a loop around one nop
	got, err := Rewrite(in.bytes(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	charge := func(local, cost string) string {
		return "\x23\x00\x42" + cost + "\x7d\x22" + local + "\x24\x00\x20" + local + "\x42\x00\x53\x04\x40\x00\x0b"
	}
	want := jobWith(sections{
		wasmbin.GlobalSection: vec("\x7e\x01\x42\x00\x0b"),
		wasmbin.ExportSection: vec(named("memory")+"\x02\x00", named("shardy_alloc")+"\x00\x00", named("shardy_run")+"\x00\x01",
			named(FuelGlobal)+"\x03\x00"),
		wasmbin.CodeSection: vec(
			named("\x02\x01\x7e\x01\x7f"+charge("\x01", "\x03")+"\x41\x80\x08\x0b"),
			named("\x02\x01\x7e\x01\x7f"+charge("\x02", "\x04")+"\x03\x40"+charge("\x02", "\x03")+"\x01\x0b\x42\x00\x0b"),
		),
	}).bytes()
	if !bytes.Equal(got, want) {
		t.Errorf("got\n%x, want\n%x", got, want)
	}
}

func TestRewriteIsDeterministicAndNotRepeatable(t *testing.T) {
	for name, b := range shipped(t) {
		for _, canonical := range []bool{false, true} {
			first, err := Rewrite(b, Options{CanonicalNaN: canonical})
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			second, _ := Rewrite(bytes.Clone(b), Options{CanonicalNaN: canonical})
			if Name(first) != Name(second) {
				t.Errorf("%s: rewriting twice gave different output", name)
			}
			_, err = Rewrite(first, Options{})
			wantKind(t, err, ErrReserved)
			if canonical == (Name(first) == Name(must(Rewrite(b, Options{})))) && strings.HasPrefix(name, "ray") {
				t.Errorf("%s: CanonicalNaN must change the output exactly when it is set", name)
			}
		}
	}
}

func must(b []byte, err error) []byte {
	if err != nil {
		panic(err)
	}
	return b
}

func TestRewrittenSizeIsBounded(t *testing.T) {
	m := withRunBody("\x00", strings.Repeat("\xfd\xe4\x01\x01", 60_000))
	_, err := Rewrite(m.bytes(), Options{CanonicalNaN: true, Limits: Limits{RewrittenBytes: 1 << 20}})
	wantKind(t, err, ErrTooLarge)
}

func addSeeds(f *testing.F) {
	for _, b := range shipped(f) {
		f.Add(b)
	}
	f.Add(job().bytes())
	f.Add(withTable("\x06\x00\x41\x00\x0b\x70\x01\xd2\x00\x0b").bytes())
	f.Add(withRunBody("\x01\x02\x7f", "\x41\x00\x41\x00\x41\x00\xfc\x0b\x00").bytes())
	f.Add(tableGrow().bytes())
}

// FuzzLint checks that any input is either accepted with plausible Info or rejected with an *Error.
func FuzzLint(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		info, err := Lint(b, Limits{})
		var typed *Error
		if err != nil && !errors.As(err, &typed) {
			t.Errorf("untyped error %v", err)
		}
		if err == nil && (info.MemoryPages > 8192 || info.Functions < 2 || info.Instructions < 2) {
			t.Errorf("%+v", info)
		}
	})
}

// FuzzRewrite checks that a module that passes Lint is rewritten deterministically, and that the
// output parses and has the same structure.
func FuzzRewrite(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		info, err := Lint(b, Limits{})
		if err != nil {
			return
		}
		for _, options := range []Options{{}, {CanonicalNaN: true}, {CanonicalNaN: true, Blocks: true}} {
			out, err := Rewrite(b, options)
			if errors.Is(err, ErrTooLarge) {
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			if again, _ := Rewrite(b, options); !bytes.Equal(out, again) {
				t.Fatal("rewriting twice gave different output")
			}
			checkShape(t, out, info)
		}
	})
}

// checkShape renames the reserved fuel export, lints the metered module and compares its structure
// with the original's.
func checkShape(t *testing.T, out []byte, before Info) {
	t.Helper()
	at := 1 + bytes.Index(out, []byte("\x0d"+FuelGlobal+"\x03"))
	if at == 0 {
		t.Fatal("the fuel counter is not exported")
	}
	renamed := bytes.Clone(out)
	copy(renamed[at:], "fuel_for_test")
	wide := Limits{ModuleBytes: 8 << 20, BodyBytes: 8 << 20, Locals: 2000, Globals: 2000, Nesting: 600, StackSlots: 1 << 20, Exports: 200}
	after, err := Lint(renamed, wide)
	if err != nil {
		t.Fatalf("metered module: %v", err)
	}
	if after.Loops != before.Loops || after.Functions != before.Functions || after.MemoryPages != before.MemoryPages {
		t.Fatalf("shape changed from %+v to %+v", before, after)
	}
}
