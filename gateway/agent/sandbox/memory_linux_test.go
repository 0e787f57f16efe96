package sandbox

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// A compiler that runs out of memory ends only the child process.
func TestCompilerOutOfMemoryEndsOnlyTheChild(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	body := []byte(strings.Repeat("\x03\x40\x20\x00\x0d\x00\x0b", 8_000))
	bomb := assembler{run: append(body, output(0, 0)...)}.build()
	s := open(t, Config{CompileTimeout: time.Minute})
	checkUsable(t, s)
	limitMemory(t, s.child.cmd.Process.Pid, 16<<20)
	err := s.Load(t.Context(), wasm.Name(bomb), bomb)
	wantError(t, err, ErrMemory)
	t.Log(err)
	checkUsable(t, s)
}

func TestMemoryHogMeetsTheLimitOfTheProcess(t *testing.T) {
	soaktest.SkipShort(t)
	s := open(t, Config{})
	hog := echo
	hog.pages = 8192
	name := load(t, s, metered(t, hog))
	limitMemory(t, s.child.cmd.Process.Pid, 400<<20)
	_, err := s.Run(t.Context(), Task{Module: name, FuelLimit: 1000})
	wantError(t, err, ErrMemory)
	checkUsable(t, s)
}

// Linear memories of different sizes are released after each run, so they do not accumulate.
func TestMemoriesAreReleased(t *testing.T) {
	soaktest.SkipShort(t)
	s := open(t, Config{})
	checkUsable(t, s)
	limitMemory(t, s.child.cmd.Process.Pid, 700<<20) // enough for each memory, but not for two
	for n := range 6 {
		a := echo
		a.pages = []uint32{8000, 4000, 7000}[n%3]
		r, err := s.Run(t.Context(), Task{Module: load(t, s, metered(t, a)), FuelLimit: 1000, Input: []byte("x")})
		if err != nil || r.Status != OK {
			t.Fatalf("%d pages: %v", a.pages, err)
		}
	}
}

// limitMemory limits a process to the memory that it uses now plus more bytes.
func limitMemory(t *testing.T, pid int, more uint64) {
	t.Helper()
	resource, held, err := memoryInUse(testEngine, fmt.Sprint(pid))
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Prlimit(pid, resource, &unix.Rlimit{Cur: held + more, Max: held + more}, nil); err != nil {
		t.Fatal(err)
	}
}
