package single

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestWorkerWithGPU checks that a worker that computes a kernel on a GPU, through a WebGPU library,
// agrees with a worker that uses its CPU.
func TestWorkerWithGPU(t *testing.T) {
	soaktest.NeedExtra(t, soaktest.Variable("WEBGPU_LIBRARY"))
	library := os.Getenv("WEBGPU_LIBRARY")
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1)
	gpuWorker := s.StartWorker("gpu-worker", s.Addr, "--gpu", library)
	s.AwaitAdmitted(gpuWorker)
	s.AwaitIdle(2)
	s.Poll("the GPU is proven", func() bool {
		w := new(operatorv1.Worker)
		s.Must(protojson.Unmarshal([]byte(s.MustRun("worker", "describe", gpuWorker.Key, "--json").Out), w))
		return w.Claim.GetGpu() != nil && w.Proven.GetGpuMops() > 0
	})

	text, err := os.ReadFile("../../../../actors/workload/wgsl/testdata/primes.wgsl")
	s.Must(err)
	file := filepath.Join(t.TempDir(), "out")
	s.MustRun("run", s.WriteFile("primes.wgsl", text), "--input", s.WriteFile("first", make([]byte, 4)), "--output", file)
	output, err := os.ReadFile(file)
	s.Must(err)
	if len(output) != 4 || binary.LittleEndian.Uint32(output) != 6542 {
		t.Errorf("number of primes below 65,536: got bytes %v, want 6542", output)
	}
	if logs := strings.Join(s.Group.LastLines("gpu-worker", 500), "\n"); !strings.Contains(logs, "ran a kernel on the GPU") {
		t.Error("the worker did not log a kernel run on its GPU")
	}
	s.Stop()
	s.CheckLog()
}
