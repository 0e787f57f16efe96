package single

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestRunMatchesLocalExecution runs example modules over files on workers, and compares the output
// with running each chunk locally.
func TestRunMatchesLocalExecution(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(3)
	dir := t.TempDir()
	for _, name := range []string{"primes", "mc", "raytrace"} {
		t.Run(name, func(t *testing.T) {
			if name != "primes" {
				soaktest.Only(t)
			}
			s := *s
			s.T = t
			program := examples.New(name, true)
			chunks := program.Chunks()
			chunks = chunks[:min(len(chunks), 6)]
			size := len(chunks[0])
			module, input, output := filepath.Join(dir, name+".wasm"), filepath.Join(dir, name+".in"), filepath.Join(dir, name+".out")
			s.Must(os.WriteFile(module, examples.Module(name), 0o600))
			s.Must(os.WriteFile(input, bytes.Join(chunks, nil), 0o600))
			fuel := fmt.Sprint(program.Fuel())
			r := s.MustRun("run", module, "--input", input, "--chunk-size", fmt.Sprint(size), "--output", output,
				"--fuel", fuel, "--min-tier", "1", "--json", "--timeout", site.Timeout(60e9).String())
			var done struct {
				ID             string
				Chunks, Failed int
				OutputBytes    int `json:"output_bytes"`
			}
			r.JSON(t, &done)
			var want []byte
			for i, c := range chunks {
				in, out := filepath.Join(dir, "chunk"), filepath.Join(dir, fmt.Sprint(name, i))
				s.Must(os.WriteFile(in, c, 0o600))
				s.MustRun("wasm", "run", module, "--input", in, "--output", out, "--fuel", fuel)
				part, err := os.ReadFile(out)
				s.Must(err)
				want = append(want, part...)
			}
			got, err := os.ReadFile(output)
			s.Must(err)
			if !bytes.Equal(got, want) || len(want) == 0 {
				t.Errorf("the workers' output (%d bytes) differs from the local output (%d bytes)", len(got), len(want))
			}
			if done.Chunks != len(chunks) || done.Failed != 0 || done.OutputBytes != len(want) {
				t.Errorf("unexpected summary from run: %s", r.Out)
			}
			var p struct{ State string }
			s.MustRun("pipeline", "describe", done.ID, "--json").JSON(t, &p)
			if p.State != "completed" {
				t.Errorf("pipeline state = %q, want completed", p.State)
			}
			if r := s.MustRun("pipeline", "output", done.ID); r.Out != string(want) {
				t.Error("pipeline output differs from the local output")
			}
		})
	}
	if r := s.Shardy("run", filepath.Join(dir, "primes.wasm"), "--input", filepath.Join(dir, "primes.in"), "--chunk-size", "15",
		"--min-tier", "1", "--output", filepath.Join(dir, "never"), "--timeout", site.Timeout(30e9).String()); r.Code != 1 {
		t.Errorf("run with invalid chunks: exit %d, want 1\n%s%s", r.Code, r.Out, r.ErrOut)
	}
	if _, err := os.Stat(filepath.Join(dir, "never")); err == nil {
		t.Error("a failed run left an output file")
	}
	var status map[string]any
	if err := json.Unmarshal([]byte(s.MustRun("status", "--json").Out), &status); err != nil {
		t.Error(err)
	}
	s.Stop()
	s.CheckLog()
}
