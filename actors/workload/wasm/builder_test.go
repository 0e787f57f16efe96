package wasm

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

// sections holds the sections of a test module by identifier.
type sections map[byte]string

func job() sections {
	return sections{
		wasmbin.TypeSection:     vec("\x60\x01\x7f\x01\x7f", "\x60\x02\x7f\x7f\x01\x7e", "\x60\x00\x00"),
		wasmbin.FunctionSection: "\x02\x00\x01",
		wasmbin.MemorySection:   "\x01\x01\x02\x02",
		wasmbin.ExportSection:   vec(named("memory")+"\x02\x00", named("shardy_alloc")+"\x00\x00", named("shardy_run")+"\x00\x01"),
		wasmbin.CodeSection:     vec(named("\x00\x41\x80\x08\x0b"), named("\x00\x42\x00\x0b")),
	}
}

// jobWith returns a valid job module with some sections replaced. An empty string removes a
// section.
func jobWith(changes sections) sections {
	s := job()
	for id, data := range changes {
		if data == "" {
			delete(s, id)
			continue
		}
		s[id] = data
	}
	return s
}

// withRunBody returns a job module whose shardy_run has the given locals and runs the given
// instructions before it returns.
func withRunBody(locals, instructions string) sections {
	return jobWith(sections{wasmbin.CodeSection: vec(named("\x00\x41\x80\x08\x0b"), named(locals+instructions+"\x42\x00\x0b"))})
}

func (s sections) bytes() []byte {
	b := wasmbin.Asm(wasmbin.Header)
	for _, id := range wasmbin.SectionOrder {
		if content, ok := s[id]; ok {
			b = b.Section(id, []byte(content))
		}
	}
	return b
}

// vec encodes items as a WebAssembly vector.
func vec(items ...string) string {
	var b strings.Builder
	b.WriteString(string(wasmbin.Asm{}.U32(uint32(len(items)))))
	for _, i := range items {
		b.WriteString(i)
	}
	return b.String()
}

// named encodes a length-prefixed string.
func named(s string) string { return string(wasmbin.Asm{}.U32(uint32(len(s)))) + s }

// shipped returns the example modules that are embedded in the shardy binary.
func shipped(t testing.TB) map[string][]byte {
	t.Helper()
	files, err := filepath.Glob("../../../cmd/shardy/examples/wasm/*.wasm")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no example modules: %v", err)
	}
	all := map[string][]byte{}
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		if _, isProgram := wasmbin.Decode(b, wasmbin.Dialect{}).Export("_start"); !isProgram {
			all[filepath.Base(f)] = b
		}
	}
	return all
}

func wantKind(t *testing.T, err, kind error) {
	t.Helper()
	var typed *Error
	if !errors.Is(err, kind) || !errors.As(err, &typed) {
		t.Errorf("got error %v, want %v", err, kind)
	}
}
