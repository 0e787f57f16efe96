package tab

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// describeWorker returns the orchestrator's description of the tab's worker.
func describeWorker(s *site.Site, tab *browsertest.Tab) *operatorv1.Worker {
	s.Helper()
	w := new(operatorv1.Worker)
	if err := protojson.Unmarshal([]byte(s.RunJSON(0, "worker", "describe", keyOf(tab)).Out), w); err != nil {
		s.Fatal(err)
	}
	s.Logf("claimed: %v; proven: %v", w.Claim, w.Proven)
	return w
}

// corruptGPUBenchmark is a script that corrupts the tab's response to the GPU benchmark. It affects
// nothing else, because no other message is that long.
const corruptGPUBenchmark = `
const send = WebSocket.prototype.send;
WebSocket.prototype.send = function (m) {
  if (m.length > 1000 && m[0] === 0x22) for (let i = 1; i <= 1000; i++) m[m.length - i] ^= 1;
  return send.call(this, m);
};`

// TestWrongGPUBenchmarkDisablesKernels checks that a worker whose GPU gives a wrong benchmark
// result is admitted as if it had no GPU, and so receives no kernels.
func TestWrongGPUBenchmarkDisablesKernels(t *testing.T) {
	soaktest.Only(t)
	browser := browsertest.Start(t, browsertest.SoftwareGPU...)
	s := site.Open(t, site.QuickPolicy())
	tab := browsertest.Open(t, browser, s.URL()+"/join", site.Timeout(30*time.Second))
	if _, err := chromedp.Call(tab.Context, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: corruptGPUBenchmark}); err != nil {
		t.Fatal(err)
	}
	tab.Do(chromedp.Reload())
	tab.Await(`document.getElementById("go").disabled === false`)
	tab.Do(chromedp.Click("#go"))
	awaitState(tab, "Ready")
	tab.Await(`document.getElementById("computing").textContent.startsWith("The GPU did not pass")`)
	if w := describeWorker(s, tab); w.Claim.GetGpu() == nil || w.Proven.GetGpuMops() != 0 || w.Tier == 0 || w.State != "connected" || w.Detail != "" {
		t.Errorf("got worker %v, want it admitted with a claimed but unproven GPU", w)
	}
	s.Stop()
	h := s.ReadHistory()
	if h.Counts["ChallengeFailed"] == 0 || h.Counts["AdmissionRejected"] != 0 || h.Counts["WorkerAdmitted"] == 0 {
		t.Errorf("unexpected event counts: %v", h.Counts)
	}
	s.CheckLog()
}

// TestTabComputesKernels checks that a tab's GPU and a native worker's CPU compute the same,
// correct output for a kernel.
func TestTabComputesKernels(t *testing.T) {
	soaktest.Only(t)
	browser := browsertest.Start(t, browsertest.SoftwareGPU...)
	s := site.Open(t, site.QuickPolicy())
	s.StartWorkers(1)
	tab := join(s, browser)
	awaitState(tab, "Ready", "Working")
	s.AwaitIdle(2)
	tab.Await(`document.getElementById("computing").textContent === "Kernels run on the GPU: 0 so far."`)
	s.Poll("the GPU and the CPU are proven", func() bool {
		w := describeWorker(s, tab)
		return w.Claim.GetGpu() != nil && w.Proven.GetGpuMops() > 0 && w.Proven.GetMflops() > 0
	})

	const chunks, side = 4, 256
	text, err := os.ReadFile("../../../../actors/workload/wgsl/testdata/matmul.wgsl")
	if err != nil {
		t.Fatal(err)
	}
	input := make([]byte, (1+chunks)*side*side) // The first matrix is shared by all chunks.
	_, _ = rand.NewChaCha8([32]byte{}).Read(input)
	file := filepath.Join(t.TempDir(), "out")
	s.MustRun("run", s.WriteFile("matmul.wgsl", text), "--data", "a="+s.WriteFile("shared", input[:side*side]), "--input", s.WriteFile("in", input[side*side:]), "--output", file)
	output, err := os.ReadFile(file)
	if err != nil || len(output) != chunks*4*side*side {
		t.Fatalf("reading the output: %d bytes, error %v", len(output), err)
	}
	for i := range len(output) / 4 {
		chunk, row, column := i/(side*side), i/side%side, i%side
		a, b := input[row*side:], input[(chunk+1)*side*side+column*side:]
		var sum int32
		for x := range side {
			sum += int32(int8(a[x])) * int32(int8(b[x]))
		}
		if got := int32(binary.LittleEndian.Uint32(output[4*i:])); got != sum {
			t.Fatalf("chunk %d, row %d, column %d: %d, want %d", chunk, row, column, got, sum)
		}
	}
	tab.Await(`document.getElementById("computing").textContent === "Kernels run on the GPU: 4 so far."`)
	tab.Await(`Number(document.getElementById("agreed").textContent) >= 4 && document.getElementById("contradicted").textContent === "0"`)
	s.Stop()
	s.CheckLog()
}
