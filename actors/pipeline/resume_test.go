package pipeline_test

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/soaktest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

var otherJob = events.DeriveEntityID([]byte("a job of another pipeline"))

// resumable returns a spec as the current release submits it.
func resumable(chunks uint32, stages ...*eventv1.StageSpec) *eventv1.PipelineSpec {
	p := spec(chunks, stages...)
	p.PrefixedJobs = true
	return p
}

func from(job string, j *eventv1.SettledJob) *eventv1.SettledJob {
	j.Job = job
	return j
}

func reusing(j *eventv1.SettledJob) *eventv1.SettledJob {
	j.Reused = otherJob
	return j
}

func stateOf(s *story.Story) *pipeline.State { return new(s.State().(pipeline.State)) }

func TestResumptionRetriesWhatIsNotVerified(t *testing.T) {
	p := resumable(3, stage(each))
	s := submitted(t, p)
	s.When(&eventv1.ResumePipeline{}).Refuses(pipeline.ErrNotResumable)
	s.When(settle(0, verified(0), dead(1))).ThenTypes("JobsSettled", "PipelineFailed")
	cancelled := &eventv1.SettledJob{Chunk: 2}
	s.When(settle(0, cancelled)).Nothing()

	work := stage(each)
	work.Template.FuelLimit = 9000
	s.When(&eventv1.ResumePipeline{By: "ada", Template: work.Template}).ThenTypes("PipelineResumed")
	again := actors.SubmitChunks{Pipeline: id, Spec: p, Work: work, Resumption: 1, Reuse: true, MayExist: true, Manifest: ref(999), From: 1, To: 3}
	discard := actors.DiscardJobs{
		Pipeline: id,
		Jobs:     []string{pipeline.ChunkJobID(id, true, 0, 1)},
		By:       "ada",
		Reason:   "the pipeline was resumed, and retries the chunk",
	}
	s.Effects(discard, again).Reloaded(discard, again)
	s.When(&eventv1.ResumePipeline{By: "ada"}).Nothing() // a repetition
	s.When(settle(0, dead(1), cancelled)).Nothing()      // the old jobs report again

	second := func(chunk uint32) *eventv1.SettledJob {
		return from(pipeline.ResumedJobID(id, true, 1, 0, chunk), verified(chunk))
	}
	s.When(settle(0, second(1), second(2))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
	s.When(settle(0, corrected(0, 7))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
	s.When(settle(0, corrected(1, 7))).Nothing() // Its old job has not supplied the chunk's output.
}

func TestStoppedPipelineKeepsItsOutputsUpToDate(t *testing.T) {
	s := submitted(t, resumable(2, stage(each)))
	s.When(&eventv1.CancelPipeline{})
	s.When(settle(0, verified(0), verified(1))).ThenTypes("JobsSettled").Effects()
	s.When(settle(0, corrected(1, 7))).ThenTypes("JobsSettled")
	s.When(&eventv1.ResumePipeline{}).ThenTypes("PipelineResumed", "StageCompleted", "PipelineCompleted")
	if got := stateOf(s).Outputs(); !proto.Equal(got[1], ref(7)) {
		t.Errorf("outputs %v, want the corrected one last", got)
	}
}

func TestResumptionIsRefused(t *testing.T) {
	incomplete := resumable(1, stage(each))
	incomplete.MoreChunks = true
	for _, p := range []*eventv1.PipelineSpec{spec(1, stage(each)), incomplete} {
		submitted(t, p).When(&eventv1.CancelPipeline{}).When(&eventv1.ResumePipeline{}).Refuses(pipeline.ErrNotResumable)
	}

	p := resumable(2, stage(each), stage(each))
	p.MaxFailures = 1
	s := submitted(t, p).When(settle(0, verified(0), dead(1))).When(&eventv1.StartStage{Stage: 1, Manifest: ref(5), Chunks: 1})
	s.When(&eventv1.CancelPipeline{})
	s.When(&eventv1.ResumePipeline{}).Refuses(pipeline.ErrInvalid) // The hole in the first stage stays.
	s.When(&eventv1.ResumePipeline{MaxFailures: 1, Template: &eventv1.JobSpec{}}).Refuses(pipeline.ErrInvalid)
	s.When(settle(0, corrected(0, 7))).ThenTypes("PipelineFailed")
	s.When(&eventv1.ResumePipeline{MaxFailures: 1}).Refuses(pipeline.ErrNotResumable)
}

func TestEditResumesFailedPipelineAndKeepsOtherHoles(t *testing.T) {
	s := submitted(t, resumable(3, stage(each)))
	s.When(settle(0, dead(0), dead(1))).ThenTypes("JobsSettled", "PipelineFailed")
	edit := func(j *eventv1.SettledJob) *eventv1.SettledJob {
		j.Replaces, j.ReplacedRound = pipeline.ChunkJobID(id, true, 0, j.Chunk), 1
		return from(events.DeriveEntityID([]byte(j.Replaces)), j)
	}
	s.When(settle(0, edit(&eventv1.SettledJob{Open: true}))).ThenTypes("ChunksReopened", "PipelineResumed")
	s.When(settle(0, edit(verified(0)))).ThenTypes("JobsSettled")
	s.When(settle(0, reusing(verified(2)))).ThenTypes("JobsSettled", "PipelineFailed")
	s.When(settle(0, edit(verified(1)))).ThenTypes("ChunksReopened", "JobsSettled", "PipelineResumed", "StageCompleted", "PipelineCompleted")
}

func TestReusedVerdictSettlesChunkAndCanBeCorrected(t *testing.T) {
	s := submitted(t, resumable(2, stage(each)))
	s.When(settle(0, reusing(verified(0)))).Then(&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{reusing(verified(0))}})
	s.When(settle(0, verified(1))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
	s.When(settle(0, reusing(corrected(1, 7)))).Nothing() // That chunk was computed.
	s.When(settle(0, reusing(corrected(0, 7)))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
	s.When(settle(0, reusing(asCorrection(dead(0))))).ThenTypes("JobsSettled", "PipelineFailed")
	s.When(settle(0, reusing(verified(0)))).Nothing() // The first report arrives again.
	s.When(&eventv1.ResumePipeline{}).Effects(actors.SubmitChunks{
		Pipeline: id, Spec: stateOf(s).Spec, Work: stage(each), Resumption: 1, Reuse: true, MayExist: true, Manifest: ref(999), To: 1,
	})
	s.When(settle(0, reusing(asCorrection(dead(0))))).Nothing() // The job was loaded again.
}

func TestRepeatedCorrectionDoesNotFailALaterStage(t *testing.T) {
	s := submitted(t, resumable(2, stage(each), stage(each)))
	s.When(settle(0, verified(0))).When(settle(0, asCorrection(verified(0)), reusing(corrected(1, 8)))).ThenTypes("JobsSettled", "StageCompleted")
	s.When(settle(0, asCorrection(verified(0)), reusing(corrected(1, 8)))).Nothing()
	s.When(settle(0, corrected(1, 9))).ThenTypes("PipelineFailed")
}

// TestEveryPipelineCanBeResumedToItsEnd fails, cancels, edits and resumes a pipeline in random order,
// while reports are reordered and lost. No output is ever lost, and resumptions complete the pipeline.
func TestEveryPipelineCanBeResumedToItsEnd(t *testing.T) {
	soaktest.SkipShort(t)
	rapid.Check(t, func(rt *rapid.T) {
		work := stage(each)
		work.Policy.Redundancy, work.Policy.Margin = 1, 1
		p := resumable(rapid.Uint32Range(1, 4).Draw(rt, "chunks"), work)
		p.NoReuse = rapid.Bool().Draw(rt, "no reuse")
		g, kept := newSimulation(rt, p), map[uint32]*eventv1.BlobRef{}
		for range rapid.IntRange(0, 40).Draw(rt, "steps") {
			switch rapid.IntRange(0, 9).Draw(rt, "user") {
			case 0:
				_ = g.do(actors.PipelineAddress(id), &eventv1.CancelPipeline{})
			case 1, 2:
				_ = g.do(actors.PipelineAddress(id), &eventv1.ResumePipeline{Resumptions: g.pipeline().Resumptions})
			default:
				g.step()
			}
			g.checkKept(kept)
		}
		for round := 0; g.pipeline().Phase != pipeline.Completed; round++ {
			if round == 10 {
				rt.Fatalf("the pipeline is still %s\n%s", g.pipeline().Phase, g.scene.Transcript())
			}
			_ = g.do(actors.PipelineAddress(id), &eventv1.ResumePipeline{Resumptions: g.pipeline().Resumptions})
			for _, open := range g.in(job.Open) {
				if g.job(open).Phase == job.Open {
					g.endJob(open, true)
				}
			}
			for len(g.pending[0]) > 0 {
				g.deliver(true)
			}
		}
		g.checkKept(kept)
		if len(kept) != int(p.Chunks) {
			rt.Fatalf("completed with %d of %d outputs", len(kept), p.Chunks)
		}
	})
}

// checkKept checks that the outputs seen before are unchanged, and that each new one is the verdict of
// a job for its chunk.
func (g *simulation) checkKept(kept map[uint32]*eventv1.BlobRef) {
	s := g.pipeline()
	for chunk := range s.Chunks {
		output := s.Results.Output(chunk)
		if had := kept[chunk]; had != nil && !proto.Equal(had, output) {
			g.t.Fatalf("chunk %d has lost its output", chunk)
		}
		if output == nil {
			continue
		}
		if !slices.ContainsFunc(g.in(job.Verified), func(j string) bool {
			return g.job(j).Spec.Chunk == chunk && proto.Equal(g.job(j).Verdict.Output, output)
		}) {
			g.t.Fatalf("no job has verified the output of chunk %d", chunk)
		}
		kept[chunk] = output
	}
}

func TestEndedPipelineCancelsARequeuedJobThatArrivesWithAnOutcome(t *testing.T) {
	p := resumable(2, stage(each))
	p.MaxFailures = 1
	cancel := cancelled(pipeline.ChunkJobID(id, true, 0, 1), supersededReason)

	s := submitted(t, p).When(settle(0, dead(1))).When(&eventv1.CancelPipeline{})
	s.When(settle(0, verified(0), open(1, 2))).Effects(cancel)

	s = submitted(t, p).When(settle(0, verified(0), dead(1))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
	s.When(settle(0, corrected(0, 7), open(1, 2))).Effects(cancel)
}

func TestCompletedPipelineRetriesOnlyOmittedChunks(t *testing.T) {
	p := resumable(2, stage(each))
	p.MaxFailures = 1
	resume := &eventv1.ResumePipeline{MaxFailures: 1}
	submitted(t, p).When(settle(0, verified(0), verified(1))).When(resume).Refuses(pipeline.ErrNotResumable)
	submitted(t, p).When(settle(0, verified(0), dead(1))).When(resume).ThenTypes("PipelineResumed")
}
