package engines

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/resumetest"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain"
)

// compiledJob compiles a source file as `shardy cc` does, and admits it in both forms.
func compiledJob(t *testing.T, source, level string) resumetest.Job {
	t.Helper()
	needTools(t)
	path := filepath.Join(t.TempDir(), "program.wasm")
	check(t, toolchain.Toolchain{Err: t.Output()}.Compile(t.Context(), toolchain.C, []string{level, "-o", path, source}))
	program, err := os.ReadFile(path)
	check(t, err)
	return resumetest.NewJob(t, program, link.Settings{})
}

// race.c prints the order of the turns, so it would show any dependence on the engine, the fuel limit or the stops.
func TestThreadsAndRecursionIgnoreEnginesAndSegments(t *testing.T) {
	// The emulator would take minutes to compile the C++ library.
	engines := slices.DeleteFunc(newFleet(t), func(e engine) bool { return e.name == emulated }).engines(t)
	// A program does not stop at a return, so a stop can wait until all open calls have returned. A saved call costs 200 units
	// and one for each instruction and variable of its function, and then runs at most all of those instructions. The recursive
	// functions of these programs have fewer than 200.
	const returnFuel = 200 + 2*200
	for _, c := range []struct {
		file, level string
		segments    uint64
		depth       uint64 // the most open calls, if there is a deep recursion
	}{
		{file: "testdata/race.c", level: "-O0", segments: 10},
		{file: "testdata/race.c", level: "-O2", segments: 40},
		{file: "testdata/recursion.c", level: "-O2", segments: 20, depth: 100_000},
		{file: "../programs/testdata/same/deep.cpp", level: "-O2", segments: 5, depth: 62_500},
		{file: "../programs/testdata/same/pool.cpp", level: "-O0", segments: 5},
	} {
		t.Run(filepath.Base(c.file)+c.level, func(t *testing.T) {
			chain := compiledJob(t, c.file, c.level).Compare(t, c.segments, engines...)
			t.Log(chain)
			if chain.Status != sandbox.OK || chain.Stops == 0 || chain.Delay > chain.FuelUsed/100+c.depth*returnFuel {
				t.Errorf("%v: %s", chain, chain.Errors)
			}
		})
	}
}

// forge.c saves a call just before 20,000 instructions that are already paid for, and then resumes copies of it.
func TestForgedFramesPayForTheirCode(t *testing.T) {
	job := compiledJob(t, "testdata/forge.c", "-O2")
	run := resumetest.Fastest(t)
	const copies, instructions = 1000, 20_000
	r := run(job.Ordinary, fmt.Appendf(nil, "%d 0", copies), resumetest.Fuel)
	if string(r.Output) != fmt.Sprintln(copies) || r.FuelUsed < copies*instructions {
		t.Errorf("the program prints %q after %d units: %s", r.Output, r.FuelUsed, r.Detail)
	}
}

func TestDamagedFramesEndAlikeOnAllEngines(t *testing.T) {
	job := compiledJob(t, "testdata/forge.c", "-O2")
	engines := newFleet(t).engines(t)
	native := resumetest.Fastest(t)
	const seeds = 100
	refused := 0
	for seed := 1; seed <= seeds; seed++ {
		const fuel = 20_000_000
		input := fmt.Appendf(nil, "20 %d", seed)
		want := native(job.Ordinary, input, fuel)
		for n, run := range engines {
			resumetest.Equal(t, fmt.Sprintf("seed %d on engine %d", seed, n), run(job.Ordinary, input, fuel), want)
		}
		if strings.Contains(want.Detail, "saved call") {
			refused++
		}
	}
	if refused == 0 || refused == seeds {
		t.Errorf("%d of the damaged stacks were refused", refused)
	}
}
