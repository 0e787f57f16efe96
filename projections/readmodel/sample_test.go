package readmodel

import (
	"bytes"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	pipelineactor "github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func (w *world) writePipeline(facts ...events.Fact) {
	for _, f := range facts {
		w.write("pipeline-p", f)
	}
}

func sampledWorld(stages int) *world {
	w := newWorld(nil)
	spec := &eventv1.PipelineSpec{PrefixedJobs: true, Sample: &eventv1.SampleSpec{}}
	for range stages {
		spec.Stages = append(spec.Stages, &eventv1.StageSpec{})
	}
	w.writePipeline(&eventv1.PipelineSubmitted{Spec: spec}, &eventv1.StageStarted{Chunks: 4})
	return w
}

func settledIn(stage uint32, jobs ...*eventv1.SettledJob) events.Fact {
	return &eventv1.JobsSettled{Stage: stage, Jobs: jobs}
}

func wantChunks(t *testing.T, m *Model, stage uint32, want ...Chunk) {
	t.Helper()
	got, err := m.Chunks(t.Context(), "p", stage, 0, 10)
	must(t, err)
	if d := cmp.Diff(want, got, protocmp.Transform()); d != "" {
		t.Errorf("chunks (-want +got):\n%s", d)
	}
}

func wantReport(t *testing.T, m *Model, want *eventv1.SampleReport) {
	t.Helper()
	rows, _, err := m.Pipelines(t.Context(), PipelineQuery{})
	must(t, err)
	if d := cmp.Diff(want, rows[0].Sample, protocmp.Transform()); d != "" {
		t.Errorf("report (-want +got):\n%s", d)
	}
}

func TestChunksFollowTheirRecomputations(t *testing.T) {
	t.Parallel()
	w := sampledWorld(1)
	first := func(chunk uint32) string { return pipelineactor.ChunkJobID("p", true, 0, chunk) }
	for chunk := range uint32(3) {
		w.writeVerified(first(chunk), chunkSpec("x"))
		w.writePipeline(settledIn(0, &eventv1.SettledJob{Chunk: chunk, Verified: true}))
	}
	w.writePipeline(settledIn(0, &eventv1.SettledJob{Chunk: 3}),
		&eventv1.WorkersDistrusted{Workers: [][]byte{bytes.Repeat([]byte{7}, 32)}}, &eventv1.RecomputationStarted{Chunks: []uint32{0, 1, 2}})
	again := chunkSpec("x")
	again.Recomputation = 1
	w.writeVerified("same", again)
	w.write("job-"+first(0), &eventv1.RefereeDecided{Again: true})
	w.writePipeline(
		&eventv1.RecomputationEnded{Jobs: []*eventv1.SettledJob{{Job: "same", Verified: true}}},
		settledIn(0, &eventv1.SettledJob{Chunk: 1, Job: "second", Corrected: true, Verified: true, Output: blob("also wrong")}),
		settledIn(0, &eventv1.SettledJob{Chunk: 1, Job: "third", Corrected: true, Verified: true, Output: blob("right")}),
		settledIn(0, &eventv1.SettledJob{Chunk: 2, Job: "fails", Corrected: true}),
		settledIn(0, &eventv1.SettledJob{Chunk: 3, Corrected: true, Verified: true, Checked: true, Output: blob("filled")}),
		&eventv1.ChunksChecked{Chunks: []uint32{0}},
	)
	inEveryLayout(t, w, 0, func(t *testing.T, m *Model) {
		wantChunks(t, m, 0,
			Chunk{Chunk: 0, Job: "same", State: verified, Output: blob("out of same")},
			Chunk{Chunk: 1, Job: "third", State: verified, Output: blob("right")},
			Chunk{Chunk: 2, Job: "fails", State: dead},
			Chunk{Chunk: 3, Job: first(3), State: verified, Output: blob("filled")})
		wantVerdicts(t, m, []string{"x"}, "same")
		wantReport(t, m, &eventv1.SampleReport{Chunks: 3, Checked: 2, Wrong: 4, Recomputed: 3, CaughtWorkers: 1, MaxWrongPerMillion: sample.Unbounded})
	})
	final := &eventv1.SampleReport{Chunks: 3, Checked: 3, Sampled: 3, ConfidencePercent: 95}
	w.writePipeline(&eventv1.SampleClosed{Report: final}, &eventv1.StageCompleted{}, &eventv1.PipelineCompleted{})
	inEveryLayout(t, w, 0, func(t *testing.T, m *Model) { wantReport(t, m, final) })
}

func TestRewindDiscardsLaterStages(t *testing.T) {
	t.Parallel()
	w := sampledWorld(3)
	w.writePipeline(
		settledIn(0, &eventv1.SettledJob{Verified: true}),
		&eventv1.SampleClosed{Report: &eventv1.SampleReport{Chunks: 1, Sampled: 1}},
		&eventv1.StageStarted{Stage: 1, Chunks: 3, Repeats: true},
		settledIn(1, &eventv1.SettledJob{}, &eventv1.SettledJob{Chunk: 1, Verified: true, Reused: "r", Output: blob("stale")}),
		&eventv1.ChunksChecked{Stage: 1, Chunks: []uint32{1}},
		&eventv1.StageStarted{Stage: 2, Chunks: 1},
		&eventv1.PipelineRewound{Chunks: 4, Stages: 3},
		&eventv1.StageStarted{Stage: 1, Chunks: 2},
		settledIn(1, &eventv1.SettledJob{Verified: true}),
	)
	w.writeVerified(pipelineactor.ChunkJobID("p", true, 1, 1), chunkSpec("discarded"))
	inEveryLayout(t, w, 0, func(t *testing.T, m *Model) {
		p, err := m.Pipeline(t.Context(), "p")
		must(t, err)
		if p.Stage != 1 || p.Stages != 3 || p.Settled != 1 || p.Failed != 0 || p.Reused != 0 || p.Progress[2].Chunks != 0 {
			t.Errorf("pipeline: %+v", p)
		}
		wantChunks(t, m, 1, Chunk{Job: pipelineactor.ResumedJobID("p", true, 1, 1, 0)}, Chunk{Chunk: 1, Job: pipelineactor.ResumedJobID("p", true, 1, 1, 1)})
		wantReport(t, m, &eventv1.SampleReport{Chunks: 2, MaxWrongPerMillion: sample.Unbounded})
	})
}

func TestConfirmedJobStaysPacked(t *testing.T) {
	t.Parallel()
	w := newWorld(nil)
	w.writeVerified("a", chunkSpec("x"))
	w.write("job-a", &eventv1.RefereeRequested{Again: true, Sample: "p"})
	w.write("job-a", &eventv1.RefereeDecided{Again: true, Confirms: true})
	m := openFor(t, w.records, "", Options{Logger: quiet.Logger, packFrom: 1})
	apply(t, m, w.records)
	packed, err := m.current.readPacked(t.Context(), "a")
	if packed == nil || err != nil {
		t.Errorf("the job is not in a packed row: %v", err)
	}
}
