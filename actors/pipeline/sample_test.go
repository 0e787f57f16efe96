package pipeline_test

import (
	"cmp"
	"slices"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/pipeline/chunkstate"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var drawKey = sample.KeyOf(nil, id, 1)

func withSample(bound uint32) *eventv1.PipelineSpec {
	p := resumable(10, stage(each))
	p.Sample = &eventv1.SampleSpec{MaxWrongPerMillion: bound}
	return p
}

// awaitingSample returns a pipeline whose chunk n has the vote of worker n, and the order of its draw.
func awaitingSample(t *testing.T, bound uint32) (s *story.Story, order []uint32) {
	jobs := verifiedRange(0, 10)
	for _, j := range jobs {
		j.Voters = chunkstate.EncodeVoters([][]byte{workerKey(byte(j.Chunk))})
		order = append(order, j.Chunk)
	}
	slices.SortFunc(order, func(a, b uint32) int { return cmp.Compare(drawKey.Rank(a), drawKey.Rank(b)) })
	return submitted(t, withSample(bound)).
		When(&eventv1.DrawSample{Draw: 1, Commitment: drawKey.Commitment()}).ThenTypes("SampleDrawn").
		When(closeSample()).Nothing().
		When(settle(0, jobs...)).ThenTypes("JobsSettled"), order
}

func closeSample() *eventv1.CloseSample { return &eventv1.CloseSample{Key: drawKey[:]} }

func confirm(chunks ...uint32) *eventv1.RecordChecks {
	c := new(eventv1.RecordChecks)
	for _, n := range chunks {
		c.Checks = append(c.Checks, &eventv1.ChunkCheck{Chunk: n, Job: pipeline.ChunkJobID(id, true, 0, n), Output: verified(n).Output})
	}
	return c
}

func TestSampleEndsAtTheFirstUncheckedChunk(t *testing.T) {
	s, order := awaitingSample(t, 0)
	d, _ := s.When(confirm(slices.Delete(order, 3, 4)...)).ThenTypes("ChunksChecked").
		When(&eventv1.CloseSample{Key: make([]byte, 32)}).Nothing().
		When(closeSample()).ThenTypes("SampleClosed", "StageCompleted", "PipelineCompleted").Outcome()
	if r := d.Facts[0].(*eventv1.SampleClosed).Report; r.Checked != 9 || r.Sampled != 3 || r.MaxWrongPerMillion != 600_000 {
		t.Errorf("report: %v", r)
	}
}

func TestPipelineWaitsForItsBound(t *testing.T) {
	s, order := awaitingSample(t, 600_000)
	s.When(&eventv1.CloseSample{}).Nothing().
		When(confirm(order[:2]...)).When(closeSample()).Nothing().
		When(confirm(order[2])).When(closeSample()).ThenTypes("SampleClosed", "StageCompleted", "PipelineCompleted")
}

func TestWrongResultMakesTheDrawVoid(t *testing.T) {
	s, order := awaitingSample(t, 0)
	checks := confirm(order[:5]...)
	checks.Checks[0].Output = ref(7)
	s.When(checks).ThenTypes("ChunksChecked", "JobsSettled").When(closeSample()).Nothing()
}

func TestRepeatedRequestCannotAddABound(t *testing.T) {
	submitted(t, withSample(0)).When(&eventv1.SubmitPipeline{Spec: withSample(1000)}).Refuses(pipeline.ErrRequestConflict)
	submitted(t, resumable(10, stage(each))).When(&eventv1.SubmitPipeline{Spec: withSample(0)}).Replies(pipeline.SubmitReply{ID: id, Existing: true})
}

// recomputing returns a pipeline that computes chunk 4 again, and the job that does so.
func recomputing(t *testing.T) (*story.Story, string) {
	s, _ := awaitingSample(t, 0)
	d, _ := s.When(&eventv1.DistrustWorkers{Workers: [][]byte{workerKey(4)}}).
		When(&eventv1.CloseSample{}).Nothing().
		When(&eventv1.RecomputeChunks{Chunks: []uint32{3, 4, 4, 99}}).Then(&eventv1.RecomputationStarted{Chunks: []uint32{4}}).Outcome()
	return s, pipeline.React(*stateOf(s), d.Facts)[0].(actors.RecomputeChunks).Jobs[0].Job
}

func TestRecomputationIsCancelledWhenItIsNotNeeded(t *testing.T) {
	s, job := recomputing(t)
	s.When(confirm(4)).Effects(actors.CancelJobs{Pipeline: id, Jobs: []string{job}, Reason: "the referee has computed the chunk"})
	s, job = recomputing(t)
	s.When(&eventv1.CancelPipeline{}).Effects(actors.CancelJobs{Pipeline: id, Jobs: []string{job}, Reason: "the pipeline was cancelled"})
}

func TestRecomputationThatFailsCanBeRequeued(t *testing.T) {
	s, job := recomputing(t)
	failure := &eventv1.SettledJob{Chunk: 4, Job: job, Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED}
	s.When(settle(0, failure)).ThenTypes("JobsSettled", "PipelineFailed").
		When(settle(0, verified(4))).Nothing(). // The first job repeats its false verdict.
		When(settle(0, from(job, open(4, 2)))).ThenTypes("ChunksReopened", "PipelineResumed").
		When(settle(0, from(job, inRound(2, verified(4))))).ThenTypes("JobsSettled").
		When(&eventv1.CloseSample{}).ThenTypes("SampleClosed", "StageCompleted", "PipelineCompleted")
}

// The discarded stage had another input, so its late reports must not settle the stage when it runs again.
func TestRewindIgnoresTheDiscardedStage(t *testing.T) {
	p := resumable(1, stage(each), stage(each))
	p.Sample = new(eventv1.SampleSpec)
	start := func(rewinds uint32) *eventv1.StartStage {
		return &eventv1.StartStage{Stage: 1, Manifest: ref(rewinds), Chunks: 1, Rewinds: rewinds}
	}
	current := reusing(verified(0))
	current.Resumption = 1
	submitted(t, p).When(settle(0, verified(0))).When(&eventv1.CloseSample{}).When(start(0)).
		When(settle(0, corrected(0, 7))).ThenTypes("PipelineRewound", "JobsSettled").
		Effects(actors.CancelChunks{Pipeline: id, Stage: 1, To: 1, Prefixed: true, Reason: "an earlier stage of the pipeline had a wrong output"}).
		When(&eventv1.CloseSample{}).ThenTypes("SampleClosed", "StageCompleted").
		When(start(0)).Nothing().
		When(start(1)).ThenTypes("StageStarted").
		When(settle(1, verified(0), reusing(verified(0)))).Nothing().
		When(settle(1, current)).ThenTypes("JobsSettled")
}

func TestRewindKeepsTheLimitsOfAResumption(t *testing.T) {
	p := resumable(1, stage(each), stage(each))
	p.Sample = new(eventv1.SampleSpec)
	start := func(rewinds uint32) *eventv1.StartStage {
		return &eventv1.StartStage{Stage: 1, Manifest: ref(rewinds), Chunks: 1, Rewinds: rewinds}
	}
	raised := stage(each).Template
	raised.FuelLimit = 999_999
	s := submitted(t, p).When(settle(0, verified(0))).When(&eventv1.CloseSample{}).When(start(0)).
		When(settle(1, dead(0))).When(&eventv1.ResumePipeline{Template: raised}).
		When(settle(0, corrected(0, 7))).ThenTypes("PipelineRewound", "JobsSettled").
		When(&eventv1.CloseSample{}).When(start(1))
	if got := stateOf(s).Work.Template.FuelLimit; got != raised.FuelLimit {
		t.Errorf("the second stage has the limit %d again", got)
	}
}
