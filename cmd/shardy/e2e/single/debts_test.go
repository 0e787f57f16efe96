package single

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TestUnpaidJobOutlastsTheHorizon loses the settlement's state after each drop. The operator has no funds at first.
func TestUnpaidJobOutlastsTheHorizon(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	genesis := filepath.Join(t.TempDir(), "genesis")
	s, rich := newLedgerSite(t, genesis), newLedgerSite(t, genesis)
	s.MustRun("genesis", "create", "--chain", "lab", "--validator", s.Dir, "-o", genesis,
		"--endow", s.Dir+"=0,20000", "--endow", rich.Dir+"=100000")
	s.Flags = append(s.Flags, "--keep-history", "1s", "--discard-history")
	s.Start()
	workers := s.StartWorkers(2, "--volunteer")
	tasks := site.SmallTasks(site.Rand(t), 4)
	primes := s.AdmitModule("primes", tasks[0].Chunk())
	pooled, owed, kept, later := tasks[0], tasks[1], tasks[2], tasks[3]
	run := func(key string, task *site.Task) {
		s.Submit(primes, key, []*site.Task{task}, nil)
		s.AwaitVerified([]*site.Task{task})
	}
	awaitDrop := func(after uint64, task *site.Task, stays ...string) {
		s.AwaitEvent("the job is dropped", after, []string{"HorizonMoved"}, func(e *site.Event) bool {
			jobs := e.Fact.(*eventv1.HorizonMoved).Jobs
			if slices.ContainsFunc(stays, func(job string) bool { return slices.Contains(jobs, job) }) {
				t.Fatal("an unpaid job was dropped")
			}
			return slices.Contains(jobs, task.ID)
		})
	}
	loseState := func() {
		s.Stop()
		s.Must(os.Remove(filepath.Join(s.Dir, "mesh", "settlement")))
		s.Start()
	}
	settled := func() string {
		key := filepath.Join(s.LogDir, workers[0].Name+".key")
		return regexp.MustCompile(`\d+ settled`).FindString(s.Shardy("worker", "balance", "--key-file", key, "--genesis", genesis).Out)
	}

	s.MustRun("pool", "create", "own")
	s.SubmitToPool("own", primes, "pooled", []*site.Task{pooled}) // Nothing is owed for it.
	run("owed", owed)
	run("kept", kept)
	head := s.Head()
	s.MustRun("job", "delete", owed.ID, "--yes")
	s.MustRun("job", "delete", pooled.ID, "--cancel", "--yes")
	awaitDrop(head, pooled, owed.ID)

	loseState()
	head = s.Head()
	s.MustRun("ledger", "transfer", s.Dir, "1000", "--key", rich.Dir)
	awaitDrop(head, owed)
	if got := settled(); got != "2 settled" {
		t.Fatalf("after the drop, the worker has %s, want 2", got)
	}

	loseState()
	run("later", later)
	head = s.Head()
	s.MustRun("job", "delete", later.ID, "--yes")
	awaitDrop(head, later)
	if got := settled(); got != "3 settled" {
		t.Fatalf("in the end, the worker has %s, want 3", got)
	}
}
