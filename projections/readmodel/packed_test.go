package readmodel

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/cputime"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// noPacking stores every job in its own rows.
var noPacking = Options{Logger: quiet.Logger, packFrom: math.MaxInt}

// busy returns a world in which most jobs succeed, some fail, and some get further facts after
// their verdict.
func busy(t *testing.T) *world {
	busyMu.Lock()
	defer busyMu.Unlock()
	if busyWorld == nil {
		busyWorld = newBusyWorld(t)
	}
	return busyWorld
}

var (
	busyMu    sync.Mutex
	busyWorld *world // shared by the tests, which must not modify it
)

func newBusyWorld(t *testing.T) *world {
	w := randomWorld(31, 2500/sizeDivisor()+500)
	w.work()
	for i := range 400 {
		w.submit()
		if i%40 == 39 {
			w.work()
		}
	}
	w.submitPipeline()
	w.work()
	unpacked := openFor(t, w.records, "", noPacking)
	apply(t, unpacked, w.records)
	rows, _, err := unpacked.Jobs(t.Context(), JobQuery{Page: Page{Limit: MaxPage}, States: []operatorv1.JobState{verified}})
	must(t, err)
	for i, j := range rows {
		stream, job := "job-"+j.ID, len(w.records)
		switch i % 37 {
		case 3:
			w.write(stream, &eventv1.RefereeRequested{Again: true})
		case 11:
			w.write(stream, &eventv1.JobDeadLettered{Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_NO_QUORUM, Corrects: true, AtUs: w.at})
		case 20:
			w.write("assignment-"+j.ID+"-0", &eventv1.AssignmentDispatched{Attempt: 9, Worker: w.keys[3]})
		case 28:
			w.write(stream, &eventv1.ReplicaFailed{Slot: 1})
		}
		if job < len(w.records) {
			w.records[job].Rev = 1000 // Revision 0 would mark the start of a stream.
		}
	}
	return w
}

// TestPackingDoesNotChangeResults checks that every list, count and search returns the same with
// and without packing.
func TestPackingDoesNotChangeResults(t *testing.T) {
	soaktest.SkipRace(t)
	soaktest.SkipShort(t)
	t.Parallel()
	w := busy(t)
	want, got := openFor(t, w.records, "", noPacking), openFor(t, w.records, "", quiet)
	apply(t, want, w.records)
	for i := 0; i < len(w.records); i += 3000 {
		apply(t, got, w.records[i:min(i+3000, len(w.records))])
	}
	sameRows(t, want, got)
	if n := len(checkedPackedJobs(t, got.current)); n < 200 || len(checkedPackedJobs(t, want.current)) > 0 {
		t.Fatalf("%d packed jobs, want at least 200, and none without packing", n)
	}
	all := pages(t, MaxPage, func(p Page) ([]JobRow, string, error) { return want.Jobs(t.Context(), JobQuery{Page: p}) })
	since, until := all[len(all)*3/4].Submitted, all[len(all)/4].Submitted
	jobs := map[string]JobQuery{
		"all": {}, "verified": {States: []operatorv1.JobState{verified}}, "not verified": {States: []operatorv1.JobState{dead, open}},
		"kind": {Kinds: []eventv1.JobKind{eventv1.JobKind_JOB_KIND_STRESS}}, "tenants": {Tenants: w.tenants[:2]}, "nobody": {Tenants: []string{}},
		"tenants and kind": {Tenants: w.tenants[1:3], Kinds: []eventv1.JobKind{eventv1.JobKind_JOB_KIND_STANDARD}}, "module": {Module: moduleOf(1)},
		"module of a tenant": {Module: moduleOf(1), Tenants: w.tenants[:1]}, "pipeline": {Pipeline: w.pipes[len(w.pipes)-1]},
		"range": {Since: since, Until: until}, "since": {Since: since, States: []operatorv1.JobState{verified}}, "until": {Until: until, Module: moduleOf(2)},
		"worker": {Worker: w.keys[3]}, "worker and state": {Worker: w.keys[2], States: []operatorv1.JobState{verified}},
		"worker, tenant, module": {Worker: w.keys[2], Tenants: w.tenants[:3], Module: moduleOf(0)}, "dead of a worker": {Worker: w.keys[2], States: []operatorv1.JobState{dead}},
	}
	for name, q := range jobs {
		same(t, "jobs, "+name, want, got, func(m *Model, limit int) any {
			return pages(t, limit, func(p Page) ([]JobRow, string, error) { q.Page = p; return m.Jobs(t.Context(), q) })
		})
		same(t, "count of jobs, "+name, want, got, func(m *Model, _ int) any {
			n, err := m.CountJobs(t.Context(), q)
			must(t, err)
			return n
		})
	}
	attempts := map[string]AttemptQuery{
		"worker": {Worker: w.keys[3]}, "returned by a worker": {Worker: w.keys[3], Outcomes: []Outcome{OutcomeReturned, OutcomeRejected}},
		"other outcomes of a worker": {Worker: w.keys[3], Outcomes: []Outcome{OutcomeRejected, OutcomeDispatched}}, "odd": {Outcomes: []Outcome{OutcomeRejected}},
	}
	for _, j := range all[:min(len(all), soaktest.Size(20, 20, 80))] {
		attempts["job "+j.ID] = AttemptQuery{Job: j.ID}
		attempts["worker in job "+j.ID] = AttemptQuery{Job: j.ID, Worker: w.keys[3]}
		attempts["rejected in job "+j.ID] = AttemptQuery{Job: j.ID, Outcomes: []Outcome{OutcomeRejected}}
	}
	for name, q := range attempts {
		same(t, "attempts, "+name, want, got, func(m *Model, limit int) any {
			return pages(t, limit, func(p Page) ([]Attempt, string, error) { q.Page = p; return m.Attempts(t.Context(), q) })
		})
	}
	same(t, "all attempts", want, got, func(m *Model, limit int) (all any) {
		return wholeJobs(t, m, AttemptQuery{Page: Page{Limit: limit}})
	})
	for name, q := range map[string]VerdictQuery{"all": {}, "tenants": {Tenants: w.tenants[1:3]}, "contradicted": {OnlyContradicted: true}} {
		same(t, "verdicts, "+name, want, got, func(m *Model, limit int) any {
			return pages(t, limit, func(p Page) ([]Verdict, string, error) { q.Page = p; return m.Verdicts(t.Context(), q) })
		})
	}
	for _, prefix := range []string{"", all[0].ID[:1], "06", all[2].ID[:idPrefixLen-1], all[3].ID[:idPrefixLen], all[4].ID[:idPrefixLen+1], all[1].ID, "nobody"} {
		same(t, "search for "+prefix, want, got, func(m *Model, limit int) any {
			rows, err := m.FindJobs(t.Context(), prefix, limit, func(j *JobRow) bool { return j.State != dead })
			must(t, err)
			return rows
		})
	}
	for _, id := range w.pipes {
		same(t, "chunks of "+id, want, got, func(m *Model, limit int) any {
			rows, err := m.Chunks(t.Context(), id, 0, 0, limit)
			must(t, err)
			return rows
		})
	}
	for _, j := range all[:min(len(all), soaktest.Size(60, 60, 300))] {
		same(t, "job "+j.ID, want, got, func(m *Model, _ int) any {
			job, err := m.Job(t.Context(), j.ID)
			must(t, err)
			return job
		})
	}
}

// same runs a query on two models, with a small and a large page size, and compares the results.
func same(t *testing.T, what string, want, got *Model, ask func(m *Model, limit int) any) {
	t.Helper()
	for _, limit := range []int{7, MaxPage} {
		a, b := ask(want, limit), ask(got, limit)
		if reflect.DeepEqual(a, b) { // This is much faster than cmp.Diff.
			continue
		}
		if d := cmp.Diff(a, b, protocmp.Transform()); d != "" {
			t.Fatalf("%s, pages of %d (-unpacked +packed):\n%s", what, limit, d)
		}
	}
}

// wholeJobs returns the attempts of all pages. Unlike pages, it allows a page to exceed the limit
// to complete a job.
func wholeJobs(t *testing.T, m *Model, q AttemptQuery) (all []Attempt) {
	t.Helper()
	for {
		rows, next, err := m.Attempts(t.Context(), q)
		must(t, err)
		all = append(all, rows...)
		if q.After = next; next == "" {
			return all
		}
	}
}

// TestUpgradeFromVersion3 checks that a database without packed rows is upgraded and keeps its
// position.
func TestUpgradeFromVersion3(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := busy(t)
	path := filepath.Join(t.TempDir(), "rows.db")
	half := len(w.records) / 2
	m, err := Open(t.Context(), path, recordsOf(w.records), noPacking)
	must(t, err)
	apply(t, m, w.records[:half])
	must(t, m.Close())
	for _, text := range []string{toVersion5, "DROP TABLE shelf", "DROP TABLE shelf_marks", "PRAGMA user_version = 3"} {
		sql(t, path, text)
	}
	m = openFor(t, w.records, path, quiet)
	if m.Position() != w.records[half-1].Pos {
		t.Fatalf("the database was not upgraded in place: position %d, want %d", m.Position(), w.records[half-1].Pos)
	}
	apply(t, m, w.records[half:])
	want := openFor(t, w.records, "", noPacking)
	apply(t, want, w.records[:half])
	must(t, want.current.w.run(t.Context(), "DELETE FROM reusable")) // An upgrade does not index earlier jobs.
	apply(t, want, w.records[half:])
	sameRows(t, want, m)
	if len(checkedPackedJobs(t, m.current)) == 0 {
		t.Fatal("no job was packed")
	}
}

// TestUpgradeFromVersion4 checks that the table of packed job IDs is converted to index entries for
// their ID prefixes.
func TestUpgradeFromVersion4(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := busy(t)
	path := filepath.Join(t.TempDir(), "rows.db")
	m, err := Open(t.Context(), path, recordsOf(w.records), quiet)
	must(t, err)
	apply(t, m, w.records)
	jobs := checkedPackedJobs(t, m.current)
	must(t, m.Close())
	script := fmt.Sprintf("BEGIN; "+toVersion5+"%s DELETE FROM shelf_marks WHERE list = %d; PRAGMA user_version = 4;", schemaShelfIDs, markIDPrefix)
	var ids []string
	for _, j := range jobs {
		ids = append(ids, fmt.Sprintf("('%s', %d)", j.id, j.seq))
	}
	sql(t, path, script+"INSERT INTO shelf_ids VALUES "+strings.Join(ids, ",")+"; COMMIT")
	want := openFor(t, w.records, "", noPacking)
	apply(t, want, w.records)
	must(t, want.current.w.run(t.Context(), "DELETE FROM reusable")) // An upgrade does not index earlier jobs.
	sameRows(t, want, openFor(t, w.records, path, quiet))
}

// TestCorruptPackedRow checks that a packed row that cannot be decoded triggers a rebuild like any
// other corruption.
func TestCorruptPackedRow(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	w := busy(t)
	m := openFor(t, w.records, filepath.Join(t.TempDir(), "rows.db"), quiet)
	apply(t, m, w.records)
	must(t, m.current.w.run(t.Context(), "UPDATE shelf SET data = x'00ff'"))
	lost := m.Lost()
	if _, _, err := m.Jobs(t.Context(), JobQuery{Page: Page{Limit: MaxPage}}); err == nil {
		t.Fatal("a query of the corrupt row succeeded")
	}
	<-lost
	catchUp(t, m, w.records)
	if _, _, err := m.Jobs(t.Context(), JobQuery{Page: Page{Limit: MaxPage}}); err != nil {
		t.Fatal(err)
	}
}

// BenchmarkLists measures the cost of one page in a model with many jobs.
func BenchmarkLists(b *testing.B) {
	all := stream(20_000, 500)
	for name, o := range map[string]Options{"rows": noPacking, "shelf": quiet} {
		m, err := Open(b.Context(), filepath.Join(b.TempDir(), "rows.db"), recordsOf(nil), o)
		if err != nil {
			b.Fatal(err)
		}
		for i := 0; i < len(all); i += 20_000 {
			apply(b, m, all[i:min(i+20_000, len(all))])
		}
		rows, _, err := m.Jobs(b.Context(), JobQuery{Page: Page{Limit: MaxPage}})
		if err != nil {
			b.Fatal(err)
		}
		key := keyOf(all)
		for list, ask := range map[string]func(context.Context) error{
			"jobs": func(ctx context.Context) error { _, _, err := m.Jobs(ctx, JobQuery{}); return err },
			"jobs of tenant": func(ctx context.Context) error {
				_, _, err := m.Jobs(ctx, JobQuery{Tenants: []string{"acme"}})
				return err
			},
			"jobs of worker": func(ctx context.Context) error { _, _, err := m.Jobs(ctx, JobQuery{Worker: key}); return err },
			"count of worker": func(ctx context.Context) error {
				_, err := m.CountJobs(ctx, JobQuery{Worker: key})
				return err
			},
			"count since": func(ctx context.Context) error {
				_, err := m.CountJobs(ctx, JobQuery{Since: rows[len(rows)-1].Submitted.Add(-time.Hour)})
				return err
			},
			"attempts":           func(ctx context.Context) error { _, _, err := m.Attempts(ctx, AttemptQuery{}); return err },
			"attempts of worker": func(ctx context.Context) error { _, _, err := m.Attempts(ctx, AttemptQuery{Worker: key}); return err },
			"verdicts":           func(ctx context.Context) error { _, _, err := m.Verdicts(ctx, VerdictQuery{}); return err },
			"job":                func(ctx context.Context) error { _, err := m.Job(ctx, rows[len(rows)/2].ID); return err },
		} {
			b.Run(list+"/"+name, func(b *testing.B) {
				used := cputime.Used()
				for b.Loop() {
					if err := ask(b.Context()); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64((cputime.Used()-used).Microseconds())/float64(b.N), "cpu-us/page")
			})
		}
		if err := m.Close(); err != nil {
			b.Fatal(err)
		}
	}
}

// keyOf returns the key of a worker that received a task.
func keyOf(all []events.Record) []byte {
	for _, r := range all {
		if f, err := events.Decode(r); err == nil {
			if f, ok := f.(*eventv1.AssignmentDispatched); ok {
				return f.GetWorker()
			}
		}
	}
	return nil
}
