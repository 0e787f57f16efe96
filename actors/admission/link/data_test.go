package link

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// withData returns a program with 4 MiB of memory whose _start function runs code.
func withData(segments []segment, counted bool, code ...byte) []byte {
	module := []byte(header)
	section := func(id byte, data []byte) { module = append(u32(append(module, id), uint32(len(data))), data...) }
	section(1, []byte{1, 0x60, 0, 0})
	section(3, []byte{1, 0})
	section(5, []byte{1, 0, 64})
	section(7, append(text([]byte{1}, "_start"), 0, 0))
	data := u32(nil, uint32(len(segments)))
	if counted {
		section(12, data)
	}
	section(10, text([]byte{1}, "\x00"+string(code)+"\x0b"))
	for _, s := range segments {
		data = appendSegment(data, s)
	}
	section(11, data)
	return module
}

// initialMemory applies a data section in order, as an engine does. It returns the first size bytes and the number of segments.
func initialMemory(section []byte, size int64) (memory []byte, count uint32) {
	memory = make([]byte, size)
	r := &reader{b: section}
	count = r.u32()
	for range count {
		r.readBytes(2)
		at := r.signed()
		r.byte()
		copy(memory[min(at, size):], r.readBytes(r.u32()))
	}
	return memory, count
}

// A program may use all the segments that browsers accept, in any order and too far apart to be joined cheaply.
func TestProgramWithMaxSegments(t *testing.T) {
	soaktest.SkipShort(t)
	segments := make([]segment, maxSegments)
	for i := range segments {
		segments[i] = segment{int64((i + 500) % maxSegments * 30), []byte{byte(i) | 1}}
	}
	for _, counted := range []bool{false, true} {
		program := withData(segments, counted)
		form, err := Prepare(program, false)
		if err != nil {
			t.Fatalf("data count section %v: %v", counted, err)
		}
		want, _ := initialMemory(parse(program).raw[11], 4<<20)
		got, count := initialMemory(parse(form.Metered).raw[11], 4<<20)
		if count > 100_000 || !bytes.Equal(got, want) {
			t.Errorf("data count section %v: %d segments, same memory: %v", counted, count, bytes.Equal(got, want))
		}
	}
}

func TestLinkingKeepsInitialMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		segments := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) segment {
			return segment{rapid.Int64Range(0, 400).Draw(t, "at"), rapid.SliceOfN(rapid.Byte(), 0, 5).Draw(t, "data")}
		}), 0, 12).Draw(t, "segments")
		program := withData(segments, rapid.Bool().Draw(t, "counted"))
		linked, err := Link(program, DefaultTurn)
		if err != nil {
			t.Fatal(err)
		}
		want, _ := initialMemory(parse(program).raw[11], 512)
		if got, _ := initialMemory(parse(linked).raw[11], 512); !bytes.Equal(got, want) {
			t.Fatalf("memory is %x, want %x", got, want)
		}
	})
}

func TestSegmentsNamedByCodeAreNotJoined(t *testing.T) {
	linked, err := Link(withData([]segment{{0, []byte("a")}, {1, []byte("b")}}, true, misc, dataDrop, 1), DefaultTurn)
	if err != nil {
		t.Fatal(err)
	}
	if _, count := initialMemory(parse(linked).raw[11], 2); count != 3 {
		t.Errorf("%d segments, want the program's two and the arguments", count)
	}
}

func TestJoinedDataIsBounded(t *testing.T) {
	segments := make([]segment, 2*maxSegments)
	for i := range segments {
		segments[i] = segment{int64(i) * 20_000, []byte{1}}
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
	const want = "8 503e70e558c7f84460a2bfacf5bd2093c6c219ee90ac353420ce9f4b03e63c6c"
	if got := fmt.Sprintf("%d %x", wasm.RewriterVersion, wasm.Name(form.Metered)); got != want {
		t.Errorf("version and name are %s, want %s: a new name needs a new RewriterVersion", got, want)
	}
}

func TestSettingsDoNotChangeTheCode(t *testing.T) {
	names := map[[32]byte]bool{}
	for _, s := range []Settings{
		{},
		{Memory: MaxMemory},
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
