package readmodel

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	jobactor "github.com/shardy-network/orchestrator/actors/job"
	pipelineactor "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// toVersion7 removes what schema version 8 added.
const toVersion7 = `DROP INDEX jobs_advanced; DROP INDEX jobs_warned;
	ALTER TABLE jobs DROP COLUMN advanced; ALTER TABLE jobs DROP COLUMN warned; PRAGMA user_version = 7;`

// toVersion6 also removes what schema version 7 added.
const toVersion6 = toVersion7 + `ALTER TABLE pipelines DROP COLUMN report; ALTER TABLE pipelines DROP COLUMN caught;
	ALTER TABLE stages DROP COLUMN resumption; ALTER TABLE chunk_jobs DROP COLUMN corrected; PRAGMA user_version = 6;`

// toVersion5 also removes what schema version 6 added.
const toVersion5 = toVersion6 + `DROP TABLE reusable; DROP TABLE chunk_jobs;
	ALTER TABLE pipelines DROP COLUMN resumptions; ALTER TABLE pipelines DROP COLUMN more_chunks; ALTER TABLE pipelines DROP COLUMN tainted;
	ALTER TABLE stages DROP COLUMN repeats; ALTER TABLE stages DROP COLUMN reused; PRAGMA user_version = 5;`

func chunkSpec(input string) *eventv1.JobSpec {
	return &eventv1.JobSpec{Tenant: "acme", Module: moduleOf(0), Input: blob(input), Pipeline: "p"}
}

func (w *world) writeVerified(id string, spec *eventv1.JobSpec) {
	w.write("job-"+id, &eventv1.JobSubmitted{Spec: spec})
	w.write("job-"+id, &eventv1.TaskVerified{Output: blob("out of " + id)})
}

// inEveryLayout runs check on models of w that differ in their batches and in the packing of jobs.
func inEveryLayout(t *testing.T, w *world, closedJobs int, check func(*testing.T, *Model)) {
	for name, o := range map[string]Options{"rows": noPacking, "packed": quiet} {
		for _, size := range []int{1, 2, len(w.records)} {
			t.Run(fmt.Sprintf("%s in batches of %d", name, size), func(t *testing.T) {
				o.ClosedJobs = closedJobs
				m := openFor(t, w.records, "", o)
				for recs := range slices.Chunk(w.records, size) {
					apply(t, m, recs)
					m.current.resetCaches()
				}
				check(t, m)
			})
		}
	}
}

func wantVerdicts(t *testing.T, m *Model, inputs []string, want ...string) {
	t.Helper()
	var keys []jobactor.ReuseKey
	for _, input := range inputs {
		keys = append(keys, jobactor.ReuseKeyOf(chunkSpec(input)))
	}
	got, err := m.findVerdicts(t.Context(), keys)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("verdicts for %q: %q, %v; want %q", inputs, got, err, want)
	}
}

func TestFindVerdicts(t *testing.T) {
	t.Parallel()
	w := newWorld(nil)
	single, ringer, foreign := chunkSpec("single"), chunkSpec("ringer"), chunkSpec("foreign")
	single.Pipeline, ringer.Kind, foreign.Tenant = "", eventv1.JobKind_JOB_KIND_LITE_TEST, "umbrella"
	w.writeVerified("old", chunkSpec("twice"))
	w.writeVerified("new", chunkSpec("twice"))
	w.writeVerified("a", chunkSpec("once"))
	w.writeVerified("b", single)
	w.writeVerified("c", ringer)
	w.writeVerified("d", foreign)
	w.writeVerified("e", chunkSpec("withdrawn"))
	w.write("job-old", &eventv1.VerdictReused{Pipeline: "q"})
	w.write("job-e", &eventv1.JobDeadLettered{Corrects: true})
	w.write("job-f", &eventv1.JobSubmitted{Spec: chunkSpec("open")})
	inEveryLayout(t, w, 0, func(t *testing.T, m *Model) {
		wantVerdicts(t, m, []string{"once", "twice", "single", "ringer", "foreign", "withdrawn", "open", "once"}, "a", "new", "", "", "", "", "", "a")
		wantVerdicts(t, m, nil)
	})
}

func TestVerdictsArePrunedWithJobs(t *testing.T) {
	t.Parallel()
	w := newWorld(nil)
	for i, input := range []string{"x", "y", "z", "x"} {
		w.writeVerified(fmt.Sprint("j", i), chunkSpec(input))
	}
	inEveryLayout(t, w, 2, func(t *testing.T, m *Model) {
		wantVerdicts(t, m, []string{"x", "y", "z"}, "j3", "", "j2")
		if rows := dump(t, m.current)["reusable"]; len(rows) != 2 {
			t.Errorf("the index has the rows %q, want two", rows)
		}
	})
}

func TestUpgradeFromVersion5(t *testing.T) { testUpgrade(t, toVersion5) }
func TestUpgradeFromVersion6(t *testing.T) { testUpgrade(t, toVersion6) }
func TestUpgradeFromVersion7(t *testing.T) { testUpgrade(t, toVersion7) }

func testUpgrade(t *testing.T, downgrade string) {
	t.Parallel()
	w := newWorld(nil)
	w.write("pipeline-p", &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{}}}})
	w.write("pipeline-p", &eventv1.StageStarted{Chunks: 2})
	w.records[1].Rev = 1
	path := filled(t, w)
	sql(t, path, downgrade)
	w.writeVerified("a", chunkSpec("x"))
	w.write("pipeline-p", &eventv1.StageCompleted{})
	m := openFor(t, w.records, path, quiet)
	if m.Position() != w.records[1].Pos {
		t.Fatalf("the database was not upgraded in place: position %d", m.Position())
	}
	apply(t, m, w.records[2:])
	sameRows(t, referenceModel(t, w), m)
}

func TestReusedAndResumedChunks(t *testing.T) {
	t.Parallel()
	w := newWorld(nil)
	first := func(chunk uint32) string { return pipelineactor.ChunkJobID("p", false, 0, chunk) }
	write := func(facts ...events.Fact) {
		for _, f := range facts {
			w.write("pipeline-p", f)
		}
	}
	settle := func(jobs ...*eventv1.SettledJob) events.Fact { return &eventv1.JobsSettled{Jobs: jobs} }
	write(&eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{}}}}, &eventv1.StageStarted{Chunks: 5})
	w.writeVerified(first(0), chunkSpec("0"))
	write(
		settle(&eventv1.SettledJob{Chunk: 0, Verified: true}, &eventv1.SettledJob{Chunk: 1}, &eventv1.SettledJob{Chunk: 2}),
		settle(&eventv1.SettledJob{Chunk: 3, Verified: true, Reused: "r3", Output: blob("wrong")}),
		settle(&eventv1.SettledJob{Chunk: 4, Verified: true, Reused: "r4", Output: blob("wrong")}),
		&eventv1.PipelineFailed{Detail: "two chunks failed"},
		settle(&eventv1.SettledJob{Chunk: 3, Verified: true, Corrected: true, Output: blob("right")}),
		&eventv1.PipelineResumed{Retries: true, MaxFailures: 7, Template: &eventv1.JobSpec{Module: moduleOf(2)}},
		settle(&eventv1.SettledJob{Chunk: 2, Verified: true, Reused: "r2", Output: blob("two")}),
		settle(&eventv1.SettledJob{Chunk: 4, Corrected: true}),
	)
	again := chunkSpec("1")
	again.Chunk, again.Resumption = 1, 1
	w.writeVerified("again", again)
	inEveryLayout(t, w, 0, func(t *testing.T, m *Model) {
		p, err := m.Pipeline(t.Context(), "p")
		must(t, err)
		if p.State != running || !p.Ended.IsZero() || p.Detail != "" || p.Settled != 4 || p.Failed != 1 || p.Reused != 3 ||
			p.Spec.MaxFailures != 7 || !slices.Equal(p.Progress[0].Module, moduleOf(2)) {
			t.Errorf("pipeline: %+v", p)
		}
		got, err := m.Chunks(t.Context(), "p", 0, 0, 10)
		must(t, err)
		want := []Chunk{
			{Chunk: 0, Job: first(0), State: verified, Output: blob("out of " + first(0))},
			{Chunk: 1, Job: "again", State: verified, Output: blob("out of again")},
			{Chunk: 2, Job: "r2", Reused: true, State: verified, Output: blob("two")},
			{Chunk: 3, Job: "r3", Reused: true, State: verified, Output: blob("right")},
			{Chunk: 4, Job: "r4", Reused: true, State: dead},
		}
		if d := cmp.Diff(want, got, protocmp.Transform()); d != "" {
			t.Errorf("chunks (-want +got):\n%s", d)
		}
	})
}

// One dead letter is requeued and the other edited, and the latter's outcome arrives in the same report.
func TestReopenedChunksResumeAFailedPipeline(t *testing.T) {
	t.Parallel()
	w := newWorld(nil)
	for _, f := range []events.Fact{
		&eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{PrefixedJobs: true, Stages: []*eventv1.StageSpec{{}}}},
		&eventv1.StageStarted{Chunks: 4},
		&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Chunk: 0}, {Chunk: 1}, {Chunk: 2}}},
		&eventv1.PipelineFailed{},
		&eventv1.ChunksReopened{Chunks: []*eventv1.ReopenedChunk{{Chunk: 0, Job: "requeued", Round: 2, Hole: true}, {Chunk: 1, Job: "edited", Round: 1, Hole: true}}},
		&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{{Chunk: 1, Job: "edited", Verified: true, Output: blob("one")}}},
		&eventv1.PipelineResumed{},
	} {
		w.write("pipeline-p", f)
	}
	inEveryLayout(t, w, 0, func(t *testing.T, m *Model) {
		p, err := m.Pipeline(t.Context(), "p")
		must(t, err)
		if p.State != running || p.Settled != 2 || p.Failed != 1 || p.Resumptions != 1 {
			t.Errorf("pipeline: %+v", p)
		}
		chunks, err := m.Chunks(t.Context(), "p", 0, 0, 2)
		must(t, err)
		if chunks[0].Job != "requeued" || chunks[1].Job != "edited" {
			t.Errorf("chunks: %+v", chunks)
		}
	})
}

func TestReductionAddsStages(t *testing.T) {
	t.Parallel()
	w := newWorld(nil)
	for _, f := range []events.Fact{
		&eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Name: "map"}, {Name: "sum"}, {Name: "print"}}}},
		&eventv1.StageStarted{Chunks: 100},
		&eventv1.StageStarted{Stage: 1, Chunks: 10, Repeats: true},
		&eventv1.StageStarted{Stage: 2, Chunks: 1},
		&eventv1.PipelineCancelled{},
		&eventv1.PipelineResumed{Template: &eventv1.JobSpec{FuelLimit: 9}},
	} {
		w.write("pipeline-p", f)
	}
	inEveryLayout(t, w, 0, func(t *testing.T, m *Model) {
		p, err := m.Pipeline(t.Context(), "p")
		must(t, err)
		var got strings.Builder
		fmt.Fprint(&got, p.Stages, " stages:")
		for _, s := range p.Progress {
			fmt.Fprintf(&got, " %d=%s/%d/%d", s.Stage, s.Name, s.Chunks, s.Spec.GetTemplate().GetFuelLimit())
		}
		if want := "4 stages: 0=map/100/0 1=sum/10/9 2=sum/1/9 3=print/0/0"; got.String() != want {
			t.Errorf("got  %s\nwant %s", got.String(), want)
		}
	})
}

// BenchmarkFindVerdicts measures one call with 128 keys.
func BenchmarkFindVerdicts(b *testing.B) {
	w := newWorld(nil)
	var keys []jobactor.ReuseKey
	for i := range 40_000 {
		spec := chunkSpec(fmt.Sprint(i))
		keys = append(keys, jobactor.ReuseKeyOf(spec))
		w.writeVerified(events.DeriveEntityID(spec.Input.Sha256), spec)
	}
	m := openFor(b, w.records, filepath.Join(b.TempDir(), "rows.db"), quiet)
	apply(b, m, w.records)
	unknown := make([]jobactor.ReuseKey, 128)
	for i := range unknown {
		unknown[i] = jobactor.ReuseKeyOf(chunkSpec(fmt.Sprint("unknown ", i)))
	}
	for name, keys := range map[string][]jobactor.ReuseKey{"known": keys[:128], "unknown": unknown} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := m.findVerdicts(b.Context(), keys); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
