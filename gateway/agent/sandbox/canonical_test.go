package sandbox

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// Deferring the canonicalisation of NaNs gives the same results and fuel as canonicalising them
// immediately, in every engine.
func TestDeferredNaNCanonicalisationChangesNothing(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	s := open(t, Config{MaxModules: 2})
	dir := t.TempDir()
	want := map[string]string{}
	for seed := range soaktest.Size[uint64](10, 40, 150) {
		code, input, r := lateNaNs(t, s, seed, 0)
		if r.Status != OK {
			continue
		}
		name := fmt.Sprint(seed)
		for suffix, b := range map[string][]byte{".wasm": code, ".in": input} {
			if err := os.WriteFile(filepath.Join(dir, name+suffix), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		want[name] = fmt.Sprintf("%x %d", sha256.Sum256(r.Output), r.FuelUsed)
	}
	node, err := exec.LookPath("node")
	soaktest.Need(t, err)
	out, err := exec.CommandContext(t.Context(), node, "testdata/rundir.mjs", dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if len(lines) != len(want) {
		t.Errorf("V8 ran %d of %d programs", len(lines), len(want))
	}
	for _, line := range lines {
		if name, got, _ := strings.Cut(line, " "); got != want[name] {
			t.Errorf("program %s: V8 returned %s, the sandbox %s", name, got, want[name])
		}
	}
}

// Metering does not change a program's output. The test also shows that canonical NaNs are needed:
// without them, the compiler and the interpreter disagree.
func TestMeteredProgramsComputeTheSame(t *testing.T) {
	soaktest.SkipRace(t)
	soaktest.SkipShort(t)
	t.Parallel()
	s := open(t, Config{MaxModules: 2})
	diverged := 0
	seeds := soaktest.Size[uint64](0, 20, 60)
	for seed := range seeds {
		module, input := randomProgram(rand.New(rand.NewPCG(seed, 3)))
		want, err := s.Run(t.Context(), Task{Module: load(t, s, module), Input: input, Unmetered: true})
		if err != nil || want.Status != OK {
			t.Fatalf("seed %d: %v %s %s", seed, err, want.Status, want.Detail)
		}
		code, err := wasm.Rewrite(module, wasm.Options{})
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		got, err := s.Run(t.Context(), Task{Module: load(t, s, code), Input: input, FuelLimit: CanaryFuel})
		if err != nil || !bytes.Equal(got.Output, want.Output) {
			t.Errorf("seed %d: metering changed the result: %v %s", seed, err, got.Detail)
		}
		if _, err := s.Trial(t.Context(), module, code, input, CanaryFuel); errors.Is(err, ErrDiverged) {
			diverged++
		}
	}
	t.Logf("without canonical NaNs the engines disagree on %d of %d programs", diverged, seeds)
	if diverged == 0 && runtime.GOARCH == "amd64" {
		t.Error("no program diverged without canonical NaNs, so the programs do not exercise them")
	}
}

func FuzzLateNaNs(f *testing.F) {
	f.Add(uint64(1), uint64(2))
	f.Fuzz(func(t *testing.T, a, b uint64) { lateNaNs(t, open(t, Config{}), a, b) })
}

// lateNaNs runs a random program with immediate and with deferred canonicalisation, compiled and
// interpreted, and checks that all four results agree.
func lateNaNs(t *testing.T, s *Sandbox, a, b uint64) (code, input []byte, first Result) {
	t.Helper()
	module, input := randomProgram(rand.New(rand.NewPCG(a, b)))
	for _, form := range []wasm.Options{{CanonicalNaN: true, First: true}, {CanonicalNaN: true}} {
		var err error
		if code, err = wasm.Rewrite(module, form); err != nil {
			t.Fatalf("seed %d, %d: %v", a, b, err)
		}
		name := load(t, s, code)
		for _, interpreter := range []bool{false, true} {
			r, err := s.Run(t.Context(), Task{Module: name, Input: input, FuelLimit: 1e6, Interpreter: interpreter})
			if err != nil || r.Status != OK && r.Status != OutOfFuel {
				t.Fatalf("seed %d, %d: %v, %s %s", a, b, err, r.Status, r.Detail)
			}
			if first.Status == 0 {
				first = r
			}
			if !bytes.Equal(r.Output, first.Output) || r.FuelUsed != first.FuelUsed {
				t.Errorf("seed %d, %d, immediate %v, interpreter %v: used %d fuel, want %d; same output: %v", a, b, form.First, interpreter,
					r.FuelUsed, first.FuelUsed, bytes.Equal(r.Output, first.Output))
			}
		}
	}
	return code, input, first
}
