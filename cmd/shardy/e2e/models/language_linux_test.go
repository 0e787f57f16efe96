package models

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
)

// The model has the shape of Llama 3.2 3B. With six bits, its last weights lie beyond the address 2 GiB.
func TestThreeBillionParametersRunOnLargeWorkers(t *testing.T) {
	soaktest.Only(t)
	if limits.MachineMemory() < 20<<10 {
		t.Skip("two workers and the referee need a machine with 20 GiB of memory")
	}
	dir := t.TempDir()
	model := filepath.Join(dir, "model.gguf")
	shape := gguftest.Shape{Type: gguf.Q6K, Layers: 28, Width: 3072, Hidden: 8192, Heads: 24, Groups: 8, Vocabulary: 128256, TiesOutput: true}
	s := site.New(t, site.QuickPolicy())
	s.Must(os.WriteFile(model, gguftest.Model(shape).Bytes(), 0o600))
	// The processes below need the memory. A child also inherits the peak of this one, and TestLargeModels measures that.
	debug.FreeOSMemory()
	const resetPeak = "5"
	s.Must(os.WriteFile("/proc/self/clear_refs", []byte(resetPeak), 0))
	if described := s.MustRun("generate", model).Out; !strings.Contains(described, "3.21 billion") {
		t.Errorf("got the description %s", described)
	}

	args := []string{"generate", model, "--memory", "3072", "--prompt", "a", "--max-tokens", "3", "--logprobs"}
	want := s.MustRun(append(args, "--local")...).Out
	_, address := s.StartServer("dev", "dev", "--listen", "127.0.0.1:0", "--workers", "2", "--data-dir", filepath.Join(dir, "data"),
		"--cache-dir", filepath.Join(dir, "cache"))
	got := s.MustRun(append(args, "--address", "http://"+address, "--timeout", "10m")...).Out
	if got != want || !strings.Contains(got, `"output_tokens":3`) {
		t.Errorf("the workers give %s, and this machine gives %s", got, want)
	}
}
