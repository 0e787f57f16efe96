package faults

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var historyKills = flag.Int("history-kills", 0, "kill the orchestrator this many times while it drops history")

// TestHistoryIsDroppedThroughKills lets the jobs of one tenant expire and be dropped, while those of another are retained.
func TestHistoryIsDroppedThroughKills(t *testing.T) {
	t.Parallel()
	backups := filepath.Join(t.TempDir(), "backups")
	s := site.Open(t, site.QuickPolicy(), "--keep-history", "1s", "--backup-to", backups, "--backup-every", "1s")
	rng := site.Rand(t)
	s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())

	first := site.SmallTasks(rng, 1)
	s.Must(submitExpiring(t.Context(), s, primes, "first", first))
	s.AwaitVerified(first)
	var proof string
	s.Poll("the first job has a proof", func() bool {
		proof = fetch(s, "/proof/inclusion?revision=0&stream=job-"+first[0].ID)
		return proof != ""
	})
	proofFile, checkpointFile := s.WriteFile("proof", []byte(proof)), s.WriteFile("checkpoint", []byte(fetch(s, "/checkpoint")))
	var status struct {
		Key string `json:"server_key"`
	}
	s.MustRun("status", "--json").JSON(t, &status)
	s.MustRun("tenant", "set", "expiring", "--retention", "1s", "--reason", "test", "--yes")

	loading, stopLoad := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stopLoad()
	load.Go(func() {
		for i := uint64(0); ctxtime.Sleep(loading, 100*time.Millisecond) == nil; i++ {
			// Errors are expected, because the orchestrator is often down.
			_ = submitExpiring(loading, s, primes, fmt.Sprint("load-", i), []*site.Task{{Low: i, High: i + 10}, {Low: i, High: i + 11}})
		}
	})
	var retained []*site.Task
	for i := range max(*historyKills, soaktest.Size(2, 2, 8)) {
		tasks := site.SmallTasks(rng, 3)
		s.Submit(primes, fmt.Sprint("retained-", i), tasks, nil)
		retained = append(retained, tasks...)
		// The first round of drops begins three seconds after the start.
		select {
		case <-time.After(time.Duration(2800+rng.IntN(600)+3000*rng.IntN(2)) * time.Millisecond):
		case <-s.Server.Done():
			t.Fatal("the orchestrator exited unexpectedly")
		}
		s.Server.Kill()
		s.Start()
	}
	stopLoad()
	s.AwaitVerified(retained)
	s.Poll("the first job is dropped", func() bool { return s.Shardy("job", "describe", first[0].ID).Code != 0 })
	for _, task := range retained {
		if got := s.MustRun("job", "output", task.ID).Out; got != string(task.Answer()) {
			t.Errorf("the retained job %s has the output %q", task.ID, got)
		}
	}
	s.Stop()

	s.CheckLog()
	s.MustRun("audit", "verify-proof", proofFile, "--key", status.Key)
	s.MustRun("audit", "verify", "--data-dir", s.Dir, "--checkpoint", checkpointFile)
	s.MustRun("audit", "replay", "--backup", backups)
	restored := filepath.Join(t.TempDir(), "restored")
	s.MustRun("restore", backups, "--data-dir", restored, "--reason", "test")
	s.MustRun("audit", "replay", "--data-dir", restored)
	s.MustRun("audit", "verify", "--data-dir", restored, "--checkpoint", checkpointFile)
}

func submitExpiring(ctx context.Context, s *site.Site, module []byte, key string, tasks []*site.Task) error {
	req := site.NewSubmitRequest(module, key, tasks, nil)
	for _, job := range req.Jobs {
		job.Spec.Tenant = "expiring"
	}
	res, err := s.Jobs.SubmitJobs(ctx, req)
	if err != nil {
		return err
	}
	return site.RecordIDs(tasks, res)
}

// fetch returns the content of one of the orchestrator's pages, or "" if it does not serve that page yet.
func fetch(s *site.Site, path string) string {
	req, err := http.NewRequestWithContext(s.Context(), http.MethodGet, s.URL()+path, nil)
	s.Must(err)
	res, err := http.DefaultClient.Do(req)
	s.Must(err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	s.Must(err)
	if res.StatusCode != http.StatusOK {
		return ""
	}
	return string(body)
}
