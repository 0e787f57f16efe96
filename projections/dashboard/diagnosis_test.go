package dashboard

import (
	"context"
	"errors"
	"image/color"
	"log/slog"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const hostileStderr = "first line\n<script>secret</script>\u202e\n"

// causeWithPath has the same text as hostileStderr, so one assertion covers both.
const causeWithPath = "exit status 3, after writing to /first line failed: only /tmp is writable"

var readers = tokens{"viewer": {Name: "vic", Role: RoleViewer}, "operator": {Name: "olga", Role: RoleOperator}}

// failAllTasks makes every outstanding task trap with a diagnosis.
func (w *simulator) failAllTasks() {
	for len(w.tasks) > 0 {
		w.returnResult(w.removeTask(0), nil, func(c *eventv1.ReturnResult) {
			c.Status, c.Diagnosis = eventv1.ResultStatus_RESULT_STATUS_TRAP, &eventv1.Diagnosis{Cause: causeWithPath, Stderr: hostileStderr}
		})
	}
	w.settlePipelines()
}

// appendFacts appends facts to a stream without asking its entity.
func (w *simulator) appendFacts(t *testing.T, to actors.Address, facts ...events.Fact) {
	t.Helper()
	drafts, err := events.Encode(events.Origin{ID: w.newCommandID()}, facts)
	if err == nil {
		_, err = w.log.Append(t.Context(), to.Stream(), events.Any, drafts...)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestDeadLetterPageShowsDiagnosis(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) { d.Access = readers })
	id := s.sim.submit(nil)
	s.sim.failAllTasks()
	s.login("operator")
	page := s.expectText(linkDeadLetter(id), causeWithPath, "[U+202E]")
	expectAbsent(t, page, "<script>secret")

	// A discarded job's results are no longer secret, but its standard error is still content.
	s.sim.mustExecute(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_DiscardJob{DiscardJob: &eventv1.DiscardJob{By: "ann", Reason: "bad"}}})
	s.login("viewer")
	for _, path := range []string{linkDeadLetter(id), linkRecord(actors.JobAddress(id).Stream(), 1), linkRecord(actors.SlotAddress(id, 0).Stream(), 1)} {
		expectAbsent(t, s.expectText(path, "exit status 3"), "first line")
	}
}

func TestPipelinePageListsFailedChunks(t *testing.T) {
	t.Parallel()
	s := newFixture(t, func(d *Deps) {
		d.Access, d.Logger = readers, slog.New(slog.DiscardHandler)
		d.FailedChunks = func(_ context.Context, req *operatorv1.ListFailedChunksRequest) (*operatorv1.ListFailedChunksResponse, error) {
			switch req.PageToken {
			case "":
				return &operatorv1.ListFailedChunksResponse{NextPageToken: "second", Chunks: []*operatorv1.FailedChunk{{
					Origin: "<i>cat.png", Job: chunkJob(req.Id, 0, 0), Reason: eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED,
					Cause: causeWithPath, Stderr: hostileStderr,
				}}}, nil
			case "second":
				return &operatorv1.ListFailedChunksResponse{Chunks: []*operatorv1.FailedChunk{{Chunk: 1, Origin: "lines 8 to 9", Job: "j"}}}, nil
			}
			return nil, errors.New("bad page token")
		}
	})
	id := s.sim.pipeline("numbers", [][]byte{{1}, {2}}, nil)
	s.sim.failAllTasks()
	s.login("operator")
	page := s.expectText(linkPipeline(id), "2 chunks", "Chunk 0 of stage 1", "cat.png", causeWithPath, "[U+202E]")
	expectAbsent(t, page, "<i>cat", "<script>secret")
	s.expectPage(linkPipeline(id), linkDeadLetter(chunkJob(id, 0, 0)), "?after=second")
	s.expectText(linkPipeline(id)+"?after=second", "lines 8 to 9", "cancelled")
	s.expectText(linkPipeline(id)+"?after=junk", "could not be listed")
	s.login("viewer")
	expectAbsent(t, s.expectText(linkPipeline(id), "cat.png", "exit status 3"), "first line")
}

// The second pipeline reuses all tiles of the first but one, which it computes after a resumption.
func TestImageOfReusedAndResumedChunks(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	w := s.sim
	first := w.tiledPipeline()
	w.runAllTasks()
	s.waitForModel()
	p, err := s.model.Pipeline(t.Context(), first)
	if err != nil {
		t.Fatal(err)
	}
	chunks, err := s.model.Chunks(t.Context(), first, 0, 0, 100)
	if err != nil {
		t.Fatal(err)
	}
	id, settled := events.DeriveEntityID([]byte("second")), new(eventv1.JobsSettled)
	for _, c := range chunks[1:] {
		settled.Jobs = append(settled.Jobs, &eventv1.SettledJob{Chunk: c.Chunk, Verified: true, Output: c.Output, Reused: c.Job})
		w.appendFacts(t, actors.JobAddress(c.Job), &eventv1.VerdictReused{Pipeline: id, Chunk: c.Chunk})
	}
	w.appendFacts(t, actors.PipelineAddress(id), &eventv1.PipelineSubmitted{Spec: p.Spec}, &eventv1.StageStarted{Manifest: p.Spec.Manifest, Chunks: p.Chunks},
		settled, &eventv1.PipelineCancelled{}, &eventv1.PipelineResumed{})
	again, spec := actors.JobAddress(events.DeriveEntityID([]byte("again"))), w.spec()
	spec.Input, spec.Pipeline, spec.Resumption = w.put(tileInputs()[0]), id, 1
	w.appendFacts(t, again, &eventv1.JobSubmitted{Spec: spec}, &eventv1.TaskVerified{Output: chunks[0].Output})

	expectAbsent(t, s.expectText(linkPipeline(id), "Running", "Verified 1", "Reused 5", "Reused chunks"), "pipeline resume")
	s.expectPage(linkPipeline(id), linkJob(chunks[5].Job), linkJob(again.ID))
	s.expectText(linkJob(chunks[5].Job), "the verdict was reused for chunk 5")
	s.expectText(linkRecord(actors.PipelineAddress(id).Stream(), 2), "VerdictReused", "settled the chunk")
	img := decodePNG(t, s.get(linkPipeline(id)+"/picture.png"))
	for _, at := range [][2]int{{1, 1}, {39, 29}} {
		if got, want := color.NRGBAModel.Convert(img.At(at[0], at[1])), colourAt(at[0], at[1]); got != want {
			t.Errorf("pixel %v is %v, want %v", at, got, want)
		}
	}
}

func TestPipelinePageShowsLevelsOfReduction(t *testing.T) {
	t.Parallel()
	s := newFixture(t, nil)
	id := events.DeriveEntityID([]byte("reduction"))
	s.sim.appendFacts(t, actors.PipelineAddress(id), &eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{
		{Name: "count"}, {Name: "sum", Feed: eventv1.StageFeed_STAGE_FEED_REDUCE}, {Name: "print"},
	}}})
	for stage, chunks := range []uint32{100, 10, 1} {
		s.sim.appendFacts(t, actors.PipelineAddress(id), &eventv1.StageStarted{Stage: uint32(stage), Chunks: chunks, Repeats: stage == 1})
	}
	s.expectText(linkPipeline(id), "Stage 3 of 4", "sum, level 1", "sum, level 2", "in groups", "print")
}
