package sandbox

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

// localEngine returns an engine in this process, so that a test can see whether it keeps instances.
func localEngine(t *testing.T, modules ...[]byte) *engine {
	t.Helper()
	e, err := newEngine(childConfig{engine: testEngine, maxPages: 1024})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(e.close)
	for _, code := range modules {
		if err := e.load(wasm.Name(code), code); err != nil {
			t.Fatal(err)
		}
	}
	return e
}

// scribbler returns a module that increments a global, stores it at address 0, fills the range that
// its input names (address and size) with 0xff, and returns its whole memory. It also returns the
// initial contents of that memory.
func scribbler(pages uint32) (assembler, []byte) {
	a := assembler{pages: pages, globals: []byte{1, 0x7f, 1, i32Const, 41, 0x0b}, data: []byte{4}}
	a.run = slices.Concat(
		[]byte{0x23, 0, i32Const, 1, 0x6a, 0x24, 0, i32Const, 0, 0x23, 0, 0x36, 0, 0},
		[]byte{0x20, 0, 0x28, 0, 0, i32Const, 0x7f, 0x20, 0, 0x28, 0, 4, 0xfc, 11, 0},
		output(0, pages<<16),
	)
	initial := make([]byte, pages<<16)
	for _, s := range []wasm.Segment{
		{Address: 70_000, Bytes: []byte("first")},
		{Address: 4090, Bytes: []byte("across two pages")},
		{Address: 70_003, Bytes: []byte("overlap")},
		{Address: 70_100, Bytes: []byte("near")},
	} {
		a.data = slices.Concat(a.data, constant([]byte{0}, i32Const, int64(s.Address)), []byte{0x0b}, sized(s.Bytes))
		copy(initial[s.Address:], s.Bytes)
	}
	return a, initial
}

// Whatever earlier tasks wrote, and however they ended, a task sees the state of a new instance.
func TestEveryTaskStartsFromTheInitialState(t *testing.T) {
	small, smallMemory := scribbler(40)
	large, largeMemory := scribbler(300) // more than a cleaner keeps
	modules, memories := [][]byte{metered(t, small), metered(t, large)}, [][]byte{smallMemory, largeMemory}
	e := localEngine(t, modules...)
	reused, want := 0, make([]byte, len(largeMemory))
	rapid.Check(t, func(t *rapid.T) {
		which := rapid.SampledFrom([]int{0, 0, 0, 0, 0, 0, 0, 1}).Draw(t, "module")
		want := want[:len(memories[which])]
		for range rapid.IntRange(1, 5).Draw(t, "tasks") {
			at := rapid.IntRange(0, len(want)).Draw(t, "address")
			size := rapid.IntRange(0, len(want)-at+1).Draw(t, "size") // the largest size traps
			input := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, uint32(at)), uint32(size))
			if e.kept != nil {
				reused++
			}
			r := runRequest{module: wasm.Name(modules[which]), input: input, fuel: 1e6, maxOutput: 1 << 30}
			err := e.run(r, func(got Result) error {
				if at+size > len(want) {
					if got.Status != Trap {
						t.Errorf("status %s, want a trap", got.Status)
					}
					return nil
				}
				copy(want, memories[which])
				copy(want[1024:], input)
				want[0] = 42
				copy(want[at:], bytes.Repeat([]byte{0xff}, size))
				if !bytes.Equal(got.Output, want) {
					t.Errorf("status %s: the memory differs from that of a new instance", got.Status)
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	})
	if runtime.GOOS == "linux" && reused == 0 {
		t.Error("no instance was reused")
	}
}

// Each of these modules traps if it finds the state that its own earlier run left.
func TestStateOutsideTheMemoryDoesNotSurvive(t *testing.T) {
	trapIf, done := []byte{0x04, 0x40, 0x00, 0x0b}, output(0, 0)
	for name, a := range map[string]assembler{
		"table": {
			tables: []byte{1, 0x70, 1, 1, 1},
			run:    slices.Concat([]byte{i32Const, 0, 0x25, 0, 0xd1, 0x45}, trapIf, []byte{i32Const, 0, 0xd2, 0, 0x26, 0}, done),
		},
		"dropped segment": {
			data: []byte{1, 1, 1, 'x'},
			run:  slices.Concat([]byte{i32Const, 0, i32Const, 0, i32Const, 1, 0xfc, 8, 0, 0, 0xfc, 9, 0}, done),
		},
		"reference in a global": {
			globals: []byte{1, 0x70, 1, 0xd2, 0, 0x0b},
			run:     slices.Concat([]byte{0x23, 0, 0xd1}, trapIf, []byte{0xd0, 0x70, 0x24, 0}, done),
		},
		"vector in a global": {
			globals: slices.Concat([]byte{1, 0x7b, 1, 0xfd, 12}, make([]byte, 16), []byte{0x0b}),
			run:     slices.Concat([]byte{0x23, 0, 0xfd, 0x53}, trapIf, []byte{i32Const, 1, 0xfd, 0x11, 0x24, 0}, done),
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := sharedSandbox(t)
			task := Task{Module: load(t, s, metered(t, a)), FuelLimit: 1000}
			for n := range 4 {
				if r, err := s.Run(t.Context(), task); err != nil || r.Status != OK {
					t.Fatalf("task %d: %v: %s %s", n, err, r.Status, r.Detail)
				}
			}
		})
	}
}

// The input is lent to the pipe, so its size decides how it is written.
func TestInputsOfAllSizesArriveIntact(t *testing.T) {
	s, roomy := sharedSandbox(t), echo
	roomy.pages = 64
	name := load(t, s, metered(t, roomy))
	data := make([]byte, 3<<20)
	for _, size := range []int{0, 4000, 4096, 36 << 10, 256<<10 + 1, len(data) - 1} {
		input := data[1:][:size]
		for i := range input {
			input[i] = byte(i ^ i>>9 ^ size)
		}
		if r, err := s.Run(t.Context(), Task{Module: name, Input: input, FuelLimit: 1000}); err != nil || !bytes.Equal(r.Output, input) {
			t.Errorf("%d bytes: error %v, status %s, output of %d bytes", size, err, r.Status, len(r.Output))
		}
	}
}
