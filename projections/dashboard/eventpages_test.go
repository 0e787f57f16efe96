package dashboard

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestEmptyEventListSuggestsCommand(t *testing.T) {
	t.Parallel()
	newFixture(t, nil).expectText("/events", "No events yet", "shardy event tail")
}

// Following the pager shows every event exactly once, in either direction.
func TestEventListPagesInBothDirections(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	for range 13 {
		w.submit(nil)
	}
	w.runAllTasks()
	total := len(w.records(""))
	for _, start := range []string{"/events", "/events?order=oldest"} {
		seen := map[string]int{}
		for at := start; at != ""; at = nextPageLink(s.expectPage(at)) {
			for _, m := range regexp.MustCompile(`id="row-event-(\d+)"`).FindAllStringSubmatch(s.expectPage(at), -1) {
				seen[m[1]]++
			}
		}
		if len(seen) != total {
			t.Errorf("%s: %d events of %d", start, len(seen), total)
		}
		for pos, n := range seen {
			if n != 1 {
				t.Errorf("%s: event %s %d times", start, pos, n)
			}
		}
	}
	s.expectText("/events?type=TaskV", "TaskVerified", "verified by quorum")
	expectAbsent(t, s.expectPage("/events?type=TaskV"), `badge quiet"><span aria-hidden="true">·</span> TaskAcked`)
	s.expectText("/events?stream=pipeline-", "No matching events")
	s.expectText("/events?stream=job-&type=Replica", "ReplicaReturned")
}

// nextPageLink returns the target of the page's "next" link, or "".
func nextPageLink(page string) string {
	m := regexp.MustCompile(`href="([^"]*)" rel="next"`).FindStringSubmatch(page)
	if m == nil {
		return ""
	}
	return strings.ReplaceAll(m[1], "&amp;", "&")
}

// A page scans a bounded number of events and links to the continuation.
func TestRareEventsAreFoundInSteps(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	var drafts []events.Draft
	for i := range maxEventsScanned + 10 {
		drafts = append(drafts, events.Draft{ID: events.NewCommandID(fmt.Append(nil, i)).Event(0), Type: "ShardTaken"})
		if len(drafts) == 1000 || i == maxEventsScanned+9 {
			if _, err := s.sim.log.Append(t.Context(), "shard-1", events.Any, drafts...); err != nil {
				t.Fatal(err)
			}
			drafts = nil
		}
	}
	s.sim.submit(nil) // the only match is the newest event
	page := s.expectText("/events?type=JobSubmitted&order=oldest", "No matching events", "Scanned")
	s.expectText(nextPageLink(page), "JobSubmitted")
}

// TestWalkFromVerdictToSubmission follows the links between event pages as a user would.
func TestWalkFromVerdictToSubmission(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	id := w.submit(nil)
	w.runAllTasks()
	verified := findRecord(t, w.records(actors.JobAddress(id).Stream()), "TaskVerified", 0)
	at := linkRecord(verified.Stream, verified.Rev)
	var chain []string
	for range 8 {
		page := s.expectText(at)
		m := regexp.MustCompile(`<h2>Causes</h2>(?s:.*?)<a href="(/events/streams/[^"]+)">(\w+)</a>`).FindStringSubmatch(page[:strings.Index(page, "<h2>Effects</h2>")])
		if m == nil {
			break
		}
		at = m[1]
		chain = append(chain, m[2])
	}
	if got := strings.Join(chain, " "); got != "ResultReturned TaskAcked AssignmentDispatched JobSubmitted" {
		t.Errorf("the links lead through %s", got)
	}
	s.expectText(at, "a client submitted the job", "AssignmentDispatched", "opened the slot", "tenant acme", "record 1 of 1")
	s.expectText(linkRecord(verified.Stream, verified.Rev), "TaskVerified", "Events of the same decision", "ReplicaReturned", "this event")
	s.expectText(linkStream(verified.Stream), "job "+id, "TaskVerified", "JobSubmitted")
	s.expectText(linkStream(verified.Stream)+"?order=oldest", "TaskVerified")
}

// Only the first record of a decision carries the command, but every record's page shows it, with
// the causes and effects of the whole decision.
func TestRecordsOfOneDecisionShareCommandAndLinks(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	w.isDishonest = func(worker int, _ actors.Task) bool { return worker == 1 }
	id := w.submit(nil)
	w.runAllTasks()
	stream := actors.JobAddress(id).Stream()
	for _, typ := range []string{"ConsensusMismatch", "WaveOpened"} {
		at := findRecord(t, w.records(stream), typ, 0)
		page := s.expectText(linkRecord(at.Stream, at.Rev), "a slot reported its outcome to the job", "ResultReturned", "sent the command", "AssignmentDispatched", "opened the slot", "record_replica", "this event")
		if n := strings.Count(page, "opened the slot"); n != 2 {
			t.Errorf("%s: the slots were opened %d times", typ, n)
		}
	}
}

// URLs of events that do not exist return 404, and malformed cursors return 400.
func TestInvalidEventURLs(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	s.sim.submit(nil)
	s.waitForModel()
	for path, want := range map[string]int{
		"/events/1": 404, "/events/streams/job-none": 404, "/events/streams/job-none/0": 404,
		"/events/streams/%00": 404, "/events/streams/" + strings.Repeat("x", 300): 404, "/events?after=x": 400, "/events?after=99999999999": 200,
		linkStream(s.sim.records("job-")[0].Stream) + "/7": 404, linkStream(s.sim.records("job-")[0].Stream) + "/-1": 404,
	} {
		if a := s.get(path); a.status != want {
			t.Errorf("%s: %d, want %d", path, a.status, want)
		}
	}
}

// Untrusted event types, stream names and data are escaped.
func TestHostileRecords(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	const evil = `<script>alert(1)</script>"'><img src=x>/../..`
	w := s.sim
	for i, d := range []events.Draft{
		{Type: evil, Data: []byte(evil), Meta: []byte("\xff")},
		{Type: "ShardTaken", Data: []byte{0x0a, 0xff}},
		{Type: "ShardTaken", Data: append([]byte{0x0a, byte(len(evil))}, evil...)},
	} {
		d.ID = events.NewCommandID([]byte{byte(i)}).Event(0)
		if _, err := w.log.Append(t.Context(), "shard-"+evil, events.Any, d); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{"/events", linkStream("shard-" + evil), linkRecord("shard-"+evil, 0), linkRecord("shard-"+evil, 1), linkRecord("shard-"+evil, 2), "/events?stream=shard-%3Cscript%3E&type=%3C"} {
		expectAbsent(t, s.expectPage(path), "<script>alert", "<img src=x")
	}
	s.expectPage(linkRecord("shard-"+evil, 1), "does not match the event type")
}

// Before the verdict, a result is hidden from an operator but visible to an admin.
func TestEventsHideOpenResults(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) {
		d.Access = tokens{"op": {Name: "op", Role: RoleOperator}, "root": {Name: "root", Role: RoleAdmin}, "acme": {Name: "acme", Role: RoleOperator, Tenants: []string{"acme"}}}
	})
	w := s.sim
	id := w.submit(nil)
	task := w.tasks[0]
	w.runNextTask()
	sum := hexOf(w.put(w.output(task, w.specOf(id))).Sha256)
	s.waitForModel()
	at := findRecord(t, w.records("assignment-"+id), "ResultReturned", 0)
	s.login("op")
	expectAbsent(t, s.expectPage(linkRecord(at.Stream, at.Rev), "are hidden until"), sum)
	s.login("root")
	s.expectPage(linkRecord(at.Stream, at.Rev), sum)
	s.login("acme")
	for _, path := range []string{"/events", linkStream(at.Stream), linkRecord(at.Stream, at.Rev)} {
		if a := s.get(path); a.status != http.StatusForbidden {
			t.Errorf("client reading %s: status %d, want 403", path, a.status)
		}
	}
	w.runAllTasks()
	s.login("op")
	s.waitForModel()
	s.expectPage(linkRecord(at.Stream, at.Rev), sum)
}

// forwardLog is a Log that does not implement events.Backward.
type forwardLog struct{ log Log }

func (f forwardLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return f.log.Read(ctx, stream, span)
}

func (f forwardLog) ReadAll(ctx context.Context, after events.Position, x events.Filter) iter.Seq2[events.Record, error] {
	return f.log.ReadAll(ctx, after, x)
}

func (f forwardLog) Tail(ctx context.Context, after events.Position, x events.Filter) iter.Seq2[events.Tick, error] {
	return f.log.Tail(ctx, after, x)
}
func (f forwardLog) Head(ctx context.Context) (events.Position, error) { return f.log.Head(ctx) }

func TestLogThatIsReadForwardOnly(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) { d.Log = forwardLog{d.Log} })
	s.sim.submit(nil)
	s.expectText("/events", "JobSubmitted", "can only be read oldest first")
}

// The event's description names the operator, and its page links to the worker.
func TestWorkerEventsNameTheOperator(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	s.addWorker(s.sim.key(0), 900, 620, nil)
	s.sim.mustExecute(actors.WorkerAddress(s.sim.key(0)), workerCmd(&eventv1.DrainWorker{By: "carol", Reason: "disk full"}))
	s.expectText("/events?type=WorkerDrained", "drained by carol (disk full)")
	rec := findRecord(t, s.sim.records("worker-"), "WorkerDrained", 0)
	if page := s.expectText(linkRecord(rec.Stream, rec.Rev), "carol drained the worker"); !strings.Contains(page, linkWorker(s.sim.key(0))) {
		t.Error("the event page does not link to the worker")
	}
}
