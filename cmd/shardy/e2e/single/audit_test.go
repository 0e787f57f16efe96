package single

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/projections/audit"
)

// TestDishonestResultIsProvenOffline catches a dishonest worker and exports the evidence as a
// bundle. The bundle must be checkable without the orchestrator or its data directory, and
// rerunning its module must give the verified result.
func TestDishonestResultIsProvenOffline(t *testing.T) {
	t.Parallel()
	p := site.QuickPolicy()
	p.NoWorkerPatienceMs = uint32(site.Scale(time.Second).Milliseconds())
	p.RingerPerMillion = 0
	s := site.Open(t, p)
	s.StartWorkers(1)
	dishonest := s.StartWorker("liar", s.Addr, "--dishonest", "lie")
	s.AwaitAdmitted(dishonest)
	s.AwaitIdle(2)
	primes := s.AdmitModule("primes", (&site.Task{Low: 0, High: 1000}).Chunk())
	tasks := site.SmallTasks(site.Rand(t), 1)
	s.Submit(primes, "disputed", tasks, nil)
	s.AwaitVerified(tasks)
	id := tasks[0].ID

	var status struct {
		Key string `json:"server_key"`
	}
	s.MustRun("status", "--json").JSON(t, &status)
	explanation := s.MustRun("audit", "explain", id).Out
	if !strings.Contains(explanation, "is CONTRADICTED: worker "+dishonest.Key[:16]) || !strings.Contains(explanation, "so the orchestrator's own run decides") {
		t.Errorf("unexpected output of audit explain: %s", explanation)
	}
	file := filepath.Join(s.LogDir, "verdict.bundle")
	var written struct {
		Anchored bool
		Key      string
		Contents int
	}
	s.MustRun("audit", "bundle", id, "-o", file, "--json").JSON(t, &written)
	// module, input, correct output, wrong output
	if !written.Anchored || written.Key != status.Key || written.Contents != 4 {
		t.Errorf("unexpected bundle summary: %+v", written)
	}
	s.Stop()
	s.CheckLog()

	// The data directory alone must yield the same explanation and an equivalent bundle.
	if again := s.MustRun("audit", "explain", id, "--data-dir", s.Dir).Out; again != explanation {
		t.Errorf("explanation from the data directory:\n%s\ndiffers from the orchestrator's:\n%s", again, explanation)
	}
	offline := filepath.Join(s.LogDir, "offline.bundle")
	s.MustRun("audit", "bundle", id, "--data-dir", s.Dir, "-o", offline)
	var c audit.Comparison
	s.MustRun("audit", "what-if", "--policy", s.WriteFile("same.json", []byte("{}")), "--data-dir", s.Dir, "--json").JSON(t, &c)
	if c.Truth.Referee != 1 || c.Recorded.Contradicted != 1 || c.Policies[0].Account != c.Recorded || c.Policies[0].Changed != 0 {
		t.Errorf("what-if: %+v", c)
	}

	s.Must(os.RemoveAll(s.Dir))
	for _, f := range []string{file, offline} {
		var r audit.Checked
		s.MustRun("audit", "check", f, "--key", status.Key, "--rerun", "--json").JSON(t, &r)
		if !r.Sound || r.Anchor == nil || !r.Anchor.Trusted || r.Rerun == nil || !r.Rerun.Agrees || len(r.Contradicted) != 1 {
			t.Fatalf("%s: %+v", f, r)
		}
		if x := r.Contradicted[0]; x.Worker != dishonest.Key || !x.Signed || !x.Refuted {
			t.Errorf("unexpected evidence: %+v", x)
		}
	}
}
