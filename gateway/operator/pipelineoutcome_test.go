package operator_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

const (
	completedPipeline = operatorv1.PipelineState_PIPELINE_STATE_COMPLETED
	failedPipeline    = operatorv1.PipelineState_PIPELINE_STATE_FAILED
)

// submitTexts submits a pipeline of echo stages with the given feeds after the first. The origin of each chunk is
// its text with ".txt".
func submitTexts(t *testing.T, w *operatortest.World, spec *eventv1.PipelineSpec, texts string, feeds ...eventv1.StageFeed) *streamedPipeline {
	p := &streamedPipeline{t: t, world: w, alice: dial(w, "alice"), spec: spec}
	for _, feed := range append([]eventv1.StageFeed{0}, feeds...) {
		spec.Stages = append(spec.Stages, &eventv1.StageSpec{Feed: feed, Template: &eventv1.JobSpec{Module: w.Module(t), FuelLimit: 1000}})
	}
	chunks := inputs(strings.Fields(texts)...)
	for _, c := range chunks {
		c.Origin = string(c.Data) + ".txt"
	}
	res, err := p.alice.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{Spec: spec, Inputs: chunks})
	if err != nil {
		t.Fatal(err)
	}
	p.id = res.Id
	return p
}

func (p *streamedPipeline) outcomes(token string) op.PipelineOutcomeServiceClient {
	return op.NewPipelineOutcomeServiceClient(operatortest.Client(token), p.world.URL)
}

// awaitState waits until the pipeline's stage has settled this number of chunks and the pipeline is in the state.
func (p *streamedPipeline) awaitState(state operatorv1.PipelineState, settled uint32) *operatorv1.Pipeline {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), testTimeout)
	defer cancel()
	var last *operatorv1.Pipeline
	for _, err := range p.world.Log.Tail(ctx, 0, events.Filter{Streams: []string{actors.PipelineAddress(p.id).Stream()}}) {
		res, getErr := p.alice.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: p.id})
		if err := errors.Join(err, getErr); err != nil {
			p.t.Fatalf("the pipeline is %v: %v", last, err)
		}
		if last = res.Pipeline; last.State == state && last.Settled == settled {
			break
		}
	}
	return last
}

func (p *streamedPipeline) get(token, query string) (status int, body string) {
	p.t.Helper()
	res, err := operatortest.Client(token).Get(p.world.URL + "/api/pipelines/" + p.id + "/output" + query)
	if err != nil {
		p.t.Fatal(err)
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return res.StatusCode, string(data)
}

func (p *streamedPipeline) wantOutput(query, want string) {
	p.t.Helper()
	if status, body := p.get("alice", query); status != http.StatusOK || body != want {
		p.t.Errorf("output%s: %d %q, want %q", query, status, body, want)
	}
}

func hasInput(t actors.Task, text string) bool {
	return [32]byte(t.Spec.Input.Sha256) == sha256.Sum256([]byte(text))
}

// failAfterOthers runs a pipeline of three chunks until the second has failed it.
func failAfterOthers(t *testing.T) *streamedPipeline {
	w := operatortest.Start(t, configWithTokens())
	w.Do(func(w *operatortest.World, task actors.Task) {
		if hasInput(task, "bad") {
			operatortest.Hold(w, task)
		} else {
			operatortest.Echo(w, task)
		}
	})
	p := submitTexts(t, w, &eventv1.PipelineSpec{}, "a bad c")
	p.awaitState(operatorv1.PipelineState_PIPELINE_STATE_RUNNING, 2)
	w.Release(operatortest.Trap)
	if got := p.awaitState(failedPipeline, 3); !got.Resumable || got.Failed != 1 {
		t.Fatalf("the pipeline is %v", got)
	}
	return p
}

func TestFailedPipelineOffersItsOutputsAndResumes(t *testing.T) {
	p := failAfterOthers(t)
	p.wantOutput("?partial", "ac")
	for _, refused := range []struct {
		token, query string
		status       int
	}{
		{"alice", "", 400}, {"alice", "?partial=maybe", 400}, {"alice", "?partail", 400}, {"", "?partial", 401}, {"bob", "?partial", 404},
	} {
		if status, body := p.get(refused.token, refused.query); status != refused.status {
			t.Errorf("%+v: %d %s", refused, status, body)
		}
	}

	_, err := p.outcomes("bob").ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: p.id})
	wantCode(t, "another tenant", err, connect.CodeNotFound, "NOT_FOUND")
	_, err = p.outcomes("alice").ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: p.id, FuelLimit: 1 << 59})
	wantCode(t, "too much fuel", err, connect.CodeInvalidArgument, "INVALID")
	p.world.Do(func(w *operatortest.World, task actors.Task) {
		if task.Spec.FuelLimit != 5000 || !hasInput(task, "bad") {
			t.Errorf("the resumed pipeline computes %v", task.Spec)
		}
		operatortest.Echo(w, task)
	})
	if _, err := p.outcomes("alice").ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: p.id, FuelLimit: 5000}); err != nil {
		t.Fatal(err)
	}
	p.wantOutput("?follow", "abadc")
	if got := p.awaitState(completedPipeline, 3); got.Failed != 0 || got.Resumptions != 1 || got.Resumable {
		t.Errorf("the pipeline is %v", got)
	}
	_, err = p.outcomes("alice").ResumePipeline(t.Context(), &operatorv1.ResumePipelineRequest{Id: p.id})
	wantCode(t, "a completed pipeline", err, connect.CodeFailedPrecondition, "PIPELINE_NOT_RESUMABLE")
	wantCleanReplay(t, p.world)
}

func TestEditingADeadLetterResumesItsPipeline(t *testing.T) {
	p := failAfterOthers(t)
	failed, err := p.outcomes("alice").ListFailedChunks(t.Context(), &operatorv1.ListFailedChunksRequest{Id: p.id})
	if err != nil {
		t.Fatal(err)
	}
	p.world.Do(operatortest.Echo)
	_, err = p.alice.EditDeadLetter(t.Context(), &operatorv1.EditDeadLetterRequest{
		Id: failed.Chunks[0].Job, Reason: "mended", Edit: &operatorv1.DeadLetterEdit{Payload: []byte("b")},
	})
	if err != nil {
		t.Fatal(err)
	}
	p.wantOutput("?follow", "abc")
	wantCleanReplay(t, p.world)
}

func TestFailedChunksAndResultsNameTheirInput(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	w.Do(func(w *operatortest.World, task actors.Task) {
		if task.Spec.Stage == 0 && hasInput(task, "a") || hasInput(task, "c") || task.Spec.Stage == 1 && hasInput(task, "d") {
			operatortest.Trap(w, task)
		} else {
			operatortest.Echo(w, task)
		}
	})
	// The tolerance may exceed the number of chunks.
	p := submitTexts(t, w, &eventv1.PipelineSpec{MaxFailures: 30}, "a b c d e", eventv1.StageFeed_STAGE_FEED_EACH)
	results := func(cursor uint64) (got map[string]string, last uint64) {
		stream, err := p.outcomes("alice").WatchResults(t.Context(), &operatorv1.WatchResultsRequest{Id: p.id, Cursor: cursor})
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()
		for got = map[string]string{}; stream.Receive(); last = stream.Msg().Cursor {
			for _, r := range stream.Msg().Results {
				got[r.Origin] = fmt.Sprintf("%d:%s", r.Chunk, r.Data)
			}
		}
		if stream.Err() != nil {
			t.Fatal(stream.Err())
		}
		return got, last
	}
	got, cursor := results(0)
	if want := "map[b.txt:0:b d.txt:1: e.txt:2:e]"; fmt.Sprint(got) != want {
		t.Errorf("results %v, want %s", got, want)
	}
	if got, _ := results(cursor); len(got) > 0 {
		t.Errorf("results after the last cursor: %v", got)
	}

	var failures []string
	for req := (&operatorv1.ListFailedChunksRequest{Id: p.id, PageSize: 2}); ; {
		res, err := p.outcomes("alice").ListFailedChunks(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range res.Chunks {
			failures = append(failures, fmt.Sprintf("%d/%d %d %s %s", c.Stage, c.Chunk, c.GetInputChunk(), c.Origin, c.Cause))
		}
		if req.PageToken = res.NextPageToken; req.PageToken == "" {
			break
		}
	}
	if want := "0/0 0 a.txt the module trapped; 0/2 2 c.txt the module trapped; 1/1 3 d.txt the module trapped"; strings.Join(failures, "; ") != want {
		t.Errorf("failed chunks %q, want %s", failures, want)
	}
}

func TestReductionJoinsAllOutputsInOrder(t *testing.T) {
	var texts []string
	for i := range 300 {
		texts = append(texts, fmt.Sprint(i, ","))
	}
	w := operatortest.Start(t, configWithTokens())
	p := submitTexts(t, w, &eventv1.PipelineSpec{}, strings.Join(texts, " "), eventv1.StageFeed_STAGE_FEED_REDUCE)
	p.wantOutput("?follow", strings.Join(texts, ""))
	if got := p.awaitState(completedPipeline, 1); got.Stages < 3 || got.Stage+1 != got.Stages {
		t.Errorf("the pipeline is %v, want several levels", got)
	}
	wantCleanReplay(t, w)
}

func TestSecondPipelineComputesOnlyNewChunks(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	w.ReuseVerdicts()
	submitTexts(t, w, &eventv1.PipelineSpec{}, "a b c").awaitState(completedPipeline, 3)
	if got := submitTexts(t, w, &eventv1.PipelineSpec{NoReuse: true}, "a b").awaitState(completedPipeline, 2); got.Reused != 0 {
		t.Errorf("without reuse the pipeline is %v", got)
	}
	w.Do(func(w *operatortest.World, task actors.Task) {
		if !hasInput(task, "new") {
			t.Errorf("chunk %d is computed again", task.Spec.Chunk)
		}
		operatortest.Echo(w, task)
	})
	p := submitTexts(t, w, &eventv1.PipelineSpec{}, "c new a b")
	if got := p.awaitState(completedPipeline, 4); got.Reused != 3 {
		t.Errorf("the pipeline is %v", got)
	}
	p.wantOutput("", "cnewab")
	wantCleanReplay(t, w)

	if found := reuseFindings(t, w); len(found) > 0 {
		t.Errorf("the audit reports %v", found)
	}
	w.Do(operatortest.Hold) // A chunk that has an outcome ignores the report of another job.
	p = submitTexts(t, w, &eventv1.PipelineSpec{MoreChunks: true}, "open")
	forged := &eventv1.SettledJob{Verified: true, Output: &eventv1.BlobRef{Sha256: make([]byte, 32)}, Reused: events.DeriveEntityID(nil)}
	cmd := &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: &eventv1.SettleJobs{Jobs: []*eventv1.SettledJob{forged}}}}
	if _, err := w.Host.Do(t.Context(), actors.PipelineAddress(p.id), cmd); err != nil {
		t.Fatal(err)
	}
	if found := reuseFindings(t, w); len(found) != 1 {
		t.Errorf("after a forged reuse, the audit reports %v", found)
	}
}

// reuseFindings returns the audit's findings about reuse. Its others concern the simulated workers' signatures.
func reuseFindings(t *testing.T, w *operatortest.World) (found []audit.Divergence) {
	report, err := audit.Replay(t.Context(), w.Log, audit.Options{MaxFound: 1000})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range report.Found {
		if f.Kind == audit.Reuse {
			found = append(found, f)
		}
	}
	return found
}

func TestEmptyOutputsFeedTheNextStage(t *testing.T) {
	w := startReturning(t, "")
	for _, feed := range []eventv1.StageFeed{eventv1.StageFeed_STAGE_FEED_GATHER, eventv1.StageFeed_STAGE_FEED_REDUCE} {
		p := submitTexts(t, w, &eventv1.PipelineSpec{}, "a b", feed)
		if got := awaitPipelineEnd(t, p.alice, p.id); got.State != completedPipeline || got.Chunks != 1 {
			t.Errorf("%v: the pipeline is %v", feed, got)
		}
	}
}
