package faults

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var historyKills = flag.Int("history-kills", 0, "kill the orchestrator this many times while it drops history")

// TestHistoryIsDroppedThroughKills deletes and drops the jobs of one tenant, while those of another are retained.
func TestHistoryIsDroppedThroughKills(t *testing.T) {
	t.Parallel()
	backups := filepath.Join(t.TempDir(), "backups")
	s := site.Open(t, site.QuickPolicy(), "--keep-history", "1s", "--backup-to", backups, "--backup-every", "1s")
	rng := site.Rand(t)
	s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())

	first := site.SmallTasks(rng, 1)
	s.Must(submitBrief(t.Context(), s, primes, "first", first))
	s.AwaitVerified(first)
	var status struct {
		Key string `json:"server_key"`
	}
	s.MustRun("status", "--json").JSON(t, &status)
	s.Stop()
	proof := s.MustRun("audit", "prove", "--data-dir", s.Dir, "--stream", "job-"+first[0].ID, "--revision", "0", "--key", status.Key).Out
	s.Start()
	proofFile, checkpointFile := s.WriteFile("proof", []byte(proof)), s.WriteFile("checkpoint", []byte(s.AwaitPage("/checkpoint", "shardy/")))

	loading, stopLoad := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stopLoad()
	load.Go(func() {
		for i := uint64(0); ctxtime.Sleep(loading, 100*time.Millisecond) == nil; i++ {
			// Errors are expected, because the orchestrator is often down.
			_ = submitBrief(loading, s, primes, fmt.Sprint("load-", i), []*site.Task{{Low: i, High: i + 10}, {Low: i, High: i + 11}})
		}
	})
	var retained []*site.Task
	for i := range max(*historyKills, soaktest.Size(2, 2, 10)) {
		tasks := site.SmallTasks(rng, 3)
		s.Submit(primes, fmt.Sprint("retained-", i), tasks, nil)
		retained = append(retained, tasks...)
		head := s.Head()
		s.MustRun("tenant", "delete", "brief", "--cancel", "--reason", "test", "--yes")
		// The announcement is in the middle of a drop. The log's index, its files, the tree and the read model follow
		// within milliseconds. Every fourth kill aims at the first half of the next round instead.
		s.AwaitEvent("a drop is announced", head, []string{"HorizonMoved"}, func(*site.Event) bool { return true })
		delay := time.Duration(rng.Int64N(1<<rng.IntN(16))) * time.Microsecond
		if i%4 == 3 {
			delay += 3 * time.Second
		}
		select {
		case <-time.After(delay):
		case <-s.Server.Done():
			t.Fatal("the orchestrator exited unexpectedly")
		}
		s.Server.Kill()
		s.Start()
	}
	stopLoad()
	load.Wait()
	s.AwaitVerified(retained)
	s.Poll("the first job is dropped", func() bool { return s.Shardy("job", "describe", first[0].ID).Code != 0 })
	for _, task := range retained {
		if got := s.MustRun("job", "result", task.ID).Out; got != string(task.Answer()) {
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

func submitBrief(ctx context.Context, s *site.Site, module []byte, key string, tasks []*site.Task) error {
	req := site.NewSubmitRequest(module, key, tasks, nil)
	for _, job := range req.Jobs {
		job.Spec.Tenant = "brief"
	}
	res, err := s.Jobs.SubmitJobs(ctx, req)
	if err != nil {
		return err
	}
	return site.RecordIDs(tasks, res)
}
