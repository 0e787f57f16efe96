package examples

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// TestSourcesProduceExpectedOutput checks that each source program produces its committed output as
// a job, and that V8 produces the same output with the same fuel. Outside CI, it skips programs
// whose compiler is missing.
func TestSourcesProduceExpectedOutput(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	box := newSandbox(t)
	for _, s := range Sources() {
		t.Run(s.Name, func(t *testing.T) {
			if s.Needs == "Go" {
				soaktest.Only(t) // Compiling a module that includes the Go runtime takes several seconds.
			}
			dir := t.TempDir()
			files, err := s.Files()
			if err != nil {
				t.Fatal(err)
			}
			for name, b := range files {
				if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			program, err := s.Compile(t.Context(), dir)
			if errors.Is(err, ErrCompiler) && s.Needs != "Go" {
				soaktest.NeedExtra(t, err)
			}
			if err != nil {
				t.Fatal(err)
			}
			form, err := link.Prepare(program, false)
			if err != nil {
				t.Fatal(err)
			}
			name := wasm.Name(form.Metered)
			if err := box.Load(t.Context(), name, form.Metered); err != nil {
				t.Fatal(err)
			}
			input, output := s.InOut()
			task := sandbox.Task{Module: name, Input: files[input], FuelLimit: 1e11}
			r, err := box.Run(t.Context(), task)
			if err != nil || string(r.Output) != string(files[output]) {
				t.Errorf("%v: %s %s\n%s%s", err, r.Status, r.Detail, r.Output, r.Errors)
			}
			t.Logf("%d bytes, %d fuel", len(form.Metered), r.FuelUsed)
			checkInV8(t, form.Metered, files[input], task.FuelLimit, r)
		})
	}
}
