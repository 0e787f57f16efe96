package engines

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/resumetest"
)

var (
	firstSeed = flag.Uint64("first", 0, "the seed of the first generated program")
	modules   = flag.Uint64("modules", 400, "the number of generated modules")
	programs  = flag.Uint64("programs", 10, "the number of programs from Csmith")
)

// generatedFuel ends those of Csmith's programs that loop for ever.
const generatedFuel = 50_000_000

// compareSeeds compares the engines on count tasks. A trap hides the output, so most tasks must succeed.
func compareSeeds(t *testing.T, count uint64, taskOf func(t *testing.T, seed uint64) task) {
	f := newFleet(t)
	statuses := map[sandbox.Status]uint64{}
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		if !t.Run(fmt.Sprint(seed), func(t *testing.T) { statuses[f.compare(t, taskOf(t, seed)).Status]++ }) {
			t.Logf("to repeat it and keep the source: SOAK_TESTS=1 go test -tags wasmtime ./cmd/shardy/e2e/engines "+
				"-artifacts -run %s -first %d -modules 1 -programs 1", t.Name(), seed)
		}
	}
	t.Log(statuses)
	if statuses[sandbox.OK] < count/2 {
		t.Errorf("only %d of %d programs have produced an output", statuses[sandbox.OK], count)
	}
}

func generatedModule(t *testing.T, seed uint64) task {
	text, input := generate(seed)
	check(t, os.WriteFile(filepath.Join(t.ArtifactDir(), "module.wat"), []byte(text), 0o600))
	return task{Module: assemble(t, text), Input: input, Fuel: generatedFuel}
}

func assemble(t *testing.T, text string) []byte {
	return tool(t, ".", []byte(text), "wat2wasm", "-", "--output=-")
}

func TestGeneratedModules(t *testing.T) { compareSeeds(t, *modules, generatedModule) }

func csmithProgram(t *testing.T, seed uint64) task {
	levels := [][]string{{"-O3"}, {"-O0"}, {"-O1"}, {"-O2", "-msimd128", "-mbulk-memory"}, {"-Oz"}}
	dir := t.ArtifactDir()
	tool(t, dir, nil, "csmith", "--seed", fmt.Sprint(seed), "--no-argc", "--max-funcs", "5", "-o", "program.c")
	flags := []string{
		"--target=wasm32-wasi", "--sysroot=/usr", "-I/usr/include/csmith", "-w", "-s",
		"-o", "program.wasm", "program.c",
	}
	tool(t, dir, nil, "clang-19", append(flags, levels[seed%uint64(len(levels))]...)...)
	program, err := os.ReadFile(filepath.Join(dir, "program.wasm"))
	check(t, err)
	return task{Module: program, Fuel: generatedFuel}
}

func TestCsmithPrograms(t *testing.T) { compareSeeds(t, *programs, csmithProgram) }

func TestExamples(t *testing.T) {
	f := newFleet(t)
	for _, name := range append(examples.Names(), examples.Kernels()...) {
		t.Run(name, func(t *testing.T) {
			p := examples.New(name, true)
			r := f.compare(t, task{Module: examples.Module(name), Input: p.Chunks()[0], Fuel: p.Fuel()})
			if r.Status != sandbox.OK {
				t.Errorf("the status is %s", r.Status)
			}
		})
	}
	for _, source := range examples.Sources() {
		t.Run(source.Name, func(t *testing.T) {
			files, err := source.Files()
			check(t, err)
			dir := t.TempDir()
			check(t, os.WriteFile(filepath.Join(dir, source.File), files[source.File], 0o600))
			program, err := source.Compile(t.Context(), dir)
			soaktest.NeedExtra(t, err)
			input, output := source.InOut()
			r := f.compare(t, task{Module: program, Input: files[input], Fuel: 1e11})
			if string(r.Output) != string(files[output]) {
				t.Errorf("got %s with the output %.200q, want that in %s", r.Status, r.Output, output)
			}
			job := resumetest.NewJob(t, program, link.Settings{})
			job.Chunk = files[input]
			// The emulator would take a minute to compile the Go program again.
			native := slices.DeleteFunc(slices.Clone(f), func(e engine) bool { return e.name == emulated })
			if c := job.Compare(t, 12, native.engines(t)...); c.Stops < 4 {
				t.Error(c)
			}
		})
	}
}
