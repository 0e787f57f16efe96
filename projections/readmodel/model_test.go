package readmodel

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// tb is a testing.TB or a *rapid.T.
type tb interface {
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
	Cleanup(func())
}

// openFor opens a model that, unless o says otherwise, packs every packable job.
func openFor(t tb, log recordsOf, path string, o Options) *Model {
	t.Helper()
	if o.packFrom == 0 {
		o.packFrom = 1
	}
	m, err := Open(context.Background(), path, log, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
	})
	return m
}

func apply(t tb, m *Model, recs []events.Record) {
	t.Helper()
	if len(recs) == 0 {
		return
	}
	if err := m.Apply(context.Background(), recs, recs[len(recs)-1].Pos); err != nil {
		t.Fatal(err)
	}
}

// dump returns the rows of every table as text, except the checkpoint. Whether a job is packed
// (stored with others in one compressed row) depends on the batch boundaries, so packed jobs are
// dumped as if they had their own rows.
func dump(t tb, s *store) map[string][]string {
	t.Helper()
	ctx, tables := context.Background(), map[string][]string{}
	var names []string
	err := s.w.each(ctx, "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite_%'", nil, func(r row) error {
		names = append(names, r.text(0))
		return nil
	})
	for _, name := range names {
		if err != nil {
			break
		}
		err = s.w.each(ctx, "SELECT * FROM "+name, nil, func(r row) error {
			tables[name] = append(tables[name], line(r...))
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, j := range checkedPackedJobs(t, s) {
		tables["jobs"] = append(tables["jobs"], line[any](j.seq, j.id, int64(j.kind), int64(verified), j.tenant, j.pipeline, j.module, j.submitted,
			j.decided, 0, 0, j.verdictSeq, nil, j.body, j.submitFact, 0, 0))
		for _, a := range j.attempts {
			tables["attempts"] = append(tables["attempts"], line[any](j.seq, a.slot, a.attempt, a.seq, a.worker, uint8(OutcomeReturned), a.body))
		}
	}
	for _, name := range []string{"place", "shelf", "shelf_marks"} {
		delete(tables, name)
	}
	for _, lines := range tables {
		slices.Sort(lines)
	}
	return tables
}

func line[T any](values ...T) string {
	var l strings.Builder
	for _, v := range values {
		if b, ok := any(v).([]byte); ok {
			l.WriteString(fmt.Sprintf("%x|", b))
		} else {
			l.WriteString(fmt.Sprintf("%v|", v))
		}
	}
	return l.String()
}

// checkedPackedJobs returns all packed jobs, after verifying the sequence number bounds and index
// entries of their rows.
func checkedPackedJobs(t tb, s *store) (all []packedJob) {
	t.Helper()
	ctx := context.Background()
	want, have := map[string]bool{}, map[string]bool{}
	last := int64(0)
	err := s.w.each(ctx, "SELECT first, most, data FROM shelf ORDER BY first", nil, func(r row) error {
		jobs, err := decodePackedRow(r.blob(2))
		for i, j := range jobs {
			if j.seq < r.int(0) || j.seq <= last || j.verdictSeq > r.int(1) || len(jobs) > jobsPerPackedRow {
				t.Fatalf("job %d is out of bounds in row %d (most %d, previous job %d)", j.seq, r.int(0), r.int(1), last)
			}
			last = j.seq
			for m := range marksOf(jobs[i : i+1]) {
				want[line[any](m.list, []byte(m.value), r.int(0))] = true
			}
		}
		all = append(all, jobs...)
		return err
	})
	if err == nil {
		err = s.w.each(ctx, "SELECT list, value, first FROM shelf_marks", nil, func(r row) error { have[line(r...)] = true; return nil })
	}
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, have); d != "" {
		t.Fatalf("marks of packed rows (-want +got):\n%s", d)
	}
	return all
}

func sameRows(t tb, want, got *Model) {
	t.Helper()
	if want.Position() != got.Position() {
		t.Fatalf("position %d, want %d", got.Position(), want.Position())
	}
	if d := cmp.Diff(dump(t, want.target()), dump(t, got.target())); d != "" {
		t.Fatalf("rows differ (-want +got):\n%s", d)
	}
}

func randomWorld(seed uint64, steps int) *world {
	w := newWorld(rand.New(rand.NewPCG(seed, 0)).IntN)
	for range steps {
		w.step()
	}
	return w
}

// TestBatchBoundariesDoNotMatter checks that any division of the log into batches, with or without
// cache resets, gives the same rows as applying one event at a time.
func TestBatchBoundariesDoNotMatter(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := randomWorld(rapid.Uint64().Draw(t, "world"), rapid.IntRange(1, 150/raceDivisor()).Draw(t, "steps"))
		one := openFor(t, w.records, "", Options{})
		for i := range w.records {
			apply(t, one, w.records[i:i+1])
			one.current.resetCaches()
		}
		cut := openFor(t, w.records, "", Options{})
		for left := w.records; len(left) > 0; {
			n := rapid.IntRange(1, len(left)).Draw(t, "batch")
			apply(t, cut, left[:n])
			left = left[n:]
			if rapid.Bool().Draw(t, "forget") {
				cut.current.resetCaches()
			}
		}
		sameRows(t, one, cut)
	})
}

// TestRebuild checks that a rebuild reproduces the same rows and that queries work during it.
func TestRebuild(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for name, path := range map[string]string{"memory": "", "file": filepath.Join(t.TempDir(), "rows.db")} {
		t.Run(name, func(t *testing.T) {
			w := randomWorld(7, 1500/sizeDivisor())
			want := openFor(t, w.records, "", Options{})
			apply(t, want, w.records)
			m := openFor(t, w.records, path, Options{})
			apply(t, m, w.records)
			before, _, err := m.Jobs(t.Context(), JobQuery{})
			if err != nil {
				t.Fatal(err)
			}
			if err := m.Reset(t.Context()); err != nil || m.Position() != 0 || !m.Rebuilding() || m.Partial() {
				t.Fatalf("Reset: %v, position %d, rebuilding %v", err, m.Position(), m.Rebuilding())
			}
			half := len(w.records) / 2
			apply(t, m, w.records[:half])
			during, _, err := m.Jobs(t.Context(), JobQuery{})
			if d := cmp.Diff(before, during, ignoreUnexported); d != "" || err != nil {
				t.Fatalf("jobs during the rebuild: %v\n%s", err, d)
			}
			apply(t, m, w.records[half:])
			if m.Rebuilding() {
				t.Fatal("the rebuild did not finish")
			}
			sameRows(t, want, m)
			if after, _, err := m.Jobs(t.Context(), JobQuery{}); err != nil || len(after) != len(before) {
				t.Fatalf("jobs after the rebuild: %d, %v", len(after), err)
			}
		})
	}
}

// TestFoldingDoesNotMatter checks that folding, unfolding and refolding records gives the same
// rows, and does not modify the decoded facts that other projections share.
func TestFoldingDoesNotMatter(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	for seed := range soaktest.Size[uint64](1, 1, 4) {
		w, rng := randomWorld(seed, 400), rand.New(rand.NewPCG(seed, 2))
		w.write("job-ringer", &eventv1.JobSubmitted{Spec: &eventv1.JobSpec{KnownChecksum: []byte("answer")}})
		recs := slices.Clone(w.records)
		whole, m := openFor(t, recs, "", Options{}), openFor(t, recs, "", Options{packFrom: 1})
		apply(t, whole, recs)
		for i := range recs {
			recs[i].Shared, _ = events.Decode(recs[i])
		}
		for applied, at := 0, 0; applied < len(recs); {
			next := min(at+1+rng.IntN(40), len(recs))
			m.Fold(t.Context(), recs[at:next])
			switch at = next; rng.IntN(5) {
			case 0:
				m.Unfold()
				at = applied
			case 1:
				if err := m.Apply(t.Context(), nil, recs[at-1].Pos); err != nil {
					t.Fatal(err)
				}
				applied = at
			}
		}
		sameRows(t, whole, m)
		for _, r := range recs {
			if fact, _ := events.Decode(r); !proto.Equal(fact, r.Shared) {
				t.Fatalf("seed %d: a shared %s was changed", seed, r.Type)
			}
		}
	}
}
