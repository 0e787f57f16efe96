package operator_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// A streamedPipeline is a pipeline of echo stages that alice has submitted with more chunks to come.
type streamedPipeline struct {
	t     *testing.T
	world *operatortest.World
	alice clients
	spec  *eventv1.PipelineSpec
	id    string
}

func inputs(texts ...string) (all []*operatorv1.ChunkInput) {
	for _, text := range texts {
		all = append(all, &operatorv1.ChunkInput{Data: []byte(text)})
	}
	return all
}

func submitStreamed(t *testing.T, w *operatortest.World, stages int, first ...string) *streamedPipeline {
	p := &streamedPipeline{t: t, world: w, alice: dial(w, "alice"), spec: &eventv1.PipelineSpec{MoreChunks: true, MaxFailures: 5, RequestId: "r"}}
	for range stages {
		p.spec.Stages = append(p.spec.Stages, &eventv1.StageSpec{Template: &eventv1.JobSpec{Module: w.Module(t), FuelLimit: 1000}})
	}
	res, err := p.alice.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{Spec: p.spec, Inputs: inputs(first...)})
	if err != nil {
		t.Fatal(err)
	}
	p.id = res.Id
	return p
}

func (p *streamedPipeline) addAs(token string, req *operatorv1.AddChunksRequest) error {
	req.Id = p.id
	_, err := op.NewPipelineInputServiceClient(operatortest.Client(token), p.world.URL).AddChunks(p.t.Context(), req)
	return err
}

func (p *streamedPipeline) add(first int, more bool, texts ...string) {
	p.t.Helper()
	if err := p.addAs("alice", &operatorv1.AddChunksRequest{First: uint32(first), More: more, Inputs: inputs(texts...)}); err != nil {
		p.t.Fatal(err)
	}
}

// An outputReader receives the output of a running pipeline.
type outputReader struct {
	t      *testing.T
	stream *connect.ServerStreamForClient[operatorv1.DownloadOutputResponse]
}

func (p *streamedPipeline) follow(req *operatorv1.DownloadOutputRequest) outputReader {
	req.Id, req.Follow, req.Join = p.id, true, true
	ctx, cancel := context.WithTimeout(p.t.Context(), testTimeout)
	stream, err := p.alice.DownloadOutput(ctx, req)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { cancel(); stream.Close() })
	return outputReader{p.t, stream}
}

func (r outputReader) expect(want string) {
	r.t.Helper()
	var got strings.Builder
	for got.Len() < len(want) && r.stream.Receive() {
		got.Write(r.stream.Msg().Data)
	}
	if got.String() != want {
		r.t.Fatalf("received %.200q, want %.200q; %v", got.String(), want, r.stream.Err())
	}
}

// end returns the error of a stream that must have no further data.
func (r outputReader) end() error {
	r.t.Helper()
	for r.stream.Receive() {
		if data := r.stream.Msg().Data; len(data) > 0 {
			r.t.Fatalf("received %q after the end", data)
		}
	}
	return r.stream.Err()
}

func TestOutputArrivesBeforeTheInputEnds(t *testing.T) {
	p := submitStreamed(t, operatortest.Start(t, configWithTokens()), 1, "a", "", "b")
	out := p.follow(&operatorv1.DownloadOutputRequest{})
	out.expect("ab")
	p.add(3, true, "c", "d")
	out.expect("cd")
	p.follow(&operatorv1.DownloadOutputRequest{From: 3}).expect("d")

	again, err := p.alice.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{Spec: p.spec, Inputs: inputs("a", "", "b")})
	if err != nil || again.Id != p.id || len(again.Parts) != 2 || again.Parts[1].Chunks != 2 {
		t.Errorf("the repeated submission got %v, %v; want both parts", again, err)
	}
	state, err := p.alice.GetPipeline(t.Context(), &operatorv1.GetPipelineRequest{Id: p.id})
	if got := state.GetPipeline(); err != nil || !got.MoreChunks || got.Chunks != 5 {
		t.Errorf("the pipeline is %v, %v; want 5 chunks and more to come", got, err)
	}
	p.add(5, false)
	if err := out.end(); err != nil {
		t.Error(err)
	}
}

func TestAddChunksRefusals(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	p := submitStreamed(t, w, 1, "a")
	secret, err := dial(w, "bob").PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte("secret")})
	if err != nil {
		t.Fatal(err)
	}
	err = p.addAs("bob", &operatorv1.AddChunksRequest{First: 1, Inputs: inputs("b")})
	wantCode(t, "another tenant's pipeline", err, connect.CodeNotFound, "NOT_FOUND")
	err = p.addAs("alice", &operatorv1.AddChunksRequest{First: 1, Inputs: []*operatorv1.ChunkInput{{Ref: secret.Ref}}})
	if !strings.Contains(fmt.Sprint(err), "inputs[0]") {
		t.Errorf("another tenant's content: %v", err)
	}
	err = p.addAs("alice", &operatorv1.AddChunksRequest{First: 2, Inputs: inputs("c")})
	wantCode(t, "a gap", err, connect.CodeAlreadyExists, "INPUT_CONFLICT")
	for name, req := range map[string]*operatorv1.AddChunksRequest{
		"no chunks":    {First: 1, More: true},
		"ref and data": {First: 1, Inputs: []*operatorv1.ChunkInput{{Ref: secret.Ref, Data: []byte("x")}}},
		"too many":     {First: 1, Inputs: inputs(make([]string, 4097)...)},
	} {
		if err := p.addAs("alice", req); connect.CodeOf(err) != connect.CodeInvalidArgument {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFollowedOutputWaitsAtAFailedChunk(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	w.Do(func(w *operatortest.World, task actors.Task) {
		if task.Spec.Chunk%2 == 1 {
			operatortest.Trap(w, task)
			return
		}
		operatortest.Echo(w, task)
	})
	p := submitStreamed(t, w, 1, "a", "b", "c", "d", "e")
	out := p.follow(&operatorv1.DownloadOutputRequest{})
	out.expect("a")
	watch, err := p.alice.WatchPipeline(t.Context(), &operatorv1.WatchPipelineRequest{Id: p.id})
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Close()
	for watch.Receive() && watch.Msg().Pipeline.Settled < 5 {
	}

	w.Do(operatortest.Echo)
	second := actors.JobAddress(pipeline.ChunkJobID(p.id, true, 0, 1))
	if _, err := w.Host.Do(t.Context(), second, &eventv1.Command{Kind: &eventv1.Command_RequeueJob{RequeueJob: &eventv1.RequeueJob{By: "test", Reason: "again"}}}); err != nil {
		t.Fatal(err)
	}
	out.expect("bc")
	p.add(5, false)
	out.expect("e")
	if err := out.end(); err != nil {
		t.Error(err)
	}
}

func TestFollowedOutputEndsWhenSentDataIsCorrected(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	p := submitStreamed(t, w, 1, "a", "wrong")
	out := p.follow(&operatorv1.DownloadOutputRequest{})
	out.expect("awrong")
	right, err := p.alice.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte("right")})
	if err != nil {
		t.Fatal(err)
	}
	_, err = w.Host.Do(t.Context(), actors.PipelineAddress(p.id), &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: &eventv1.SettleJobs{
		Jobs: []*eventv1.SettledJob{{Chunk: 1, Verified: true, Corrected: true, Output: right.Ref}},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	wantCode(t, "the open download", out.end(), connect.CodeAborted, "OUTPUT_CORRECTED")
	wantCode(t, "a resumed download", p.follow(&operatorv1.DownloadOutputRequest{From: 6}).end(), connect.CodeAborted, "OUTPUT_CORRECTED")
	p.follow(&operatorv1.DownloadOutputRequest{From: 1}).expect("right")
	p.follow(&operatorv1.DownloadOutputRequest{From: 2, Corrections: 1}).expect("ight")
	p.follow(&operatorv1.DownloadOutputRequest{}).expect("aright")
}

func TestFollowedOutputEndsWithACancelledPipeline(t *testing.T) {
	p := submitStreamed(t, operatortest.Start(t, configWithTokens()), 1, "a")
	out := p.follow(&operatorv1.DownloadOutputRequest{})
	out.expect("a")
	if _, err := p.alice.CancelPipeline(t.Context(), &operatorv1.CancelPipelineRequest{Id: p.id}); err != nil {
		t.Fatal(err)
	}
	wantCode(t, "the download", out.end(), connect.CodeFailedPrecondition, "UNENDED")
	wantCode(t, "further chunks", p.addAs("alice", &operatorv1.AddChunksRequest{First: 1}), connect.CodeFailedPrecondition, "PIPELINE_ENDED")
}

func numbered(n int) []string {
	texts := make([]string, n)
	for i := range texts {
		texts[i] = fmt.Sprint(i, ";")
	}
	return texts
}

// The second stage has more chunks than fit into one of the manifests that the host writes.
func TestLargeInputPassesTwoStagesInOrder(t *testing.T) {
	soaktest.SkipShort(t)
	texts := numbered(4200)
	p := submitStreamed(t, operatortest.Start(t, configWithTokens()), 2, texts[:200]...)
	out := p.follow(&operatorv1.DownloadOutputRequest{})
	p.add(200, false, texts[200:]...)
	out.expect(strings.Join(texts, ""))
	if err := out.end(); err != nil {
		t.Error(err)
	}
}

func TestOnePipelineOccupiesAFleetThatGrows(t *testing.T) {
	const workers, credits = 4, 250
	w := operatortest.Start(t, configWithTokens())
	held := make(chan struct{}, 2*workers*credits)
	w.Do(func(*operatortest.World, actors.Task) { held <- struct{}{} })
	submitStreamed(t, w, 1, numbered(2000)...)
	<-held
	for i := range workers {
		w.Host.WorkerCredits(operatortest.Key(i), credits)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	// The last credits of one worker stay free if all waiting jobs have their other replica there.
	for n := 1; n < (workers-1)*credits; n++ {
		select {
		case <-held:
		case <-ctx.Done():
			t.Fatalf("the workers hold %d tasks, and could hold %d", n, workers*credits)
		}
	}
	w.Do(operatortest.Hold)
}

func TestStatusOffersStreamingOnlyAfterUpgrade(t *testing.T) {
	t.Parallel()
	for _, rules := range []uint32{3, actors.Rules} {
		w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { d.Rules = func() uint32 { return rules } })
		status, err := dial(w, "alice").GetStatus(t.Context(), &operatorv1.GetStatusRequest{})
		if err != nil || (status.MaxPipelineChunks > 0) != (rules == actors.Rules) {
			t.Errorf("rules version %d: %v, %v", rules, status, err)
		}
	}
}
