package single

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/e2e/site"
	"github.com/shardy-network/orchestrator/projections/audit"
)

// TestALiarIsProvenOffline catches a liar and takes the proof away: a file that needs neither the orchestrator nor its
// folder, and whose module runs again to the decided result.
func TestDishonestResultIsProvenOffline(t *testing.T) {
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
		t.Errorf("explain: %s", explanation)
	}
	file := filepath.Join(s.LogDir, "verdict.bundle")
	var written struct {
		Anchored bool
		Key      string
		Contents int
	}
	s.MustRun("audit", "bundle", id, "-o", file, "--json").JSON(t, &written)
	if !written.Anchored || written.Key != status.Key || written.Contents != 4 { // module, input, truth, lie
		t.Errorf("the bundle: %+v", written)
	}
	s.Stop()
	s.CheckLog()

	// From the folder alone: the same words, and a file that proves the same.
	if again := s.MustRun("audit", "explain", id, "--data-dir", s.Dir).Out; again != explanation {
		t.Errorf("the folder tells another story:\n%s\nthe orchestrator told:\n%s", again, explanation)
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
			t.Errorf("the evidence: %+v", x)
		}
	}
}
