package single

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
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
