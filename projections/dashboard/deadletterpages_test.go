package dashboard

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// simActions executes actions on a simulator's real entities, so it rejects the commands that they
// reject.
type simActions struct {
	fakeActions
	mu  sync.Mutex
	sim *simulator
}

func (b *simActions) each(jobs []string, dry bool, cmd func() *eventv1.Command) []Outcome {
	b.mu.Lock()
	defer b.mu.Unlock()
	var all []Outcome
	for _, id := range jobs {
		o := Outcome{Job: id}
		if l := b.sim.entities[actors.JobAddress(id)]; l == nil || l.entity.State().(job.State).Phase != job.DeadLettered {
			o.Refusal = &Refusal{Code: "NOT_DEAD_LETTERED", Text: "The job is not dead-lettered."}
		} else if !dry {
			if err := b.sim.execute(actors.JobAddress(id), cmd()); err != nil {
				o.Refusal = &Refusal{Code: "REFUSED", Text: err.Error()}
			}
		}
		all = append(all, o)
	}
	return all
}

func (b *simActions) RequeueJobs(_ context.Context, by string, jobs []string, reason string, dry bool) ([]Outcome, error) {
	return b.each(jobs, dry, func() *eventv1.Command {
		return &eventv1.Command{Kind: &eventv1.Command_RequeueJob{RequeueJob: &eventv1.RequeueJob{By: by, Reason: reason}}}
	}), nil
}

func (b *simActions) DiscardJobs(_ context.Context, by string, jobs []string, reason string, dry bool) ([]Outcome, error) {
	return b.each(jobs, dry, func() *eventv1.Command {
		return &eventv1.Command{Kind: &eventv1.Command_DiscardJob{DiscardJob: &eventv1.DiscardJob{By: by, Reason: reason}}}
	}), nil
}

func (b *simActions) CancelJob(_ context.Context, by, id, reason string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.sim.execute(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: by, Reason: reason}}})
	if errors.Is(err, job.ErrDecided) {
		return &Refusal{Code: "DECIDED", Text: "The job is decided."}
	}
	return err
}

func (b *simActions) EditJob(_ context.Context, by, id string, edit JobEdit, reason string, _ bool) (Edited, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.sim.specOf(id)
	spec := proto.CloneOf(old)
	spec.Replaces, spec.ReplacedRound = id, 1
	if edit.FuelLimit != nil {
		spec.FuelLimit = *edit.FuelLimit
	}
	made := events.DeriveEntityID([]byte("edited"), []byte(id))
	b.sim.mustExecute(actors.JobAddress(made), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: testPolicy()}}})
	b.sim.mustExecute(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_DiscardJob{DiscardJob: &eventv1.DiscardJob{By: by, Reason: reason, ReplacedBy: made}}})
	return Edited{ID: made, Changes: []FieldChange{{"fuel_limit", formatCount(old.FuelLimit), formatCount(spec.FuelLimit)}}}, nil
}

// newActionFixture returns a fixture whose actions change the simulated orchestrator.
func newActionFixture(t testing.TB, change func(*Deps)) *fixture {
	b := &simActions{}
	s := newFixture(t, func(d *Deps) {
		d.Actions = b
		if change != nil {
			change(d)
		}
	})
	b.sim = s.sim
	return s
}

func TestEmptyDeadLetterListSuggestsCommand(t *testing.T) {
	t.Parallel()
	newFixture(t, nil).expectText("/deadletters", "No dead letters", "shardy dlq watch", "All 0")
}

// The page shows the reason, the attempts and the input. Requeuing starts a new round.
func TestInspectAndRequeueDeadLetter(t *testing.T) {
	t.Parallel()
	s := newActionFixture(t, nil)
	w := s.sim
	id := w.deadLetter(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) {
		spec.Input = w.put([]byte("\x00\x01 bytes of an <input>"))
	})
	s.expectText("/deadletters", "delivery exhausted", "All 1", "Delivery exhausted 1", "acme", "All 1 that match")
	page := s.expectText(linkDeadLetter(id), "No verdict: delivery exhausted", "Workers were assigned the job but did not return a result", "ack timeout",
		"000000 00 01 20 62 79 74 65 73", "Requeue", "Edit and requeue", "Discard", "attempt 3")
	expectAbsent(t, page, "<input>")
	if a := s.get(linkJob(id) + "/input"); a.status != http.StatusOK || a.body != "\x00\x01 bytes of an <input>" {
		t.Errorf("the input: %d %q", a.status, a.body)
	}
	if a := s.post(linkDeadLetter(id)+"/requeue", "reason", " "); a.path != linkDeadLetter(id) || !strings.Contains(a.body, "Enter a reason") {
		t.Errorf("requeued without a reason: %s", a.path)
	}
	if a := s.post(linkDeadLetter(id)+"/requeue", "reason", "workers are back"); a.path != linkJob(id) || !strings.Contains(a.body, "was requeued") {
		t.Errorf("requeued: %s %s", a.path, visibleText(a.body))
	}
	s.expectText(linkJob(id), "Open", "round 2", "requeued by local (workers are back); round 2 opened")
	s.expectText("/deadletters", "All 0")
	if a := s.post(linkDeadLetter(id)+"/discard", "reason", "late"); !strings.Contains(a.body, "The job is not dead-lettered.") {
		t.Errorf("an open job was discarded: %s", visibleText(a.body))
	}
	w.runAllTasks()
	s.expectText(linkJob(id), "Verified by quorum", "round 2")
	s.expectText(linkDeadLetter(id), "no longer a dead letter")
}

// After an edit, the new job and the old one link to each other.
func TestDeadLetterIsEdited(t *testing.T) {
	t.Parallel()
	s := newActionFixture(t, nil)
	id := s.sim.deadLetter(nil)
	s.waitForModel()
	for _, wrong := range [][]string{
		{"reason", "r", "fuel_limit", "1000000"},
		{"reason", "r", "fuel_limit", "-5"},
		{"reason", "r", "min_tier", "300"},
		{"reason", "r", "module", "xx"},
		{"reason", "r", "priority", "high"},
		{"fuel_limit", "7"},
	} {
		if a := s.post(linkDeadLetter(id)+"/edit", wrong...); a.path != linkDeadLetter(id) || !strings.Contains(a.body, "flash refused") {
			t.Errorf("%v: %s", wrong, a.path)
		}
	}
	a := s.post(linkDeadLetter(id)+"/edit", "reason", "too little fuel", "fuel_limit", "5000000", "min_tier", "1")
	made := events.DeriveEntityID([]byte("edited"), []byte(id))
	if a.path != linkJob(made) && a.path != "" {
		t.Errorf("the edit redirected to %s", a.path)
	}
	s.waitForModel()
	if page := s.expectText(linkJob(made), "Replaces", "a dead letter that was edited", "5 000 000"); !strings.Contains(page, linkJob(id)) {
		t.Error("the new job does not link to the old one")
	}
	if page := s.expectText(linkJob(id), "Discarded", "Replaced by", "too little fuel"); !strings.Contains(page, linkJob(made)) {
		t.Error("the old job does not link to the new one")
	}
}

// The dry run lists each job and writes nothing. Confirming it affects exactly the jobs that it
// listed.
func TestDeadLettersInBulk(t *testing.T) {
	t.Parallel()
	s := newActionFixture(t, nil)
	w := s.sim
	var ids []string
	for range 4 {
		ids = append(ids, w.deadLetter(nil))
	}
	other := w.deadLetter(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) { spec.Tenant = "other" })
	s.waitForModel()
	before := len(w.records(""))
	if a := s.post("/deadletters/plan", "do", "discard"); !strings.Contains(a.body, "Nothing was selected") {
		t.Errorf("empty selection: %s", visibleText(a.body))
	}
	a := s.do(http.MethodPost, "/deadletters/plan", url.Values{"do": {"requeue"}, "id": {ids[0], ids[1]}}, nil)
	if !strings.HasPrefix(a.path, "/deadletters/plan?") || !strings.Contains(visibleText(a.body), "2 dead letters would be requeued. Nothing has been written yet.") {
		t.Errorf("the plan at %s: %s", a.path, visibleText(a.body))
	}
	a = s.post("/deadletters/plan", "do", "discard-all", "tenant", "acme")
	if !strings.Contains(visibleText(a.body), "4 dead letters would be discarded") || strings.Contains(a.body, other) {
		t.Errorf("the plan for all: %s", visibleText(a.body))
	}
	if now := len(w.records("")); now != before {
		t.Errorf("a dry run wrote %d events", now-before)
	}
	chosen := regexp.MustCompile(`name="ids" value="([^"]+)"`).FindStringSubmatch(a.body)
	if chosen == nil {
		t.Fatal("no ids in the plan's form")
	}
	w.mustExecute(actors.JobAddress(ids[3]), &eventv1.Command{Kind: &eventv1.Command_RequeueJob{RequeueJob: &eventv1.RequeueJob{By: "x", Reason: "meanwhile"}}})
	a = s.post("/deadletters/settle", "do", "discard", "ids", chosen[1], "reason", "old")
	if a.path != "/deadletters" || !strings.Contains(visibleText(a.body), "3 dead letters discarded. 1 other rejected: The job is not dead-lettered.") {
		t.Errorf("the outcome at %s: %s", a.path, visibleText(a.body))
	}
	page := s.expectText("/deadletters", "All 1", "other")
	expectAbsent(t, page, linkDeadLetter(ids[0]))
	s.expectText(linkJob(ids[0]), "Discarded by local: old")
	if a := s.post("/deadletters/plan", "do", "explode-all"); a.status != http.StatusBadRequest {
		t.Errorf("unknown operation: status %d, want 400", a.status)
	}
	for _, path := range []string{"/deadletters/plan", "/deadletters/plan?do=requeue&ids=../..", "/deadletters/plan?do=requeue&all=1&reason=none", "/deadletters/01k9x2v00000000000000000zz"} {
		if a := s.get(path); a.status != http.StatusNotFound && a.status != http.StatusBadRequest {
			t.Errorf("%s: %d", path, a.status)
		}
	}
	s.expectText("/deadletters/plan?do=requeue&ids="+ids[0], "0 dead letters would be requeued, 1 rejected", "not dead-lettered")
}

// A client cannot list, plan or act on other tenants' dead letters. The viewer role cannot act at
// all.
func TestDeadLetterAccessControl(t *testing.T) {
	t.Parallel()
	s := newActionFixture(t, func(d *Deps) {
		d.Access = tokens{"acme": {Name: "acme", Role: RoleOperator, Tenants: []string{"acme"}}, "eye": {Name: "eye", Role: RoleViewer}}
	})
	w := s.sim
	own := w.deadLetter(nil)
	other := w.deadLetter(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) { spec.Tenant = "other" })
	s.waitForModel()
	s.login("acme")
	expectAbsent(t, s.expectText("/deadletters", "All 1"), other, "Ringer failed")
	if a := s.get(linkDeadLetter(other)); a.status != http.StatusNotFound {
		t.Errorf("viewing another tenant's dead letter: status %d, want 404", a.status)
	}
	if a := s.post(linkDeadLetter(other)+"/discard", "reason", "mine"); a.status != http.StatusNotFound {
		t.Errorf("discarding another tenant's dead letter: status %d, want 404", a.status)
	}
	a := s.post("/deadletters/settle", "do", "discard", "ids", other+","+own, "reason", "mine")
	if !strings.Contains(visibleText(a.body), "1 dead letter discarded. 1 other rejected: There is no such dead letter.") {
		t.Errorf("bulk operation across tenants: %s", visibleText(a.body))
	}
	s.waitForModel()
	s.login("eye")
	page := s.expectText("/deadletters", "All 1")
	expectAbsent(t, page, `type="checkbox"`, "Discard")
	for _, path := range []string{"/deadletters/settle", "/deadletters/plan", linkDeadLetter(other) + "/requeue"} {
		if a := s.post(path, "do", "discard", "ids", other, "reason", "r"); a.status != http.StatusForbidden {
			t.Errorf("viewer posting to %s: status %d, want 403", path, a.status)
		}
	}
	if a := s.get("/deadletters/plan?do=discard&all=yes"); a.status != http.StatusForbidden {
		t.Errorf("viewer requesting a dry run: status %d, want 403", a.status)
	}
	expectAbsent(t, s.expectPage(linkDeadLetter(other), "Your role does not allow viewing inputs and outputs."), "69 6e 70 75 74")
}

func TestJobIsCancelled(t *testing.T) {
	t.Parallel()
	s := newActionFixture(t, nil)
	id := s.sim.submit(nil)
	s.expectText(linkJob(id), "Cancel…", "The job is cancelled permanently")
	if a := s.post(linkJob(id)+"/cancel", "reason", "wrong input", "back", linkJob(id)); a.path != linkJob(id) {
		t.Errorf("cancelled: %s", a.path)
	}
	s.expectText(linkJob(id), "Cancelled by local: wrong input.")
	if a := s.post(linkJob(id)+"/cancel", "reason", "again", "back", linkJob(id)); !strings.Contains(a.body, "The job is decided.") {
		t.Errorf("cancelled twice: %s", visibleText(a.body))
	}
}
