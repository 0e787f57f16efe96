package single

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/site"
)

func TestDeletionLeavesNoBytes(t *testing.T) {
	t.Parallel()
	p := site.QuickPolicy()
	p.RingerPerMillion = 1_000_000
	s := site.Open(t, p)
	s.StartWorkers(3)
	rng := site.Rand(t)
	run := s.NewMarkedRun(rng)
	s.RunMarked(run)

	others, primes := site.SmallTasks(rng, 50), s.AdmitModule("primes", (&site.Task{High: 1000}).Chunk())
	sent := s.StartSubmitting(primes, others, 10, 90*time.Second)
	s.DeleteMarked(run, s.Dir)
	s.Must(<-sent)
	s.AwaitVerified(others)

	page := func(res *http.Response, err error) string {
		s.Must(err)
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		s.Must(err)
		return string(text)
	}
	for _, path := range []string{"/pipelines/" + run.ID, "/pipelines/" + run.ID + "/output"} {
		if text := page(http.Get(s.URL() + path)); !strings.Contains(text, "The content was deleted at") {
			t.Errorf("%s does not mention the deletion:\n%s", path, text)
		}
	}

	s.RunMarked(run) // The module is admitted again, and no verdict is reused.
	if text := page(http.PostForm(s.URL()+"/deletions/pipeline", url.Values{"pipeline": {run.ID}, "reason": {"from a form"}})); !strings.Contains(text, "from a form") {
		t.Errorf("the list lacks the deletion:\n%s", text)
	}
	s.MustRun("pipeline", "delete", run.ID, "--yes") // This waits for the same deletion.

	s.RunMarked(run)
	if r := s.MustRun("tenant", "delete", "default", "--dry-run"); !strings.Contains(r.Out, "1 pipeline, 53 jobs") {
		t.Errorf("the dry run prints:\n%s", r.Out)
	}
	s.MustRun("tenant", "set", "default", "--yes", "--retention", "1s", "--reason", "a test")
	s.Poll("retention has deleted the pipeline", func() bool { return s.Shardy("pipeline", "output", run.ID).Code == 4 })
	s.AwaitListed("retention", "deletion", "list")
	tasks := site.SmallTasks(rng, 1) // The audit needs some content that stays.
	s.MustRun("tenant", "set", "default", "--yes", "--retention", "0", "--reason", "a test")
	s.MustRun("tenant", "delete", "default", "--yes")
	s.Submit(s.AdmitModule("primes", tasks[0].Chunk()), "last", tasks, nil)
	s.AwaitVerified(tasks)
	s.Stop()
	if _, files := s.FindMarkers(run, s.Dir); len(files) > 0 {
		t.Errorf("markers remain in %v", files)
	}
	s.CheckLog()
	s.CheckAuditCountsDeleted("--data-dir", s.Dir)
	s.MustRun("audit", "verify", "--data-dir", s.Dir)
	var compared struct{ Jobs, Unreadable int }
	if s.RunJSON(0, "audit", "what-if", "--data-dir", s.Dir, "--policy", s.LogDir+"/policy.json").JSON(t, &compared); compared.Jobs == 0 || compared.Unreadable > 0 {
		t.Errorf("what-if: %+v, want jobs of which none is unreadable", compared)
	}
	s.MustRun("log", "sweep", "--data-dir", s.Dir, "--dry-run")
}
