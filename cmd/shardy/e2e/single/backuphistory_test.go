package single

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

// TestBackupHasTheDroppedHistory drops a job, and then finds it in the backup and restores without it.
func TestBackupHasTheDroppedHistory(t *testing.T) {
	s := site.Open(t, site.QuickPolicy())
	own, late := filepath.Join(t.TempDir(), "own"), filepath.Join(t.TempDir(), "late")
	s.StartWorkers(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := []*site.Task{{Low: 5_000_000, High: 5_001_000}}
	s.Submit(primes, "dropped", tasks, nil)
	s.AwaitVerified(tasks)
	job := tasks[0].ID
	early := s.WriteFile("early.checkpoint", []byte(s.AwaitPage("/checkpoint", "shardy/")))
	s.MustRun("job", "delete", job, "--reason", "test", "--yes")
	s.Stop()
	s.Flags = append(s.Flags, "--keep-history", "1s", "--backup-to", own, "--backup-every", "1s")
	s.Start()
	s.Poll("the job is dropped", func() bool { return s.Shardy("audit", "explain", job).Code != 0 })
	var first struct{ Events, Dropped, Missing int }
	s.RunJSON(0, "backup", late).JSON(t, &first)
	if first.Dropped == 0 || first.Missing > 0 {
		t.Errorf("the backup to a new destination is %+v, want dropped events and no missing content", first)
	}
	s.Poll("the orchestrator's own backup has the drop", func() bool {
		var list struct{ Backups []struct{ Events int } }
		s.RunJSON(0, "backup", "list", own).JSON(t, &list)
		return list.Backups[len(list.Backups)-1].Events >= first.Events
	})
	s.Stop()

	s.MustRun("audit", "explain", job, "--backup", own)
	bundle := filepath.Join(t.TempDir(), "bundle")
	s.MustRun("audit", "bundle", job, "--backup", own, "--no-content", "--output", bundle)
	s.MustRun("audit", "check", bundle)
	if out := s.MustRun("audit", "prove", "--backup", own, "--stream", "job-"+job, "--revision", "0").Out; !strings.Contains(out, "tlog-proof") {
		t.Errorf("the proof is %q", out)
	}
	wantDropped := func(flag, from string) {
		if r := s.Shardy("audit", "explain", job, flag, from); r.Code == 0 || !strings.Contains(r.ErrOut, "may have been dropped") {
			t.Errorf("with %s %s, the explanation is %+v", flag, from, r)
		}
	}
	wantDropped("--backup", late)
	for _, from := range []string{own, late} {
		s.MustRun("audit", "replay", "--backup", from)
		s.MustRun("audit", "verify", "--backup", from, "--checkpoint", early)
		dir := filepath.Join(t.TempDir(), "restored")
		s.MustRun("restore", from, "--data-dir", dir)
		s.MustRun("audit", "replay", "--data-dir", dir)
		s.MustRun("audit", "verify", "--data-dir", dir, "--checkpoint", early)
		wantDropped("--data-dir", dir)
	}

	s.Must(os.Rename(s.Dir, filepath.Join(t.TempDir(), "old")))
	s.MustRun("restore", own, "--data-dir", s.Dir)
	s.Start()
	s.AwaitPage("/checkpoint", "/restore-")
	primes = s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk()) // The deletion has erased it.
	more := []*site.Task{{Low: 6_000_000, High: 6_001_000}}
	s.Submit(primes, "after", more, nil)
	s.AwaitVerified(more)
}
