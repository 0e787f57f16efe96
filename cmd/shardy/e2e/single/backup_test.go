package single

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

// TestBackupUnderLoadAndRestore makes backups while jobs and a pipeline run, loses the machine, and
// finishes the work after a restore.
func TestBackupUnderLoadAndRestore(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	to, passphrase := filepath.Join(t.TempDir(), "backups"), s.WriteFile("passphrase", []byte("open sesame\n"))
	workers := s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	deleted := []*site.Task{{Low: 5_000_000, High: 5_001_000}}
	s.Submit(primes, "deleted", deleted, nil)
	s.AwaitVerified(deleted)
	early := s.WriteFile("early.checkpoint", []byte(s.AwaitPage("/checkpoint", "shardy/")))

	tasks, program := site.SmallTasks(site.Rand(t), 100), examples.NewCNN(true)
	pipeline := s.SubmitProgram(program)
	sent := s.StartSubmitting(primes, tasks[:80], 10, 90*time.Second)
	for loaded := true; loaded; loaded = len(sent) == 0 {
		s.MustRun("backup", to)
	}
	s.Must(<-sent)
	s.MustRun("job", "delete", deleted[0].ID, "--reason", "test", "--yes")
	for _, w := range workers {
		w.Kill()
	}
	s.Submit(primes, "open", tasks[80:], nil)
	var last struct{ Events, Removed, Missing int }
	if s.RunJSON(0, "backup", to, "--passphrase-file", passphrase).JSON(t, &last); last.Removed == 0 || last.Missing > 0 {
		t.Errorf("the last backup is %+v, want removed content and none missing", last)
	}
	s.AwaitPage("/metrics", "shardy_backup_last_success_timestamp_seconds 1.")
	s.AwaitPage("/metrics", "shardy_backup_unfinished_runs 0")
	s.Stop() // It signs the record of the backup, which the backup lacks.
	old := filepath.Join(t.TempDir(), "old")
	s.Must(os.Rename(s.Dir, old))

	s.MustRun("backup", "verify", to)
	s.RunJSON(4, "restore", to, "--data-dir", s.Dir)
	s.RunJSON(4, "restore", to, "--data-dir", old, "--passphrase-file", passphrase)
	s.MustRun("restore", to, "--data-dir", s.Dir, "--passphrase-file", passphrase, "--checkpoint", old, "--reason", "the disk has failed")
	s.MustRun("audit", "verify", "--data-dir", s.Dir)
	s.Flags = append(s.Flags, "--backup-to", to, "--backup-every", "0", "--backup-passphrase-file", passphrase)
	s.Start()
	s.StartWorkers(2)
	s.AwaitVerified(tasks)
	s.AwaitPipeline(pipeline)
	if examples.Digest(s.Assemble(program, s.PipelineOutput(pipeline))) != s.Reference(program, true) {
		t.Error("the pipeline's output is wrong")
	}
	s.AwaitPage("/metrics", "shardy_backup_unfinished_runs 1") // A backup has its own start, but not its end.
	s.AwaitPage("/checkpoint", "/restore-")
	if out := s.MustRun("status").Out; !strings.Contains(out, "lost event") || strings.Contains(out, "not signing") {
		t.Errorf("status does not show the restore, or a problem:\n%s", out)
	}
	s.AwaitPage("/backups", "the disk has failed")
	res, err := http.Post(s.URL()+"/backups/now", "application/x-www-form-urlencoded", nil)
	s.Must(err)
	s.Must(res.Body.Close())
	s.Poll("the orchestrator has made a backup", func() bool {
		var list struct{ Backups []struct{ Events int } }
		s.RunJSON(0, "backup", "list", to).JSON(t, &list)
		return list.Backups[len(list.Backups)-1].Events > last.Events
	})
	s.Stop()

	s.CheckOutputs(s.ReadHistory(), tasks)
	s.CheckLog()
	s.MustRun("audit", "verify", "--data-dir", s.Dir, "--checkpoint", early)
	r := s.Shardy("audit", "verify", "--data-dir", s.Dir, "--checkpoint", filepath.Join(old, "deployment-checkpoint"))
	if r.Code != 1 || !strings.Contains(r.Out, "which were lost in the restore at") || strings.Contains(r.Out, "DOES NOT MATCH") {
		t.Errorf("audit verify with a lost checkpoint: exit %d\n%s", r.Code, r.Out)
	}
	s.Must(os.RemoveAll(filepath.Join(s.Dir, "tree")))
	s.RunJSON(3, "audit", "verify", "--data-dir", s.Dir) // The restore's checkpoint no longer covers the log.
}

// TestRestoredSoleValidatorDoesNotStartItsChainAgain checks that a restore leads neither to other blocks for
// the same heights nor to second payments.
func TestRestoredSoleValidatorDoesNotStartItsChainAgain(t *testing.T) {
	soaktest.SkipShort(t)
	genesis, to := filepath.Join(t.TempDir(), "genesis"), filepath.Join(t.TempDir(), "backups")
	s := site.New(t, site.QuickPolicy(), "--mesh", "--mesh-genesis", genesis, "--mesh-listen", "/ip4/127.0.0.1/tcp/0")
	s.MustRun("genesis", "key", "--data-dir", s.Dir)
	s.MustRun("genesis", "create", "--chain", "lab", "--validator", s.Dir+"@anna", "--endow", s.Dir+"=100000,20000", "-o", genesis)
	transfer := func(flags ...string) site.Result {
		return s.Shardy(append([]string{"ledger", "transfer", strings.Repeat("ab", 32), "1", "--key", s.Dir}, flags...)...)
	}
	s.Start()
	worker := s.StartWorkers(2)[0]
	tasks := site.SmallTasks(site.Rand(t), 2)
	primes := s.AdmitModule("primes", tasks[0].Chunk())
	earned := func(jobs int) string {
		s.Poll("the jobs are settled", func() bool {
			var status struct{ Settlement struct{ Paid int } }
			s.RunJSON(0, "ledger", "status").JSON(t, &status)
			return status.Settlement.Paid == jobs
		})
		out := s.MustRun("worker", "balance", "--key-file", filepath.Join(s.LogDir, worker.Name+".key")).Out
		return regexp.MustCompile(`earned:.*`).FindString(out)
	}
	// The jobs are paid one by one now, and together after the restore. The ledger would ignore an identical transaction.
	s.Submit(primes, "first", tasks[:1], nil)
	earned(1)
	s.Submit(primes, "second", tasks[1:], nil)
	before := earned(2)
	s.MustRun("backup", to)
	s.MustRun("backup", "verify", to)
	s.Stop()
	s.Must(os.RemoveAll(s.Dir))
	s.MustRun("restore", to, "--data-dir", s.Dir)

	s.Start()
	s.Poll("the orchestrator says why it does not vote", func() bool {
		return strings.Contains(strings.Join(s.Group.LastLines("orchestrator", 100), "\n"), "add --mesh-fresh-log")
	})
	if r := transfer("--timeout", "2s"); r.Code == 0 {
		t.Errorf("a block was made: %+v", r)
	}
	s.Stop()

	s.Flags = append(s.Flags, "--mesh-fresh-log")
	s.Start()
	if r := transfer(); r.Code != 0 {
		t.Errorf("with the backup's blocks, the validator makes no block: %+v", r)
	}
	if after := earned(2); after != before || strings.Contains(before, " 0 (") || before == "" {
		t.Errorf("a worker had %q, and has %q after the restored log was settled", before, after)
	}
}

// TestShortenedRestoreDoesNotSignAHeightTwice restores a sole validator from a backup that has lost blocks. Despite
// --mesh-fresh-log, the key must sign no others in their place, but it must be able to continue on a new chain.
func TestShortenedRestoreDoesNotSignAHeightTwice(t *testing.T) {
	soaktest.SkipShort(t)
	for _, kind := range []string{"blocks", "genesis"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			genesis, to := filepath.Join(t.TempDir(), "genesis"), filepath.Join(t.TempDir(), "backups")
			s := newLedgerSite(t, genesis)
			s.MustRun("genesis", "create", "--chain", "lab", "--validator", s.Dir, "--endow", s.Dir+"=100000,20000", "-o", genesis)
			s.Start()
			var last struct {
				Height int `json:"chain_height"`
			}
			for range 2 {
				s.transfer()
				s.RunJSON(0, "backup", to).JSON(t, &last)
			}
			s.Stop()
			files, err := filepath.Glob(filepath.Join(to, "chain", "*", "*."+kind))
			s.Must(err)
			s.Must(os.Remove(files[len(files)-1]))
			s.Must(os.RemoveAll(s.Dir))
			s.MustRun("restore", to, "--data-dir", s.Dir)

			s.Flags = append(s.Flags, "--mesh-fresh-log")
			s.Start()
			s.Poll("the validator refuses to vote", func() bool {
				c := s.status().Consensus
				if c.Role == "validator" {
					t.Fatalf("the key votes on a chain that lacks some of the backup's %d blocks", last.Height)
				}
				return strings.Contains(c.NotVoting, fmt.Sprintf("up to block %d,", last.Height))
			})
			s.Stop()

			s.Must(os.Remove(genesis))
			s.MustRun("genesis", "continue", "--data-dir", s.Dir, "--chain", "lab-2", "--validator", s.Dir, "-o", genesis)
			s.Start()
			s.transfer()
		})
	}
}

// TestBackupsContinueWithADamagedChainAfterLeavingTheLedger checks the exit codes and warnings for damage that
// nothing can repair.
func TestBackupsContinueWithADamagedChainAfterLeavingTheLedger(t *testing.T) {
	soaktest.SkipShort(t)
	genesis, to := filepath.Join(t.TempDir(), "genesis"), filepath.Join(t.TempDir(), "backups")
	s := newLedgerSite(t, genesis)
	s.MustRun("genesis", "create", "--chain", "lab", "--validator", s.Dir, "--endow", s.Dir+"=100000,20000", "-o", genesis)
	s.Start()
	s.transfer()
	s.MustRun("backup", to)
	s.Stop()
	blocks, err := filepath.Glob(filepath.Join(to, "chain", "*", "*.blocks"))
	s.Must(err)
	s.Must(os.Remove(blocks[0]))
	wantReport := func(code int, args ...string) {
		t.Helper()
		r := s.Shardy(args...)
		if r.Code != code || !strings.Contains(r.Out+r.ErrOut, filepath.Base(blocks[0])) {
			t.Errorf("%q returns %+v, want code %d and the name of the missing file", args, r, code)
		}
	}
	wantReport(1, "backup", "verify", to)

	s.Flags = nil
	s.Start()
	wantReport(1, "backup", to)
	wantReport(0, "backup", to)
	wantReport(0, "backup", "verify", to)
	s.Stop()
	s.Must(os.RemoveAll(s.Dir))
	wantReport(0, "restore", to, "--data-dir", s.Dir)
	s.Start()
	s.MustRun("backup", "list")
}
