package wasm

import (
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
)

func TestModulesWithOtherStateAreNotReusable(t *testing.T) {
	for _, c := range []struct {
		name, instructions string
		want               bool
	}{
		{"memory.init", "\xfc\x08\x00\x00", true},
		{"data.drop", "\xfc\x09\x00", false},
		{"memory.copy", "\xfc\x0a\x00\x00", true},
		{"memory.fill", "\xfc\x0b\x00", true},
		{"table.init", "\xfc\x0c\x00\x00", false},
		{"elem.drop", "\xfc\x0d\x00", false},
		{"table.copy", "\xfc\x0e\x00\x00", false},
		{"table.grow", "\xfc\x0f\x00", false},
		{"table.size", "\xfc\x10\x00", true},
		{"table.fill", "\xfc\x11\x00", false},
		{"table.get", "\x25\x00", true},
		{"ref.func", "\xd2\x00\x1a", false},
		{"table.set", "\x26\x00", false},
		{"a call of the function that would be added", "\x10\x02", false},
		{"a block of the type that would be added", "\x02\x03\x0b", false},
	} {
		m := withRunBody("\x00", c.instructions)
		m[wasmbin.TableSection], m[wasmbin.ElementSection] = vec("\x70\x01\x01\x01"), vec("\x01\x00\x00")
		m[wasmbin.DataCountSection], m[wasmbin.DataSection] = "\x01", vec("\x01\x00")
		if _, _, got := Reusable(m.bytes(), Limits{}); got != c.want {
			t.Errorf("%s: reusable is %v, want %v", c.name, got, c.want)
		}
	}
}

// A module must not be able to supply its own reset function, or to grow its memory.
func TestUntrustedResetAndGrowingMemoryAreNotReusable(t *testing.T) {
	once, _, ok := Reusable(job().bytes(), Limits{})
	if !ok {
		t.Fatal("a plain module is not reusable")
	}
	for name, b := range map[string][]byte{"own reset": once, "growing": jobWith(sections{wasmbin.MemorySection: "\x01\x01\x01\x02"}).bytes()} {
		if _, _, ok := Reusable(b, Limits{}); ok {
			t.Errorf("%s: the module is reusable", name)
		}
	}
}

func TestDataRangesAreSortedAndJoined(t *testing.T) {
	active := func(at int64, data string) string {
		return "\x00\x41" + string(AppendSigned(nil, at)) + "\x0b" + named(data)
	}
	m := jobWith(sections{wasmbin.DataSection: vec(active(5000, "long segment"), active(10, "ab"), "\x01"+named("passive"), active(5001, "x"), active(200, "c"))})
	_, got, _ := Reusable(m.bytes(), Limits{})
	if want := []Range{{10, 201}, {5000, 5012}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// FuzzReusable checks that the output parses, has one more function, and names ranges inside the
// memory.
func FuzzReusable(f *testing.F) {
	addSeeds(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		out, data, ok := Reusable(b, Limits{})
		if !ok {
			return
		}
		wide := Limits{ModuleBytes: 2 << 20, Types: 3000, Functions: 3000, Exports: 200}.withDefaults()
		after := decode(out, wide)
		if e, _ := after.Export(ResetFunction); int(e.Index) != len(decode(b, wide).Functions) {
			t.Fatal("the output lacks the added function")
		}
		for _, r := range data {
			if r.Start > r.End || r.End > uint64(after.Memory.Max)<<16 {
				t.Fatalf("range %v lies outside the memory", r)
			}
		}
	})
}
