package single

import (
	"path/filepath"
	"testing"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// openSavedRun returns a site on which two workers have saved the only task of a run.
func openSavedRun(t *testing.T) (s *site.Site, pipeline string, anna, bert *site.Worker) {
	soaktest.SkipRace(t)
	t.Parallel()
	s = site.Open(t, site.SmallStatesPolicy())
	anna = s.StartSavingWorker("anna", s.Addr)
	bert = s.StartSavingWorker("bert", s.Addr)
	return s, s.StartSavedRun(), anna, bert
}

// One worker loses power, the other is paused and stopped, and the orchestrator restarts while both are absent.
func TestWorkersContinueTheirSavedTasks(t *testing.T) {
	s, pipeline, anna, bert := openSavedRun(t)
	anna.Kill()
	bertsKey := filepath.Join(s.LogDir, "bert.key")
	s.MustRun("worker", "pause", "--key-file", bertsKey)
	at := s.AwaitFact(0, "AttemptSuspended")
	s.Must(bert.Stop(t.Context()))
	s.AwaitFact(at, "AttemptSuspended")
	s.Stop()
	s.Start()
	anna = s.StartSavingWorker("anna", s.Addr)
	bert = s.StartSavingWorker("bert", s.Addr)
	at = s.AwaitFact(at, "AttemptResumed")
	s.Poll("bert resumes", func() bool { return s.Shardy("worker", "resume", "--key-file", bertsKey).Code == 0 })
	s.AwaitFact(at, "AttemptResumed")
	s.CheckSavedRun(pipeline, anna, bert)
	s.Stop()
	if h := s.ReadHistory(); len(h.Stripped) > 0 || len(h.Contradicted()) > 0 {
		t.Errorf("revoked attempts: %v; contradicted results: %v", h.Stripped, h.Contradicted())
	}
	s.CheckLog()
}

func TestIdleWorkerComputesForAnAbsentOne(t *testing.T) {
	s, pipeline, anna, bert := openSavedRun(t)
	anna.Kill()
	carl := s.StartSavingWorker("carl", s.Addr)
	s.AwaitEvent("a spare is opened", 0, []string{"SpareOpened"}, func(e *site.Event) bool {
		return e.Fact.(*eventv1.SpareOpened).Lateness.Absent
	})
	s.CheckSavedRun(pipeline, bert, carl)
	s.CheckSavedRun(pipeline, s.StartSavingWorker("anna", s.Addr))
}

func TestDamagedSaveCostsOnlyItsProgress(t *testing.T) {
	s, pipeline, anna, bert := openSavedRun(t)
	anna.Kill()
	s.DamageFile(s.Saves(anna)[0])
	s.CheckSavedRun(pipeline, s.StartSavingWorker("anna", s.Addr), bert)
	s.Stop()
	h := s.ReadHistory()
	if len(h.Stripped) != 1 || h.Stripped[eventv1.StripReason_STRIP_REASON_DRAINED] != 1 || len(h.Contradicted()) > 0 {
		t.Errorf("revoked attempts: %v; contradicted results: %v", h.Stripped, h.Contradicted())
	}
}

func TestSavedTaskIsHandedBackWhenItNoLongerFits(t *testing.T) {
	soaktest.SkipRace(t)
	t.Parallel()
	p := site.SmallStatesPolicy()
	p.Admission.Tiers[1].Mflops = 260 // The first tier has only 64 MiB, and these workers claim little speed.
	s := site.Open(t, p)
	anna := s.StartSavingWorker("anna", s.Addr, "--memory", "256")
	bert := s.StartSavingWorker("bert", s.Addr, "--memory", "256")
	pipeline := s.StartSavedRun("--memory", "256")
	anna.Kill()
	anna = s.StartSavingWorker("anna", s.Addr)
	s.AwaitEvent("the task is handed back", 0, []string{"AssignmentStripped"}, func(e *site.Event) bool {
		return e.Fact.(*eventv1.AssignmentStripped).Reason == eventv1.StripReason_STRIP_REASON_DRAINED
	})
	s.CheckSavedRun(pipeline, anna, bert, s.StartSavingWorker("carl", s.Addr, "--memory", "256"))
}
