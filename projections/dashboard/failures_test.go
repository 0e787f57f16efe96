package dashboard

import (
	"encoding/hex"
	"net/http"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A dishonest worker is listed first, is marked by colour and text, and can be banned from the
// pages that show it.
func TestDishonestWorkerIsHighlighted(t *testing.T) {
	t.Parallel()
	did := &fakeActions{}
	s := newFixture(t, func(d *Deps) {
		d.Actions = did
		d.Access = tokens{"op": {Name: "op", Role: RoleOperator}, "eye": {Name: "eye", Role: RoleViewer}}
	})
	s.addWorkers()
	w := s.sim
	w.isDishonest = func(worker int, _ actors.Task) bool { return worker == 1 }
	id := w.submit(nil)
	w.runAllTasks()
	w.mustExecute(actors.WorkerAddress(w.key(1)), workerCmd(&eventv1.RecordWork{Delta: &eventv1.Tally{Agreed: 40, Contradicted: 21, RingersFailed: 2}}))
	s.waitForModel()
	s.login("op")
	dishonest := hex.EncodeToString(w.key(1))
	list := s.expectPage("/workers", "21 contradicted, 2 ringers failed", "Wrong results")
	if first := list[strings.Index(list, "<tr id="):]; !strings.HasPrefix(first, `<tr id="row-`+dishonest+`" class="dead">`) {
		t.Errorf("the dishonest worker is not first or not marked: %.200s", first)
	}
	if n := strings.Count(list, `action="/workers/`); n != 1 {
		t.Errorf("%d workers have a ban form in the list, want 1", n)
	}
	s.expectPage(linkWorker(w.key(1)), "This worker returned wrong results: 21 contradicted by verdicts")
	s.expectPage(linkJob(id), `action="`+linkWorker(w.key(1))+`/ban"`)
	if a := s.post(linkWorker(w.key(1))+"/ban", "reason", "21 contradicted by verdicts", "back", "/workers?tier=3"); a.path != "/workers?tier=3" || a.status != http.StatusOK {
		t.Errorf("after the ban: %s %d", a.path, a.status)
	}
	if got := strings.Join(did.calls(), "; "); got != "ban op "+dishonest+" 21 contradicted by verdicts" {
		t.Errorf("actions requested: %s", got)
	}
	s.login("eye")
	expectAbsent(t, s.expectPage("/workers", "Wrong results")+s.expectPage(linkJob(id)), dishonest+"/ban")
}

// No page shows a trap or an out-of-fuel result as a success.
func TestFailuresOfModulesAreNotGreen(t *testing.T) {
	t.Parallel()
	for status, words := range map[eventv1.ResultStatus]string{
		eventv1.ResultStatus_RESULT_STATUS_TRAP: "trap", eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL: "out of fuel",
	} {
		s := newFixture(t, nil)
		s.addWorkers()
		w := s.sim
		pipe := w.pipeline("failing", [][]byte{[]byte("one"), []byte("two")}, func(p *eventv1.PipelineSpec) { p.MaxFailures = 2 })
		id := w.tasks[0].Job
		for len(w.tasks) > 0 {
			task := w.removeTask(0)
			w.ack(task)
			w.returnResult(task, []byte("fine"), func(c *eventv1.ReturnResult) {
				if task.Job == id {
					c.Status, c.Output = status, nil
				}
			})
		}
		w.settlePipelines()
		s.waitForModel()
		page := s.expectPage(linkJob(id), "The module failed: 2 results reported &#34;"+words+"&#34;", "agrees: "+words, "failed: "+words, "job failed")
		s.expectPage("/jobs", "job failed")
		s.expectPage(linkPipeline(pipe), "Completed with gaps")
		s.expectPage("/pipelines", "Completed with gaps")
		s.expectPage(linkWorker(w.key(0)), "Failed: "+words)
		for _, green := range []string{`badge verified"`, `class="vote verified`, `class="run verified`, `lane-end verified`, `class="verdict verified`} {
			if strings.Contains(page, green) {
				t.Errorf("%s is green: %s", words, green)
			}
		}
	}
}
