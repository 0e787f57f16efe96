package link

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin/op"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// withData returns a program with 4 MiB of memory whose _start function runs code.
func withData(segments []wasmbin.Segment, counted bool, code ...byte) []byte {
	m := &wasmbin.Module{Memory: &wasmbin.Size{Min: 64}, Data: segments, DataCount: counted}
	m.SetExport("_start", wasmbin.FunctionKind, m.AddFunction(wasmbin.Signature{}, asm(code).Body()))
	return m.Encode()
}

func segment(at int64, data []byte) wasmbin.Segment {
	return wasmbin.Segment{Address: uint32(at), Bytes: data}
}

// initialMemory applies segments in order, as an engine does. It returns the first size bytes and their number.
func initialMemory(segments []wasmbin.Segment, size uint32) (memory []byte, count int) {
	memory = make([]byte, size)
	for _, s := range segments {
		copy(memory[min(s.Address, size):], s.Bytes)
	}
	return memory, len(segments)
}

// A program may use all the segments that browsers accept, in any order and too far apart to be joined cheaply.
func TestProgramWithMaxSegments(t *testing.T) {
	soaktest.SkipShort(t)
	segments := make([]wasmbin.Segment, maxSegments)
	for i := range segments {
		segments[i] = segment(int64((i+500)%maxSegments*30), []byte{byte(i) | 1})
	}
	for _, counted := range []bool{false, true} {
		program := withData(segments, counted)
		form, err := Prepare(program, false)
		if err != nil {
			t.Fatalf("data count section %v: %v", counted, err)
		}
		want, _ := initialMemory(parse(program).Data, 4<<20)
		got, count := initialMemory(parse(form.Metered).Data, 4<<20)
		if count > 100_000 || !bytes.Equal(got, want) {
			t.Errorf("data count section %v: %d segments, same memory: %v", counted, count, bytes.Equal(got, want))
		}
	}
}

func TestLinkingKeepsInitialMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		segments := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) wasmbin.Segment {
			return segment(rapid.Int64Range(0, 400).Draw(t, "at"), rapid.SliceOfN(rapid.Byte(), 0, 5).Draw(t, "data"))
		}), 0, 12).Draw(t, "segments")
		program := withData(segments, rapid.Bool().Draw(t, "counted"))
		linked, err := Link(program, DefaultTurn)
		if err != nil {
			t.Fatal(err)
		}
		want, _ := initialMemory(parse(program).Data, 512)
		if got, _ := initialMemory(parse(linked).Data, 512); !bytes.Equal(got, want) {
			t.Fatalf("memory is %x, want %x", got, want)
		}
	})
}

func TestSegmentsNamedByCodeAreNotJoined(t *testing.T) {
	linked, err := Link(withData([]wasmbin.Segment{segment(0, []byte("a")), segment(1, []byte("b"))}, true, op.Misc, op.DataDrop, 1), DefaultTurn)
	if err != nil {
		t.Fatal(err)
	}
	if _, count := initialMemory(parse(linked).Data, 2); count != 3 {
		t.Errorf("%d segments, want the program's two and the arguments", count)
	}
}

func TestJoinedDataIsBounded(t *testing.T) {
	segments := make([]wasmbin.Segment, 2*maxSegments)
	for i := range segments {
		segments[i] = segment(int64(i)*20_000, []byte{1})
	}
	if _, err := Link(withData(segments, false), DefaultTurn); !errors.Is(err, wasm.ErrTooLarge) {
		t.Errorf("got %v, want a refusal instead of 2 GB of zeros", err)
	}
}

// Orchestrators revalidate a rejected module only under a newer RewriterVersion, so the linker's
// output must not change without one.
func TestProgramHashIsTiedToRewriterVersion(t *testing.T) {
	form, err := Prepare(program(t, "echo"), false)
	if err != nil {
		t.Fatal(err)
	}
	const want = "15 e5c4e55a2e04609b4e2cb08b4bba606e39fd78f3cd81efb25d2dfb2cf85928f1"
	if got := fmt.Sprintf("%d %x", wasm.RewriterVersion, wasm.Name(form.Metered)); got != want {
		t.Errorf("version and name are %s, want %s: a new name needs a new RewriterVersion", got, want)
	}
}

func TestSettingsDoNotChangeTheCode(t *testing.T) {
	names := map[[32]byte]bool{}
	for _, s := range []Settings{
		{},
		{Memory: wasm.MaxSignedPages << 16}, // A larger one needs other checks of the stack.
		{Args: []string{"a"}, Env: []string{"B=c"}, OutputFiles: true},
		{Files: []File{{Name: "a/b", Data: []byte("c")}, {Name: "d", Shared: 90 << 20}}},
	} {
		bound, err := Bind(program(t, "echo"), s)
		if err != nil {
			t.Fatal(err)
		}
		form, err := Prepare(bound, false)
		if err != nil {
			t.Fatal(err)
		}
		parts, _ := wasm.Separate(form.Metered, Metering.Limits)
		names[parts.CodeName()] = true
	}
	if len(names) != 1 {
		t.Errorf("the variants have %d different codes", len(names))
	}
}
