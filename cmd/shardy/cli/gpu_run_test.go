package cli

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestGPUThroughLibrary runs a kernel and the benchmark on a GPU through a WebGPU library.
func TestGPUThroughLibrary(t *testing.T) {
	soaktest.SkipShort(t)
	soaktest.NeedExtra(t, soaktest.Variable("WEBGPU_LIBRARY"))
	library := os.Getenv("WEBGPU_LIBRARY")
	var out, stderr bytes.Buffer
	const primes = "../../../actors/workload/wgsl/testdata/primes.wgsl"
	code := run(t.Context(), []string{"gpu", "run", primes, "--gpu", library, "--check"}, bytes.NewReader(make([]byte, 4)), &out, &stderr, os.Getenv)
	if want := []byte{6542 & 255, 6542 >> 8, 0, 0}; code != core.ExitOK || !bytes.Equal(out.Bytes(), want) || !strings.Contains(stderr.String(), "the CPU computes the same") {
		t.Errorf("exit code %d, %v\n%s", code, out.Bytes(), &stderr)
	}
	out.Reset()
	code = run(t.Context(), []string{"gpu", "bench", "--gpu", library, "--json"}, nil, &out, &stderr, os.Getenv)
	if code != core.ExitOK || !strings.Contains(out.String(), `"agrees":true`) {
		t.Errorf("exit code %d, %s\n%s", code, &out, &stderr)
	}
}
