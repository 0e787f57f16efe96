package single

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/projections/audit"
)

// All workers collude, so the referee corrects every chunk. The audit still verifies the statement
// after the content, which includes the referee's outputs, was erased.
func TestAuditVerifiesStatementOfCorrectedRun(t *testing.T) {
	s := site.Open(t, withoutQuarantine())
	s.StartWorkers(2, "--dishonest", "collude")
	run := s.NewLongMarkedRun(site.Rand(t), 9)
	var done struct{ ID string }
	s.MustRun(append(run.Args(), "--max-wrong-per-million", "1")...).JSON(t, &done)
	const want = "checked 12 of 12 chunks"
	s.AwaitListed(want, "pipeline", "list", "--json")
	s.AwaitListed(`"requested_max_wrong_per_million":1`, "pipeline", "list", "--json")
	var served, audited audit.PipelineStory
	s.MustRun("audit", "explain", done.ID, "--json").JSON(t, &served)
	s.MustRun("pipeline", "delete", done.ID, "--yes")
	s.Stop()
	if _, files := s.FindMarkers(run, s.Dir); len(files) > 0 {
		t.Errorf("content remains in %v", files)
	}
	s.MustRun("audit", "explain", done.ID, "--data-dir", s.Dir, "--json").JSON(t, &audited)
	if served.Verified || !audited.Verified || served.PipelineStatement != audited.PipelineStatement || audited.CaughtWorkers != 2 {
		t.Errorf("the orchestrator states %+v, and the audit %+v", served, audited)
	}
	if out := s.MustRun("audit", "replay", "--data-dir", s.Dir).Out; !strings.Contains(out, done.ID+" states: "+want) {
		t.Errorf("the replay lacks the statement:\n%s", out)
	}
}

func TestRecheckRepairsTheRunOfBannedWorkers(t *testing.T) {
	p := withoutQuarantine()
	p.RefereeCpuMsPerMinute = 0 // The sample would correct the verdicts.
	u := newSweepUser(t, site.Open(t, p))
	colluders := u.StartWorkers(2, "--dishonest", "collude")
	u.shell(0, "seq 3 >in; "+solve+"--input in --split lines=1 -o out -- cat /dev/stdin; ! cmp -s in out", "", "no time for enough checks")
	u.MustRun("worker", "ban", colluders[0].Key, "--reason", "wrong results", "--yes")
	u.MustRun("worker", "ban", colluders[1].Key, "--reason", "wrong results", "--yes")
	u.AwaitListed("3 unchecked results of 2 workers", "pipeline", "recheck", "--dry-run", "--json")
	u.AwaitAdmitted(u.StartWorker("honest-1", u.Addr), u.StartWorker("honest-2", u.Addr))
	_, download, _ := strings.Cut(u.shell(0, "shardy pipeline recheck >list", "", "had 3 wrong results"), "or run ")
	u.shell(0, download+"cat FILE; shardy pipeline recheck --json | grep -c suspect_chunks || true", "1\n2\n3\n0\n")
	u.Stop()
	u.CheckLog()
}
