package pipeline_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// open returns a report that a job that the pipeline submitted is open again.
func open(chunk, round uint32) *eventv1.SettledJob {
	return &eventv1.SettledJob{Chunk: chunk, Round: round, Open: true}
}

// inRound sets the round of a report.
func inRound(round uint32, j *eventv1.SettledJob) *eventv1.SettledJob {
	j.Round = round
	return j
}

// fromEditedJob marks a report as coming from an edited job that replaces another.
func fromEditedJob(job, replaces string, replaced uint32, j *eventv1.SettledJob) *eventv1.SettledJob {
	j.Job, j.Replaces, j.ReplacedRound = job, replaces, replaced
	return j
}

func reopened(chunks ...*eventv1.ReopenedChunk) *eventv1.ChunksReopened {
	return &eventv1.ChunksReopened{Chunks: chunks}
}

func cancelled(job, why string) actors.Effect {
	return actors.Tell{To: actors.JobAddress(job), Command: &eventv1.Command{Kind: &eventv1.Command_CancelJob{
		CancelJob: &eventv1.CancelJob{By: "pipeline", Reason: why},
	}}}
}

var (
	own    = pipeline.JobID(id, 0, 1) // the job of chunk 1
	first  = events.DeriveEntityID([]byte("first edit"))
	second = events.DeriveEntityID([]byte("second edit"))
)

const supersededReason = "the pipeline no longer needs this job for its chunk"

// pipelineWithHole returns a running pipeline of three chunks, of which chunk 1 has failed.
func pipelineWithHole(t *testing.T) *story.Story {
	p := spec(3, stage(each))
	p.MaxFailures = 1
	return submitted(t, p).When(settle(0, dead(1), verified(0)))
}

func TestStageWaitsForARequeuedJob(t *testing.T) {
	s := pipelineWithHole(t)
	s.When(settle(0, open(1, 2))).Then(reopened(&eventv1.ReopenedChunk{Chunk: 1, Job: own, Round: 2, Hole: true})).Effects()
	s.When(settle(0, open(1, 2))).Nothing()
	s.When(settle(0, dead(1))).Nothing() // from the previous round
	s.When(settle(0, verified(2))).ThenTypes("JobsSettled")
	if st := s.State().(pipeline.State); st.Settled != 2 || st.Failures != 0 || st.Phase != pipeline.Running {
		t.Errorf("%d settled, %d failures, %s", st.Settled, st.Failures, st.Phase)
	}
	s.Reloaded(actors.SubmitChunks{Pipeline: id, Spec: s.State().(pipeline.State).Spec, Work: stage(each), Manifest: ref(999), From: 1, To: 2})
	s.When(settle(0, inRound(2, verified(1)))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
	if n := len(s.State().(pipeline.State).Results.Output(1).GetSha256()); n != 32 {
		t.Error("the hole is not filled")
	}
}

func TestRequeuedJobIsDeadLetteredAgain(t *testing.T) {
	s := pipelineWithHole(t).When(settle(0, open(1, 2)))
	s.When(settle(0, inRound(2, dead(1)))).ThenTypes("JobsSettled")
	s.When(settle(0, open(1, 2))).Nothing() // late
	s.When(settle(0, open(1, 3), dead(2))).ThenTypes("ChunksReopened", "JobsSettled")
	s.When(settle(0, inRound(3, dead(1)))).ThenTypes("JobsSettled", "PipelineFailed")
}

// TestReportsOutOfOrder covers a job's outcome that arrives before the report of its reopening, or
// in the same batch.
func TestReportsOutOfOrder(t *testing.T) {
	s := pipelineWithHole(t)
	s.When(settle(0, inRound(2, dead(1)))).Then(
		reopened(&eventv1.ReopenedChunk{Chunk: 1, Job: own, Round: 2, Hole: true}),
		&eventv1.JobsSettled{Jobs: []*eventv1.SettledJob{dead(1)}},
	)
	s.When(settle(0, open(1, 2))).Nothing()
	s.When(settle(0, open(1, 3), inRound(3, verified(1)), open(1, 2))).ThenTypes("ChunksReopened", "JobsSettled")

	// The requeue arrives in the same batch as the dead letter before it, so the chunk never
	// becomes a hole.
	p := spec(2, stage(each))
	quick := submitted(t, p).When(settle(0, dead(0), &eventv1.SettledJob{Chunk: 0, Round: 2, Open: true}))
	quick.Then(reopened(&eventv1.ReopenedChunk{Chunk: 0, Job: pipeline.JobID(id, 0, 0), Round: 2}))
	quick.When(settle(0, dead(0))).Nothing().IsDone(false)
}

func TestEditedJobTakesTheChunk(t *testing.T) {
	s := pipelineWithHole(t)
	s.When(settle(0, fromEditedJob(first, own, 1, open(1, 0)))).
		Then(reopened(&eventv1.ReopenedChunk{Chunk: 1, Job: first, Round: 1, Hole: true})).Effects()
	p := s.State().(pipeline.State).Spec
	s.Reloaded(
		actors.SubmitChunks{Pipeline: id, Spec: p, Work: p.Stages[0], Manifest: ref(999), From: 1, To: 3},
		actors.Tell{To: actors.JobAddress(first), Command: &eventv1.Command{Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}}}},
	)
	// The discarded job responds to the repeated submission.
	s.When(settle(0, dead(1), verified(2))).ThenTypes("JobsSettled")
	s.When(settle(0, verified(1))).Nothing() // The discarded job no longer holds the claim to the chunk.
	s.When(settle(0, fromEditedJob(first, own, 1, inRound(2, open(1, 2))))).ThenTypes("ChunksReopened")
	s.When(settle(0, fromEditedJob(second, first, 2, open(1, 0)))).ThenTypes("ChunksReopened")
	s.When(settle(0, fromEditedJob(first, own, 1, inRound(2, dead(1))))).Nothing()
	s.When(settle(0, fromEditedJob(second, first, 2, verified(1)))).ThenTypes("JobsSettled", "StageCompleted", "PipelineCompleted")
}

func TestOneJobClaimsAChunk(t *testing.T) {
	// One operator requeues the dead letter while another edits it. The job whose report arrives
	// first wins.
	requeued := pipelineWithHole(t).When(settle(0, open(1, 2)))
	requeued.When(settle(0, fromEditedJob(first, own, 1, open(1, 0)))).Then().Effects(cancelled(first, supersededReason))
	edited := pipelineWithHole(t).When(settle(0, fromEditedJob(first, own, 1, open(1, 0))))
	edited.When(settle(0, open(1, 2))).Then().Effects(cancelled(own, supersededReason))
	edited.When(settle(0, fromEditedJob(second, own, 1, open(1, 0)))).Then().Effects(cancelled(second, supersededReason))

	done := pipelineWithHole(t).When(settle(0, open(1, 2))).When(settle(0, inRound(2, verified(1))))
	done.When(settle(0, fromEditedJob(first, own, 2, open(1, 0)))).Then().Effects(cancelled(first, supersededReason))
}

func TestJobReopenedAfterItsStageIsCancelled(t *testing.T) {
	p := spec(2, stage(each), stage(each))
	p.MaxFailures = 1
	s := submitted(t, p).When(settle(0, verified(0), dead(1)))
	over := "the pipeline's stage has ended"
	s.When(settle(0, open(1, 2))).Then().Effects(cancelled(own, over)) // The pipeline is gathering.
	s.When(&eventv1.StartStage{Stage: 1, Manifest: ref(50), Chunks: 1})
	s.When(settle(0, open(1, 2))).Then().Effects(cancelled(own, over))
	s.When(settle(0, fromEditedJob(first, own, 1, open(1, 0)))).Then().Effects(cancelled(first, over))
	s.When(settle(1, verified(0))).IsDone(true)
	s.When(settle(0, open(1, 2))).Then().Effects(cancelled(own, "the pipeline has ended"))
	s.When(settle(0, dead(1))).Nothing().Effects()
}

func TestCancelReachesEditedJobs(t *testing.T) {
	s := pipelineWithHole(t).When(settle(0, fromEditedJob(first, own, 1, open(1, 0))))
	recall := []actors.Effect{
		actors.CancelChunks{Pipeline: id, From: 1, To: 3, Reason: "the pipeline was cancelled"},
		cancelled(first, "the pipeline was cancelled"),
	}
	s.When(&eventv1.CancelPipeline{By: "ada"}).ThenTypes("PipelineCancelled").Effects(recall...).Reloaded(recall...)
}

func TestMalformedReports(t *testing.T) {
	s := pipelineWithHole(t)
	odd := verified(1)
	odd.Open = true
	for _, j := range []*eventv1.SettledJob{odd, fromEditedJob("not an id", own, 1, open(1, 0)), fromEditedJob(first, "x", 1, open(1, 0))} {
		s.When(settle(0, j)).Refuses(pipeline.ErrInvalid)
	}
	s.When(settle(0, open(200, 2))).Nothing().Effects() // no such chunk
	for _, c := range []*eventv1.ReopenedChunk{{Chunk: 1 << 31, Job: own, Round: 1}, {Job: "x", Round: 1}, {Job: own}, nil} {
		if err := pipeline.EntityType.Open(id).Evolve(reopened(c)); err == nil {
			t.Errorf("Evolve accepted %v", c)
		}
	}
}
