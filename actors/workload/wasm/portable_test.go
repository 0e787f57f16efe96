package wasm

import (
	"bytes"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

const droppedRemainder = "\x20\x00\x20\x01\x6f\x1a"

func TestModuleAtTheSizeLimitKeepsItsRemainders(t *testing.T) {
	b := withRunBody("\x00", droppedRemainder).bytes()
	full, err := Rewrite(b, Options{})
	if err != nil || !Portable(full) {
		t.Fatalf("the module is not portable: %v", err)
	}
	tight, err := Rewrite(b, Options{Limits: Limits{RewrittenBytes: len(full) - 1}})
	if err != nil || len(tight) >= len(full) || Portable(tight) {
		t.Errorf("got %d bytes and %v, want a module below %d bytes that is not portable", len(tight), err, len(full))
	}
}

// Without its custom section, the result would be shorter than this module.
func TestCustomSectionDoesNotHideARemainder(t *testing.T) {
	b := withRunBody("\x00", droppedRemainder).bytes()
	padded := wasmbin.Asm(wasmbin.Header)
	for s := range wasmbin.Sections(b) {
		padded = padded.Custom("", make([]byte, 100)).Section(s.ID, s.Data)
	}
	if Portable(padded) {
		t.Error("the module counts as portable")
	}
}

// FuzzMakePortable checks that every module that passes Lint can be made portable, and that nothing else panics.
func FuzzMakePortable(f *testing.F) {
	addSeeds(f)
	for _, b := range shipped(f) {
		metered, err := Rewrite(b, Options{CanonicalNaN: true})
		if err != nil || !Portable(metered) {
			f.Fatalf("a rewritten example is not portable: %v", err)
		}
		f.Add(metered)
	}
	f.Add(withRunBody("\x00", droppedRemainder).bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		out, ok := MakePortable(b, 64<<20)
		if _, err := Lint(b, Limits{}); err == nil && !(ok && Portable(out)) {
			t.Fatal("a valid module was not made portable")
		}
		if Portable(b) != (ok && bytes.Equal(out, b)) {
			t.Fatal("Portable and MakePortable disagree")
		}
	})
}
