package single

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestProgramWithLargeData gives a program a file that is sent as shared data. With only one honest
// and one dishonest worker, no worker is left for a second wave. The referee therefore needs the
// file too, as does the check of the verdict's bundle.
func TestProgramWithLargeData(t *testing.T) {
	soaktest.Only(t)
	t.Parallel()
	p := site.QuickPolicy()
	p.NoWorkerPatienceMs = uint32(site.Scale(time.Second).Milliseconds())
	s := site.Open(t, p)
	s.StartWorkers(1)
	s.AwaitAdmitted(s.StartWorker("liar", s.Addr, "--dishonest", "lie"))
	s.AwaitIdle(2)
	program, err := os.ReadFile("../../../../actors/workload/wasm/link/testdata/echo.wasm")
	s.Must(err)
	title := bytes.Repeat([]byte("A long title. "), 150_000) // The program prints the first 4 KiB before each chunk.
	output := filepath.Join(t.TempDir(), "output")
	r := s.MustRun("run", s.WriteFile("echo.wasm", program), "--input", s.WriteFile("poem.txt", []byte("roses\nviolets\n")), "--split", "lines",
		"--chunk-size", "1", "--data", "title="+s.WriteFile("title.txt", title), "--output", output, "--json", "--timeout", site.Timeout(60e9).String())
	var done struct {
		ID             string
		Chunks, Failed int
	}
	r.JSON(t, &done)
	got, err := os.ReadFile(output)
	s.Must(err)
	if want := string(title[:4096]) + "ROSES\n" + string(title[:4096]) + "VIOLETS\n"; string(got) != want || done.Chunks != 2 {
		t.Errorf("unexpected output: %d chunks, %d bytes: %.200q", done.Chunks, len(got), got)
	}
	var list struct{ Jobs []struct{ ID string } }
	s.MustRun("job", "list", "--pipeline", done.ID, "--json").JSON(t, &list)
	if len(list.Jobs) != 2 {
		t.Fatalf("the pipeline has an unexpected number of jobs: %d", len(list.Jobs))
	}
	bundle := filepath.Join(t.TempDir(), "verdict.bundle")
	s.MustRun("audit", "bundle", list.Jobs[0].ID, "-o", bundle)
	if r := s.MustRun("audit", "check", bundle, "--rerun"); !strings.Contains(r.Out, "matches the verdict") || !strings.Contains(r.Out, "referee") {
		t.Errorf("unexpected output of audit check: %s", r.Out)
	}
	s.Stop()
	s.CheckLog()
}

// TestDispatchPrefersWorkersWithCachedData checks that, when several workers are idle, a job's
// first slot goes to one that has the job's data cached.
func TestDispatchPrefersWorkersWithCachedData(t *testing.T) {
	p := site.QuickPolicy()
	p.RingerPerMillion = 0 // Ringers would keep some workers busy.
	s := site.Open(t, p)
	s.StartWorkers(5)
	program, err := os.ReadFile("../../../../actors/workload/wasm/link/testdata/echo.wasm")
	s.Must(err)
	wasm, title := s.WriteFile("echo.wasm", program), s.WriteFile("title.txt", bytes.Repeat([]byte("A long title. "), 100_000))
	var jobs []string
	for i := range 5 {
		r := s.MustRun("run", wasm, "--input", s.WriteFile("poem.txt", fmt.Append(nil, "roses ", i)), "--data", "title="+title,
			"--output", filepath.Join(t.TempDir(), "output"), "--json", "--timeout", site.Timeout(60e9).String())
		var done struct{ ID string }
		r.JSON(t, &done)
		var list struct{ Jobs []struct{ ID string } }
		s.MustRun("job", "list", "--pipeline", done.ID, "--json").JSON(t, &list)
		if len(list.Jobs) != 1 {
			t.Fatalf("the pipeline has an unexpected number of jobs: %d", len(list.Jobs))
		}
		jobs = append(jobs, list.Jobs[0].ID)
	}
	s.Stop()
	h, hasData := s.ReadHistory(), map[string]bool{}
	for i, job := range jobs {
		if first := h.Replicas[job][0]; i > 0 && !hasData[first] {
			t.Errorf("run %d was dispatched to %.8s, but the data was cached by %v", i, first, hasData)
		}
		for _, worker := range h.Replicas[job] {
			hasData[worker] = true
		}
	}
	s.CheckLog()
}
