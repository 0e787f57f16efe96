package pipeline_test

import (
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/story"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const dayUs = 24 * 60 * 60 * 1_000_000

func part(manifest, chunks uint32) *eventv1.ChunkPart {
	return &eventv1.ChunkPart{Manifest: ref(manifest), Chunks: chunks}
}

// streamed returns a pipeline that was submitted at time 1 with the first chunks of its input.
func streamed(t *testing.T, chunks uint32) (*story.Story, *eventv1.PipelineSpec) {
	p := spec(chunks, stage(each))
	p.MoreChunks = true
	return story.Of(t, &pipeline.EntityType, id).At(1).When(&eventv1.SubmitPipeline{Spec: p}), p
}

func inputTimer(atUs int64) actors.Arm {
	return actors.Arm{
		AtUs: story.Start + atUs, LongestMs: dayUs / 1000,
		Command: &eventv1.Command{Kind: &eventv1.Command_ExpireInput{ExpireInput: &eventv1.ExpireInput{}}},
	}
}

func TestStageWaitsForTheEndOfItsInput(t *testing.T) {
	s, p := streamed(t, 2)
	s.Effects(inputTimer(1+dayUs), actors.SubmitChunks{Pipeline: id, Spec: p, Work: p.Stages[0], Manifest: ref(999), To: 2})
	s.When(settle(0, verified(0), verified(1))).ThenTypes("JobsSettled").IsDone(false)

	s.At(5).When(&eventv1.AddChunks{First: 2, Part: part(7, 1), More: true})
	s.Then(&eventv1.ChunksAdded{Part: part(7, 1), InputDeadlineUs: story.Start + 5 + dayUs})
	third := actors.SubmitChunks{Pipeline: id, Spec: p, Work: p.Stages[0], Manifest: ref(7), First: 2, From: 2, To: 3}
	s.Effects(inputTimer(5+dayUs), third).Reloaded(third, inputTimer(5+dayUs))
	s.When(settle(0, verified(2))).ThenTypes("JobsSettled")

	s.When(&eventv1.AddChunks{First: 3}).ThenTypes("ChunksAdded", "StageCompleted", "PipelineCompleted")
	s.Effects(actors.Disarm{}).IsDone(true)
}

func TestRepeatedChunksAreAddedOnce(t *testing.T) {
	s, _ := streamed(t, 2)
	second, last := &eventv1.AddChunks{First: 2, Part: part(7, 3), More: true}, &eventv1.AddChunks{First: 5, Part: part(8, 1)}
	s.When(second).ThenTypes("ChunksAdded")
	s.When(second).Nothing()
	for _, c := range []*eventv1.AddChunks{
		{First: 2, Part: part(9, 3), More: true}, // other content
		{First: 2, Part: part(7, 3)},             // the same content, as the end
		{First: 3, Part: part(7, 2), More: true}, // an overlap
		{First: 6, Part: part(8, 1)},             // a gap
		{First: 4},
	} {
		s.When(c).Refuses(pipeline.ErrInputConflict)
	}
	s.When(&eventv1.AddChunks{First: 5, More: true}).Refuses(pipeline.ErrInvalid)
	s.When(last).ThenTypes("ChunksAdded")
	s.When(settle(0, verifiedRange(0, 6)...)).IsDone(true)
	s.When(second).Nothing()
	s.When(last).Nothing()
	s.When(&eventv1.AddChunks{First: 6}).Nothing()
	s.When(&eventv1.AddChunks{First: 6, Part: part(9, 1)}).Refuses(pipeline.ErrInputConflict)
}

func TestInputIsBounded(t *testing.T) {
	s, _ := streamed(t, pipeline.MaxChunks)
	for first := uint32(pipeline.MaxChunks); first < pipeline.MaxStageChunks; first += pipeline.MaxChunks {
		s.When(&eventv1.AddChunks{First: first, Part: part(first, pipeline.MaxChunks), More: true}).ThenTypes("ChunksAdded")
	}
	s.When(&eventv1.AddChunks{First: pipeline.MaxStageChunks, Part: part(1, 1)}).Refuses(pipeline.ErrInvalid)
}

func TestAbandonedInputFailsThePipeline(t *testing.T) {
	s, _ := streamed(t, 1)
	s.At(dayUs).When(&eventv1.ExpireInput{}).Effects(inputTimer(1 + dayUs)).IsDone(false)
	s.At(1 + dayUs).When(&eventv1.ExpireInput{}).ThenTypes("PipelineFailed")
	s.Effects(actors.Disarm{}, actors.CancelChunks{Pipeline: id, To: 1, Reason: "the pipeline failed"})
	s.When(&eventv1.AddChunks{First: 1}).Refuses(pipeline.ErrEnded)
}

func TestLargerWindowSubmitsChunksOfSeveralParts(t *testing.T) {
	s, p := streamed(t, 300)
	s.When(&eventv1.AddChunks{First: 300, Part: part(7, 2000)}).Effects(actors.Disarm{})
	s.When(&eventv1.ChangeWindow{Window: 1000}).Then(&eventv1.WindowChanged{Window: 1000}).Effects(
		actors.SubmitChunks{Pipeline: id, Spec: p, Work: p.Stages[0], Manifest: ref(999), From: 256, To: 300},
		actors.SubmitChunks{Pipeline: id, Spec: p, Work: p.Stages[0], Manifest: ref(7), First: 300, From: 300, To: 1000},
	)
	s.When(&eventv1.ChangeWindow{Window: 1000}).Nothing()
	s.When(settle(0, verifiedRange(0, 127)...)).Effects()
	s.When(settle(0, verified(127))).Effects(actors.SubmitChunks{Pipeline: id, Spec: p, Work: p.Stages[0], Manifest: ref(7), First: 300, From: 1000, To: 1128})

	s.When(&eventv1.ChangeWindow{Window: pipeline.Window}).Effects()
	s.When(settle(0, verifiedRange(128, 900)...)).Effects()
	s.When(&eventv1.ChangeWindow{Window: pipeline.Window - 1}).Refuses(pipeline.ErrInvalid)
	s.When(&eventv1.ChangeWindow{Window: pipeline.MaxWindow + 1}).Refuses(pipeline.ErrInvalid)
}

func TestLaterStageStartsWithAllItsParts(t *testing.T) {
	p := spec(3, stage(each), stage(each))
	s := submitted(t, p).When(settle(0, verifiedRange(0, 3)...))
	s.When(&eventv1.StartStage{Stage: 1, Manifest: ref(7), Chunks: 2, Further: []*eventv1.ChunkPart{part(8, 2)}}).Refuses(pipeline.ErrInvalid)
	s.When(&eventv1.StartStage{Stage: 1, Manifest: ref(7), Chunks: 2, Further: []*eventv1.ChunkPart{part(8, 1)}})
	s.ThenTypes("StageStarted", "ChunksAdded").Effects(
		actors.SubmitChunks{Pipeline: id, Spec: p, Stage: 1, Work: p.Stages[1], Manifest: ref(7), To: 2},
		actors.SubmitChunks{Pipeline: id, Spec: p, Stage: 1, Work: p.Stages[1], Manifest: ref(8), First: 2, From: 2, To: 3},
	)
}

func TestWindowFor(t *testing.T) {
	for _, c := range []struct {
		name                     string
		current                  uint32
		credits, replicas, limit int
		want                     uint32
	}{
		{"no workers", 256, 0, 2, 1e5, 256},
		{"a large fleet", 256, 20_000, 2, 1e5, 12_628},
		{"single replicas", 256, 20_000, 1, 1e5, 25_128},
		{"a few more workers", 12_628, 20_500, 2, 1e5, 12_628},
		{"a few workers less", 12_628, 15_000, 2, 1e5, 12_628},
		{"most workers have left", 12_628, 1000, 2, 1e5, 753},
		{"the memory bound", 256, 1e6, 2, 1e5, 100_000},
		{"other pipelines need memory", 100_000, 1e6, 2, 90_000, 90_000},
		{"very many pipelines", 1000, 1e6, 2, 3, 256},
	} {
		if got := pipeline.WindowFor(c.current, c.credits, c.replicas, c.limit); got != c.want {
			t.Errorf("%s: window %d, want %d", c.name, got, c.want)
		}
	}
}

func TestPrefixedJobIDsShareOnlyTheirPrefix(t *testing.T) {
	first, seen := pipeline.ChunkJobID(id, true, 0, 0), map[string]bool{}
	for chunk := range uint32(1000) {
		job := pipeline.ChunkJobID(id, true, chunk%2, chunk)
		if events.CheckEntityID(job) != nil || job[:4] != first[:4] || seen[job[:10]] {
			t.Fatalf("chunk %d has the job %s, and chunk 0 has %s", chunk, job, first)
		}
		seen[job[:10]] = true
	}
	if other := pipeline.ChunkJobID(first, true, 0, 0); other[:4] == first[:4] {
		t.Errorf("two pipelines have the prefix %s", first[:4])
	}
}

// The host may have set the timer from a state that it then found to be outdated.
func TestReloadCancelsTheTimerOfACompleteInput(t *testing.T) {
	s, p := streamed(t, 1)
	s.When(&eventv1.AddChunks{First: 1}).Reloaded(actors.SubmitChunks{Pipeline: id, Spec: p, Work: p.Stages[0], Manifest: ref(999), To: 1}, actors.Disarm{})
	s.When(settle(0, verified(0))).IsDone(true).Reloaded(actors.Disarm{})
}
