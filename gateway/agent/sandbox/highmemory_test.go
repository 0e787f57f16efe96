package sandbox

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// The second store follows a call and a block, so wazero knows its bounds but computes its address again.
func TestConstantAddressAbove2GiB(t *testing.T) {
	const address, local, emptyFunction = 3 << 30, 0, 2
	store := func(value uint32) wasmbin.Asm { return wasmbin.Asm{}.Get(local).I32(value).Store(wasmbin.I32, 0) }
	run := wasmbin.Asm{}.I32(address).Set(local).Op(store('a')...).Call(emptyFunction)
	run = run.Get(1).Op(op.If, op.Void).Op(store('b')...).Op(op.End).I64(address<<32 - 1<<64 + 1)
	s := open(t, Config{MaxModuleMemory: link.MaxMemory})
	// Both modules have the same code, which must not be shared.
	for i, want := range []Result{{Status: Trap}, {Status: OK, Output: []byte("b")}} {
		pages := []uint32{1, link.MaxMemory >> 16}[i]
		module := load(t, s, assembler{pages: pages, run: run, bodies: [][]byte{nil}}.build())
		got, err := s.Run(t.Context(), Task{Module: module, Input: []byte("x"), Unmetered: true})
		if err != nil || got.Status != want.Status || string(got.Output) != string(want.Output) {
			t.Errorf("%d pages: got %s with %q, %v", pages, got.Status, got.Output, err)
		}
	}
}

// With 2052 MiB, the stack lies on both sides of 2 GiB.
func TestStackAbove2GiB(t *testing.T) {
	soaktest.SkipShort(t)
	s := open(t, Config{MaxModuleMemory: link.MaxMemory})
	program := cProgram(t, "stack/stack.c", "-O2")
	for _, memory := range []uint64{2052 * mebibyte, link.MaxMemory} {
		bound, err := link.Bind(program, link.Settings{Memory: memory})
		if err != nil {
			t.Fatal(err)
		}
		form, err := link.Prepare(bound, false)
		if err != nil {
			t.Fatal(err)
		}
		runLinked(t, s, form.Metered, []linkedRun{{input: fmt.Sprint(leafArray, 6_400_000), output: "5 0"}})
		for way := hugeArray; way <= nestedArrays; way++ {
			for _, size := range []uint32{9_600_000, 2_100_000_000, 4_280_000_000} {
				got, err := s.Run(t.Context(), Task{Module: wasm.Name(form.Metered), Input: fmt.Append(nil, way, size), FuelLimit: 1e9})
				if err != nil || !strings.HasPrefix(got.Detail, "stack overflow") {
					t.Errorf("%d MiB, way %d, %d bytes: got %q, %q, %v", memory>>20, way, size, got.Output, got.Detail, err)
				}
			}
		}
	}
}

func TestFilesAbove2GiB(t *testing.T) {
	run := scratch(t, link.Settings{Memory: link.MaxMemory, OutputFiles: true})
	commands := "hoard\nprint 65536\nwrite /out/a x"
	if soaktest.Size(false, false, true) { // The spare capacity of this file exceeds 32 bits.
		commands = "print 65536\nsize /tmp/large 3000000000\nwrite /out/a x"
	}
	r := run(commands)
	if got := members(t, r.Output); !slices.Equal(got, []string{"stdout=" + printed(65536), "a=x"}) {
		t.Errorf("%s %s, %.40q", r.Status, r.Detail, got)
	}
}
