package faults

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/pebblelog"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const echoProgram = "../../../../actors/workload/wasm/link/testdata/echo.wasm"

// TestLostContentFailsWorkUntilItIsSentAgain harms each kind of content in turn. It uses new workers each time, because
// a worker keeps what it has downloaded.
func TestLostContentFailsWorkUntilItIsSentAgain(t *testing.T) {
	t.Parallel()
	p := site.QuickPolicy()
	p.RingerPerMillion = 0
	s := site.Open(t, p)
	input, title := bytes.Repeat([]byte("a"), 100_000), bytes.Repeat([]byte("A long title. "), 100_000)
	want, output := slices.Concat(title[:4096], bytes.ToUpper(input)), filepath.Join(t.TempDir(), "output")
	timeout := "--timeout=" + site.Timeout(time.Minute).String()
	run := []string{
		"run", echoProgram, timeout, "--input", s.WriteFile("input", input), "--data", "title=" + s.WriteFile("title", title),
		"--data", "padding=" + s.WriteFile("padding", input), // It is linked in, which makes the module a file in the store.
	}
	var completed struct{ ID string }
	runAgain := func(flags ...string) {
		s.MustRun(slices.Concat(run, flags, []string{"--output", output, "--json"})...).JSON(t, &completed)
		if got, err := os.ReadFile(output); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the output has %d bytes, want %d: %v", len(got), len(want), err)
		}
	}
	path := func(sum []byte) string { return filepath.Join(storage.BlobDir(s.Dir), blobs.Key([32]byte(sum))) }
	spoil := func(sum []byte) { s.Must(os.Truncate(path(sum), 70_000)) }
	var spec *eventv1.JobSpec
	var workers []*site.Worker
	for i, harm := range []func(){
		func() { spoil(spec.Input.Sha256) },
		func() { spoil(spec.Module) },
		func() { s.Must(os.Remove(path(spec.Shared[0].Sha256))) },
	} {
		for _, w := range workers {
			w.Kill()
		}
		s.Poll("no worker is connected", func() bool { return s.Metrics(s.Addr)["shardy_sessions"] == 0 })
		id := strings.TrimSpace(s.MustRun(append(run, "--no-reuse", "--detach")...).Out)
		s.Poll("the job is listed", func() bool {
			list, err := s.Jobs.ListJobs(t.Context(), &operatorv1.ListJobsRequest{Pipeline: id})
			if err != nil || len(list.Jobs) == 0 {
				return false
			}
			res, err := s.Jobs.GetJob(t.Context(), &operatorv1.GetJobRequest{Id: list.Jobs[0].Id})
			spec = res.GetJob().GetSpec()
			return err == nil
		})
		harm()
		workers = nil
		for _, name := range []string{"a", "b"} {
			workers = append(workers, s.StartWorker(fmt.Sprint(name, i), s.Addr, "--cache-dir", "none"))
		}
		s.AwaitListed("is damaged or missing in the blob store", "pipeline", "failures", id)
		runAgain("--no-reuse")
	}

	sum := events.NewBlob(want).Sum()
	spoil(sum[:])
	download := []string{"pipeline", "output", completed.ID}
	if r := s.Shardy(download...); r.Code == 0 || !strings.Contains(r.ErrOut, fmt.Sprintf("%x is damaged", sum)) {
		t.Errorf("the download of a damaged output exits with %d:\n%s", r.Code, r.ErrOut)
	}
	runAgain()
	s.MustRun(download...)
	s.Stop()
	s.CheckLog()
	checkNoWorkerFailed(s)

	harmed := [][]byte{spec.Input.Sha256, spec.Module, spec.Shared[0].Sha256, sum[:]}
	for _, sum := range harmed {
		spoil(sum)
	}
	r := s.Shardy("audit", "replay", "--data-dir", s.Dir)
	for _, sum := range harmed {
		if r.Code != 1 || !strings.Contains(r.Out, fmt.Sprintf("%x does not match", sum)) {
			t.Errorf("the audit exits with %d, and must list %x:\n%s%s", r.Code, sum, r.Out, r.ErrOut)
		}
	}
}

// checkNoWorkerFailed reads the log of a stopped site, and checks that no lost attempt was a worker's failure.
func checkNoWorkerFailed(s *site.Site) {
	s.Helper()
	log, err := pebblelog.Open(storage.LogDir(s.Dir), pebblelog.Options{})
	s.Must(err)
	defer log.Close()
	for r, err := range log.ReadAll(s.Context(), 0, events.Filter{Types: []string{"AssignmentStripped"}}) {
		s.Must(err)
		fact, err := events.Decode(r)
		s.Must(err)
		if fact.(*eventv1.AssignmentStripped).Reason == eventv1.StripReason_STRIP_REASON_WORKER_FAILED {
			s.Errorf("%s blames its worker: %v", r.Stream, fact)
		}
	}
}
