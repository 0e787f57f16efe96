package sandbox

import (
	"encoding/binary"
	"slices"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
)

// sizeReporter returns a module whose output is its memory's size, the result of growing it by a page, and the last
// byte of the memory, which a data segment sets to mark.
func sizeReporter(t *testing.T, pages uint32, mark byte) []byte {
	const memorySize, memoryGrow, store, loadByte, shift, subtract = 0x3f, 0x40, 0x36, 0x2d, 0x74, 0x6b
	return metered(t, assembler{
		pages: pages,
		data:  append(constant([]byte{1, 0}, i32Const, int64(pages)<<16-1), 0x0b, 1, mark),
		run: slices.Concat(
			[]byte{i32Const, 0, memorySize, 0, store, 0, 0},
			[]byte{i32Const, 4, i32Const, 1, memoryGrow, 0, store, 0, 0},
			[]byte{i32Const, 8, memorySize, 0, i32Const, 16, shift, i32Const, 1, subtract, loadByte, 0, 0, store, 0, 0},
			output(0, 12),
		),
	})
}

func TestVariantsShareCodeButNotMemory(t *testing.T) {
	dir := t.TempDir()
	for _, pages := range []uint32{3, 70} {
		s := open(t, Config{CacheDir: dir})
		for i := range uint32(12) {
			size := pages + i/3%2 // Each variant runs in a new instance, and then in a reset one.
			name := load(t, s, sizeReporter(t, size, byte(size+1)))
			r, err := s.Run(t.Context(), Task{Module: name, FuelLimit: 1e6, Interpreter: i >= 9})
			want, _ := binary.Append(nil, binary.LittleEndian, []int32{int32(size), -1, int32(size + 1)})
			if err != nil || !slices.Equal(r.Output, want) {
				t.Fatalf("task %d with %d pages: %+v, %v", i, size, r, err)
			}
		}
	}
	if entries := cached(t, dir); len(entries) != 1 {
		t.Errorf("the cache has the entries %q, want one for all variants", entries)
	}
}

func TestVariantReplacesAnotherWithoutCompilation(t *testing.T) {
	previous := sizeReporter(t, 2, 1)
	e := localEngine(t, previous)
	first := e.modules[wasm.Name(previous)].compiled
	for i, next := range [][]byte{sizeReporter(t, 9, 2), metered(t, echo)} {
		e.drop(wasm.Name(previous))
		if err := e.load(wasm.Name(next), next); err != nil {
			t.Fatal(err)
		}
		if same := e.modules[wasm.Name(next)].compiled == first; same != (i == 0) || len(e.programs) != 1 {
			t.Errorf("module %d: has the first code: %t; %d programs are kept", i, same, len(e.programs))
		}
		previous = next
	}
}

// Instantiation drops an active segment, so copying from it traps.
func TestActiveSegmentIsEmptyAfterInstantiation(t *testing.T) {
	s := open(t, Config{})
	for segment, want := range []Status{Trap, OK} {
		name := load(t, s, metered(t, assembler{
			data: []byte{2, 0, i32Const, 0, 0x0b, 1, 'a', 1, 1, 'p'},
			run:  append([]byte{i32Const, 1, i32Const, 0, i32Const, 1, 0xfc, 8, byte(segment), 0}, output(0, 2)...),
		}))
		r, err := s.Run(t.Context(), Task{Module: name, FuelLimit: 1e6})
		if err != nil || r.Status != want || want == OK && string(r.Output) != "ap" {
			t.Errorf("segment %d: %+v, %v", segment, r, err)
		}
	}
}

func TestTimeToCompileGrowsWithTheSize(t *testing.T) {
	for size, want := range map[int]string{100: "10s", 2*mebibyte - 1: "19s", 2 * mebibyte: "20s", 64 * mebibyte: "5m30s"} {
		if got := compileLimit(10*time.Second, size); got.String() != want {
			t.Errorf("%d bytes get %s, want %s", size, got, want)
		}
	}
}
