package single

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestRunReportsProblemsEarly checks that run fails before submitting anything if it cannot write
// its output, and that it warns immediately if no connected worker has enough memory or accepts the
// chunk size.
func TestRunReportsProblemsEarly(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1, "--max-chunk", "8")
	program, err := os.ReadFile("../../../../actors/workload/wasm/link/testdata/echo.wasm")
	s.Must(err)
	wasm, input := s.WriteFile("echo.wasm", program), s.WriteFile("input", []byte("one\n"))

	c := exec.Command("sh", "-c", `ulimit -f 0; exec "$@"`, "sh", site.Binary, "run", wasm, "--input", input, "--output", filepath.Join(t.TempDir(), "output"))
	c.Env = append(os.Environ(), "SHARDY_ADDRESS="+s.URL(), "HOME="+s.LogDir, "XDG_CONFIG_HOME=")
	out, err := c.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "file too large") {
		t.Errorf("run with an unwritable output: got %v, want a write error: %s", err, out)
	}
	res, err := s.Pipelines.ListPipelines(t.Context(), &operatorv1.ListPipelinesRequest{})
	s.Must(err)
	if len(res.Pipelines) > 0 {
		t.Errorf("a pipeline was submitted although the output is unwritable: %v", res.Pipelines)
	}

	const hint = "a chunk needs 512.0 MiB of memory, but no connected worker has more than 64.0 MiB"
	if r := s.MustRun("run", wasm, "--input", input, "--memory", "512", "--detach"); !strings.Contains(r.ErrOut, hint) {
		t.Errorf("stderr = %q, want a warning about memory", r.ErrOut)
	}
	large := s.WriteFile("large", make([]byte, 16<<20))
	if r := s.MustRun("run", wasm, "--input", large, "--detach"); !strings.Contains(r.ErrOut, "a chunk is 16.0 MiB, but no connected worker accepts more than") {
		t.Errorf("stderr = %q, want a warning about the chunk size", r.ErrOut)
	}
	if r := s.MustRun("run", wasm, "--input", input, "--memory", "64", "--detach"); strings.Contains(r.ErrOut, "no connected worker") {
		t.Errorf("stderr = %q, want no warning when memory is sufficient", r.ErrOut)
	}
}
