package single

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// TestWorkerWithCard: a worker computes kernels on the card that a library reaches, as another one does on its processor.
func TestWorkerWithGPU(t *testing.T) {
	library := os.Getenv("WEBGPU_LIBRARY")
	if library == "" {
		t.Skip("WEBGPU_LIBRARY names no library with the interface webgpu.h")
	}
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1)
	gpuWorker := s.StartWorker("card", s.Addr, "--gpu", library)
	s.AwaitAdmitted(gpuWorker)
	s.AwaitIdle(2)
	w := new(operatorv1.Worker)
	s.Must(protojson.Unmarshal([]byte(s.MustRun("worker", "describe", gpuWorker.Key, "--json").Out), w))
	if w.Claim.GetGpu() == nil || w.Proven.GetGpuMops() == 0 {
		t.Errorf("with a card it is %v", w)
	}

	text, err := os.ReadFile("../../../../actors/admission/kernel/testdata/primes.wgsl")
	s.Must(err)
	file := filepath.Join(t.TempDir(), "out")
	s.MustRun("run", s.WriteFile("primes.wgsl", text), "--input", s.WriteFile("first", make([]byte, 4)), "--output", file)
	output, err := os.ReadFile(file)
	s.Must(err)
	if len(output) != 4 || binary.LittleEndian.Uint32(output) != 6542 {
		t.Errorf("primes below 65,536: %v", output)
	}
	if logs := strings.Join(s.Group.LastLines("card", 500), "\n"); !strings.Contains(logs, "ran a kernel on the GPU") {
		t.Error("the card computed nothing")
	}
	s.Stop()
	s.CheckLog()
}
