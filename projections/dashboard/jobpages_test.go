package dashboard

import (
	"encoding/base64"
	"encoding/hex"
	"html"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections/internal/narrate"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// visibleText returns the text of a page's main element on one line, without tags.
func visibleText(page string) string {
	if _, main, ok := strings.Cut(page, "<main"); ok {
		page = "<main" + main
	}
	var b strings.Builder
	in := false
	for _, r := range page {
		switch {
		case r == '<':
			in = true
			b.WriteByte(' ')
		case r == '>':
			in = false
		case !in:
			b.WriteRune(r)
		}
	}
	return strings.Join(strings.Fields(html.UnescapeString(b.String())), " ")
}

// expectText waits for the read model, fetches a page, and checks that its visible text contains
// all of texts. It returns the HTML.
func (s *fixture) expectText(path string, texts ...string) string {
	s.t.Helper()
	s.waitForModel()
	page := s.expectPage(path)
	seen := visibleText(page)
	for _, want := range texts {
		if !strings.Contains(seen, want) {
			s.t.Errorf("%s does not contain %q:\n%s", path, want, seen)
		}
	}
	return page
}

func expectAbsent(t testing.TB, page string, texts ...string) {
	t.Helper()
	for _, no := range texts {
		if strings.Contains(page, no) {
			t.Errorf("the page unexpectedly contains %q", no)
		}
	}
}

func TestEmptyJobListSuggestsCommand(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	s.expectText("/jobs", "No jobs yet", "shardy run primes.wasm", "Verified 0")
}

// The state counts respect the other filters, and pages neither repeat nor skip jobs.
func TestJobsAreCountedFilteredAndPaged(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	var ids []string
	for range 55 {
		ids = append(ids, w.submit(nil))
	}
	w.runAllTasks()
	dead := w.deadLetter(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) { spec.Tenant = "other" })
	page := s.expectText("/jobs", "All 56", "Verified 55", "Dead letter 1", "Older →")
	if !strings.Contains(page, linkJob(dead)) || strings.Contains(page, linkJob(ids[0])) {
		t.Error("the first page does not show the newest jobs")
	}
	older := page[:strings.Index(page, `rel="next"`)]
	older = older[strings.LastIndex(older, `href="`)+len(`href="`):]
	older = strings.ReplaceAll(older[:strings.Index(older, `"`)], "&amp;", "&")
	second := s.expectText(older, "← Newest")
	for _, id := range ids[:6] {
		if !strings.Contains(second, linkJob(id)) {
			t.Errorf("the second page lacks %s", id)
		}
	}
	s.expectText("/jobs?tenant=other", "All 1", "Dead letter 1", "Only tenant other")
	s.expectText("/jobs?state=open", "No matching jobs", "Verified 55")
	s.expectText("/jobs?kind=stress", "No matching jobs", "All 0")
	s.expectText("/jobs?worker="+strings.Repeat("zz", 32), "64 hex digits", "Invalid filter")
	s.expectText("/jobs?state=nonsense", "Unknown job state.")
	if a := s.get("/jobs?after=nonsense"); a.status != http.StatusBadRequest {
		t.Errorf("invalid page cursor: status %d, want 400", a.status)
	}
}

// The job page shows the contradicted worker beside the agreeing ones.
func TestJobPageNamesContradictedWorker(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	w.isDishonest = func(worker int, _ actors.Task) bool { return worker == 1 }
	id := w.submit(nil)
	w.runAllTasks()
	dishonest := narrate.ShortHex(w.key(1))
	page := s.expectText(linkJob(id), "Verified by quorum: 3 of 4 results agree, with a lead of 2 groups (2 needed). Contradicted: "+dishonest,
		"agrees", "contradicted", "3 identity groups", "1 identity group", "wave 2", "out of "+id)
	if got := strings.Count(page, `<tr id="voice-`); got != 4 {
		t.Errorf("%d results in the vote table, want 4", got)
	}
	if got := strings.Count(page, `class="lane"`); got != 4 {
		t.Errorf("%d lanes in the timeline, want 4", got)
	}
	s.expectText(linkJob(id)+"?history=feed", "ConsensusMismatch", "wave 1 does not agree", "TaskAcked", "slot 3 ·")
	s.expectText(linkJob(id)+"?history=json", `"agreeing"`)
	a := s.get(linkJob(id) + "/history.json")
	if a.status != http.StatusOK || !strings.Contains(a.header.Get("Content-Disposition"), "attachment") || strings.Count(a.body, `"TaskAcked"`) != 4 {
		t.Errorf("the download: %d %v", a.status, a.header)
	}
}

// Before the verdict, neither the page nor the download reveals the first worker's output.
func TestOpenJobHidesOutputs(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) {
		d.Access = tokens{"op": {Name: "op", Role: RoleOperator}, "eye": {Name: "eye", Role: RoleViewer}}
	})
	w := s.sim
	id := w.submit(nil)
	task := w.tasks[0]
	w.runNextTask()
	sum := w.put(w.output(task, w.specOf(id)))
	s.login("op")
	for _, path := range []string{"", "?history=feed", "?history=json", "/history.json"} {
		s.waitForModel()
		page := s.expectPage(linkJob(id) + path)
		expectAbsent(t, page, "out of "+id, hexOf(sum.Sha256), base64Of(sum.Sha256))
	}
	s.expectText(linkJob(id), "hidden until decided", "Outputs stay hidden until the job is decided", "1 result so far, no disagreement")
	if a := s.get(linkJob(id) + "/output"); a.status != http.StatusNotFound {
		t.Errorf("the output of an open job: %d", a.status)
	}
	w.runAllTasks()
	s.expectText(linkJob(id), "out of "+id)
	a := s.get(linkJob(id) + "/output")
	if a.status != http.StatusOK || a.body != "out of "+id || a.header.Get("Content-Type") != "application/octet-stream" ||
		!strings.Contains(a.header.Get("Content-Security-Policy"), "sandbox") || !strings.HasPrefix(a.header.Get("Content-Disposition"), "attachment") {
		t.Errorf("the output: %d %v %q", a.status, a.header, a.body)
	}
	s.login("eye")
	expectAbsent(t, s.expectText(linkJob(id), "Your role does not allow viewing inputs and outputs."), "out of "+id)
	if a := s.get(linkJob(id) + "/output"); a.status != http.StatusForbidden {
		t.Errorf("the output for a viewer: %d", a.status)
	}
}

// A client sees neither other tenants' jobs nor ringers.
func TestClientsSeeOnlyTheirTenantsJobs(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) {
		d.Access = tokens{"acme": {Name: "acme", Role: RoleOperator, Tenants: []string{"acme"}}}
	})
	w := s.sim
	own := w.submit(nil)
	other := w.submit(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) { spec.Tenant = "other" })
	ringer := w.submit(func(spec *eventv1.JobSpec, p *eventv1.JobPolicy) {
		spec.Kind, spec.KnownChecksum, p.Redundancy, p.Margin = eventv1.JobKind_JOB_KIND_LITE_TEST, make([]byte, 32), 1, 1
	})
	s.login("acme")
	page := s.expectText("/jobs", "All 1")
	if !strings.Contains(page, linkJob(own)) {
		t.Error("the client's own job is missing")
	}
	expectAbsent(t, page, other, ringer, "Lite test")
	for _, path := range []string{linkJob(other), linkJob(ringer), linkJob(ringer) + "/history.json", linkJob(other) + "/output"} {
		if a := s.get(path); a.status != http.StatusNotFound {
			t.Errorf("%s: %d, want 404", path, a.status)
		}
	}
	expectAbsent(t, s.expectText("/jobs?tenant=other", "All 0"), other)
	expectAbsent(t, s.expectPage(linkJob(own)), `href="/workers/`, `href="/events`)
	if a := s.get("/jobs?worker=" + strings.Repeat("00", 32)); a.status != http.StatusForbidden {
		t.Errorf("client filtering by worker: status %d, want 403", a.status)
	}
}

// Untrusted strings are escaped wherever they appear, and control characters are made visible.
func TestHostileJob(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	const evil = "<script>alert(1)</script>\"'><img src=x onerror=y>\u202e\u0000"
	w.output = func(actors.Task, *eventv1.JobSpec) []byte { return []byte("<html><script>alert(2)</script>") }
	id := w.submit(func(spec *eventv1.JobSpec, _ *eventv1.JobPolicy) {
		spec.Tenant = strings.TrimRight(evil, "\x00")
		spec.Labels = []*eventv1.Label{{Key: evil[:40], Value: strings.Repeat("x", 250)}}
	})
	w.runAllTasks()
	dead := w.deadLetter(nil)
	w.mustExecute(actors.JobAddress(dead), &eventv1.Command{Kind: &eventv1.Command_DiscardJob{DiscardJob: &eventv1.DiscardJob{By: evil, Reason: evil}}})
	s.waitForModel()
	for _, path := range []string{"/jobs", linkJob(id), linkJob(dead), linkJob(dead) + "?history=feed", linkJob(dead) + "?history=json"} {
		expectAbsent(t, s.expectPage(path), "<script>alert", "<img src=x", "\u202e", "\u0000")
	}
	expectAbsent(t, s.expectPage("/jobs?tenant="+url.QueryEscape(evil)), "<script>alert", "<img src=x", "\u0000")
}

// The page of a job with thousands of events is truncated.
func TestJobsWithManyEventsStayBounded(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	id := w.deadLetter(nil)
	for range 400 {
		w.mustExecute(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_RequeueJob{RequeueJob: &eventv1.RequeueJob{By: "me", Reason: "again"}}})
		for len(w.tasks) > 0 {
			w.expire(w.removeTask(0))
		}
	}
	s.waitForModel()
	for _, path := range []string{linkJob(id), linkJob(id) + "?history=feed", linkJob(id) + "?history=json"} {
		begin := time.Now()
		page := s.expectPage(path)
		if len(page) > 1<<20 || time.Since(begin) > time.Minute {
			t.Errorf("%s: %d bytes in %v", path, len(page), time.Since(begin))
		}
		if n := strings.Count(page, "<li id=\"line-"); n > maxHistory {
			t.Errorf("%s: %d lines", path, n)
		}
	}
	s.expectText(linkJob(id), "older attempts are not drawn", "The download contains all of them")
}

func hexOf(b []byte) string    { return hex.EncodeToString(b) }
func base64Of(b []byte) string { return base64.StdEncoding.EncodeToString(b) }
