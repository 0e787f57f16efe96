package interpreter

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/wasmbin"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// The program links into a job, and the job has more memory than Program says that it needs.
func TestProgram(t *testing.T) {
	module, memory, err := Program(make([]byte, 1<<20), 3<<20)
	if err != nil || memory != planAt+3<<20 {
		t.Fatalf("got %d bytes of memory, error %v", memory, err)
	}
	form, err := link.Prepare(module, false)
	if err != nil {
		t.Fatal(err)
	}
	if !form.Program || uint64(form.Info.MemoryPages)<<16 <= memory {
		t.Errorf("%+v", form.Info)
	}
	if module, _, err = Program(make([]byte, MaxInside+1), 20<<20); err != nil || len(module) > len(networkProgram)+1<<10 {
		t.Errorf("a large plan must not be embedded: got a module of %d bytes, error %v", len(module), err)
	}
	if _, _, err := Program(make([]byte, MaxPlan+1), 300<<20); !errors.As(err, new(*TooLarge)) {
		t.Errorf("%v", err)
	}
}

func TestProgramIsBuiltFromItsSources(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.Need(t, soaktest.WASICompiler())
	out := t.TempDir()
	if text, err := exec.CommandContext(t.Context(), "./build.sh", out).CombinedOutput(); err != nil || len(text) > 0 {
		t.Fatalf("%v: %s", err, text)
	}
	for name, program := range map[string][]byte{"kernel.wasm": networkProgram, "decoder.wasm": decoderProgram} {
		if rebuilt, err := os.ReadFile(filepath.Join(out, name)); err != nil || !bytes.Equal(rebuilt, program) {
			t.Errorf("the sources build a different program than %s: run build.sh (read error: %v)", name, err)
		}
	}
}

func TestProgramForNetworksIsThatOfTheReleases(t *testing.T) {
	if !wasmbin.HasCode(networkProgram, "f7ec57363e44ed3979d35d4fccc155859642398a3dd2766800ab488916176a68") {
		t.Error("released workers would lose their native kernels, and earlier runs could be neither reused nor verified")
	}
}
