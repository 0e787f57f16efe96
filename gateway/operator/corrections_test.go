package operator_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func startScripted(t *testing.T, stages int, chunks uint32) (*operatortest.ScriptedPipeline, *streamedPipeline) {
	s := operatortest.StartScripted(t, configWithTokens(), stages, chunks)
	return s, &streamedPipeline{t: t, world: s.World, alice: dial(s.World, "alice"), id: operatortest.ScriptedID}
}

func (p *streamedPipeline) state() *operatorv1.Pipeline {
	p.t.Helper()
	res, err := p.alice.GetPipeline(p.t.Context(), &operatorv1.GetPipelineRequest{Id: p.id})
	if err != nil {
		p.t.Fatal(err)
	}
	return res.Pipeline
}

func (p *streamedPipeline) watchResults(cursor uint64) *connect.ServerStreamForClient[operatorv1.WatchResultsResponse] {
	ctx, cancel := context.WithTimeout(p.t.Context(), testTimeout)
	p.t.Cleanup(cancel)
	stream, err := p.outcomes("alice").WatchResults(ctx, &operatorv1.WatchResultsRequest{Id: p.id, Cursor: cursor})
	if err != nil {
		p.t.Fatal(err)
	}
	return stream
}

// remainingResults returns the input chunk and the data of each result, up to the end of the stream.
func remainingResults(stream *connect.ServerStreamForClient[operatorv1.WatchResultsResponse]) (string, error) {
	var all []string
	for stream.Receive() {
		for _, r := range stream.Msg().Results {
			all = append(all, fmt.Sprintf("%d=%s", r.GetInputChunk(), r.Data))
		}
	}
	return strings.Join(all, " "), stream.Err()
}

func wantCorrected(t *testing.T, err error, parts ...string) {
	t.Helper()
	wantCode(t, "the call", err, connect.CodeAborted, "OUTPUT_CORRECTED")
	wantText(t, fmt.Sprint(err), parts...)
}

func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q lacks %q", text, part)
		}
	}
}

func TestDownloadReportsThousandsOfCorrectionsOnce(t *testing.T) {
	s, p := startScripted(t, 1, 5001)
	texts := numbered(5000)
	s.Record(s.Settled(0, 0, texts...))
	out := p.follow(&operatorv1.DownloadOutputRequest{})
	out.expect(strings.Join(texts, ""))
	s.Record(s.Corrected(0, 1, "x"))
	resumed := p.follow(&operatorv1.DownloadOutputRequest{From: 100})
	resumed.stream.Receive() // The call has seen only the first correction.

	var later []events.Fact
	for chunk := uint32(4); chunk < 5000; chunk += 20 {
		later = append(later, s.Corrected(0, chunk, strings.Split("abcdefghij", "")...))
	}
	s.Record(later...)
	s.Record(s.Corrected(0, 1, "y"), s.Settled(0, 5000, "unsent"), s.Corrected(0, 5000, "z"), &eventv1.PipelineCompleted{})
	wantCorrected(t, out.end(), "chunks 1, 4-13, 24-33, ", "and 1510 more (2501 in all)")
	wantCorrected(t, resumed.end(), "chunks 1, 4-13, ")
}

func TestDownloadPausesWhileChunksAreRecomputed(t *testing.T) {
	s, p := startScripted(t, 1, 3)
	s.Record(s.Settled(0, 0, "a", "wrong"), &eventv1.RecomputationStarted{Chunks: []uint32{0, 1}})
	out := p.follow(&operatorv1.DownloadOutputRequest{})
	resumed := p.follow(&operatorv1.DownloadOutputRequest{From: 6})
	out.stream.Receive()
	resumed.stream.Receive()
	s.Record(s.Corrected(0, 1, "right"), &eventv1.RecomputationEnded{Jobs: s.Settled(0, 0, "a").Jobs})
	out.expect("aright")
	s.Record(s.Settled(0, 2, "c"), &eventv1.PipelineCompleted{})
	out.expect("c")
	if err := out.end(); err != nil {
		t.Error(err)
	}
	wantCorrected(t, resumed.end(), "chunk 1")
}

func TestDiscardedStageIsNeverServed(t *testing.T) {
	s, p := startScripted(t, 2, 3)
	s.Record(s.Settled(0, 0, "a", "b", "c"))
	s.NextStage(1, 3)
	s.Record(s.Settled(1, 1, "old1", ""))
	s.Record(s.Settled(1, 0, "old0"))
	out := p.follow(&operatorv1.DownloadOutputRequest{})
	out.expect("old0old1")
	watch := p.watchResults(0)
	for watch.Receive() && len(watch.Msg().Results) != 1 {
	}
	cursor := watch.Msg().Cursor

	s.Record(&eventv1.PipelineRewound{Chunks: 3, Stages: 2}, s.Corrected(0, 0, ""))
	if got := p.state(); got.Stage != 0 || got.Settled != 3 || got.Failed != 1 || got.Rewinds != 1 || got.Resumptions != 1 {
		t.Errorf("after the rewind, the pipeline is %v", got)
	}
	s.NextStage(1, 2)
	s.Record(s.Settled(1, 0, "B", "C"), &eventv1.PipelineCompleted{})

	wantCorrected(t, out.end(), "all chunks")
	wantCorrected(t, p.follow(&operatorv1.DownloadOutputRequest{From: 1}).end(), "all chunks")
	_, err := remainingResults(watch)
	wantCorrected(t, err)
	_, err = remainingResults(p.watchResults(cursor))
	wantCorrected(t, err)
	p.wantOutput("", "BC")
	if got, err := remainingResults(p.watchResults(0)); got != "1=B 2=C" || err != nil {
		t.Errorf("a new watch got %q, %v", got, err)
	}
}

func TestFollowerWithoutOutputSurvivesARewindToMoreLevels(t *testing.T) {
	s, p := startScripted(t, 2, 2)
	s.Record(s.Settled(0, 0, "a", "b"))
	s.NextStage(1, 2)
	s.Record(s.Settled(1, 1, "old"))
	out := p.follow(&operatorv1.DownloadOutputRequest{})
	out.stream.Receive()
	s.Record(&eventv1.PipelineRewound{Chunks: 2, Stages: 2}, s.Corrected(0, 0, "longer"))
	s.Record(&eventv1.StageStarted{Stage: 1, Chunks: 3, Repeats: true}, s.Settled(1, 0, "x", "y", "z"))
	s.NextStage(2, 2)
	s.Record(s.Settled(2, 0, "A"))
	out.expect("A")
	s.Record(s.Settled(2, 1, "B"), &eventv1.PipelineCompleted{})
	out.expect("B")
	if err := out.end(); err != nil {
		t.Error(err)
	}
}

func TestCancelledPipelineKeepsItsCorrectionsAndClaimsNoBound(t *testing.T) {
	s, p := startScripted(t, 2, 2)
	s.Record(s.Settled(0, 0, "x", "y"), s.Corrected(0, 0, ""), &eventv1.SampleClosed{Report: &eventv1.SampleReport{Chunks: 1, Sampled: 1}})
	s.NextStage(1, 1)
	s.Record(&eventv1.WorkersDistrusted{Workers: [][]byte{operatortest.Key(0)}})
	s.Record(&eventv1.PipelineRewound{Chunks: 2, Stages: 2, Failures: 1}, s.Corrected(0, 1, "b"), &eventv1.PipelineCancelled{})
	p.wantOutput("?partial", "b")
	got := p.state()
	wantText(t, got.Statement, "no bound holds", "caught 1 worker", "may remain")
	if got.Sample.MaxWrongPerMillion != sample.Unbounded || got.Sample.Sampled != 0 {
		t.Errorf("the report is %v", got.Sample)
	}
}

func TestStatementShowsACorrectionAfterCompletion(t *testing.T) {
	s, p := startScripted(t, 1, 2)
	s.Record(s.Settled(0, 0, "a", "wrong"), &eventv1.ChunksChecked{Chunks: []uint32{0}})
	if got := p.state(); got.Statement != "" || got.Sample.Checked != 1 || !strings.Contains(got.Detail, "waiting for the referee") {
		t.Errorf("before its end, the pipeline is %v", got)
	}
	s.Record(&eventv1.SampleClosed{Report: &eventv1.SampleReport{Chunks: 2, Sampled: 1}}, &eventv1.PipelineCompleted{})
	large := strings.Repeat("r", 300<<10) // No job has this output, so the watch must send it.
	s.Record(s.Corrected(0, 1, large), &eventv1.PipelineCompleted{})
	wantText(t, p.state().Statement, "checked 1 of 2 chunks", "after completion, replaced 1 wrong result")
	if got, err := remainingResults(p.watchResults(0)); got != "0=a 1="+large || err != nil {
		t.Errorf("the watch got %.40q, %v", got, err)
	}
}

func TestResultsOfAnEarlierStage(t *testing.T) {
	s, p := startScripted(t, 3, 2)
	results := func(stage uint32) (string, error) {
		stream, err := p.outcomes("alice").WatchResults(t.Context(), &operatorv1.WatchResultsRequest{Id: p.id, Stage: &stage})
		if err != nil {
			return "", err
		}
		return remainingResults(stream)
	}
	s.Record(s.Settled(0, 0, "a", "b"))
	s.NextStage(1, 2)
	s.Record(s.Settled(1, 0, "old0", "old1"))
	_, err := results(0)
	wantText(t, fmt.Sprint(err), "not completed")
	s.Record(&eventv1.PipelineRewound{Chunks: 2, Stages: 3}, s.Corrected(0, 0, ""))
	s.NextStage(1, 1)
	s.Record(s.Settled(1, 0, "B"))
	s.NextStage(2, 1)
	s.Record(s.Settled(2, 0, "last"), &eventv1.PipelineCompleted{})
	for stage, want := range []string{"1=b 0=", "1=B", "1=last"} {
		if got, err := results(uint32(stage)); got != want || err != nil {
			t.Errorf("stage %d has %q, %v; want %q", stage, got, err, want)
		}
	}
	_, err = results(3)
	wantText(t, fmt.Sprint(err), "must be at most 2")
}

func TestDownloadDoesNotContinuePastAHoleThatWasFilled(t *testing.T) {
	s, p := startScripted(t, 1, 3)
	s.Record(s.Settled(0, 0, "", "b", "c"), &eventv1.PipelineCompleted{})
	s.Record(&eventv1.PipelineResumed{Retries: true}, s.Settled(0, 0, "a"), &eventv1.PipelineCompleted{})
	wantCorrected(t, p.follow(&operatorv1.DownloadOutputRequest{From: 1}).end(), "chunk 0")
	p.wantOutput("", "abc")
}
