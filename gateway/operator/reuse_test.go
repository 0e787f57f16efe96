package operator_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/dispatch"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// startReturning starts a deployment that reuses verdicts, and whose workers answer every task with output.
func startReturning(t *testing.T, output string) *operatortest.World {
	w := operatortest.Start(t, configWithTokens())
	w.ReuseVerdicts()
	w.Do(func(w *operatortest.World, task actors.Task) {
		if _, err := w.Blobs.Put(t.Context(), []byte(output)); err == nil {
			w.Return(task, eventv1.ResultStatus_RESULT_STATUS_OK, refOf(output))
		}
	})
	return w
}

func TestVerdictWithLostOutputIsComputedAgain(t *testing.T) {
	w := startReturning(t, "output")
	submitTexts(t, w, &eventv1.PipelineSpec{}, "a").awaitState(completedPipeline, 1)
	if err := w.Blobs.Erase(t.Context(), [][32]byte{sha256.Sum256([]byte("output"))}); err != nil {
		t.Fatal(err)
	}
	p := submitTexts(t, w, &eventv1.PipelineSpec{}, "a")
	p.awaitState(completedPipeline, 1)
	p.wantOutput("", "output")
}

func TestResultOfDeletedJobIsServedWhileAPipelineReusesIt(t *testing.T) {
	w := startReturning(t, "output")
	first := submitTexts(t, w, &eventv1.PipelineSpec{}, "a")
	first.awaitState(completedPipeline, 1)
	second := submitTexts(t, w, &eventv1.PipelineSpec{}, "a")
	second.awaitState(completedPipeline, 1)
	submitTexts(t, w, &eventv1.PipelineSpec{}, "b").awaitState(completedPipeline, 1) // It keeps equal bytes stored.
	download := func() (string, error) {
		stream, err := first.alice.DownloadResult(t.Context(), &operatorv1.DownloadResultRequest{Id: pipeline.ChunkJobID(first.id, true, 0, 0)})
		if err != nil {
			return "", err
		}
		defer stream.Close()
		var data []byte
		for stream.Receive() {
			data = append(data, stream.Msg().Data...)
		}
		return string(data), stream.Err()
	}
	deleteNow(t, w, "alice", ofPipeline(first.id))
	if got, err := download(); got != "output" {
		t.Errorf("the reused output is %q: %v", got, err)
	}
	deleteNow(t, w, "alice", ofPipeline(second.id))
	if got, err := download(); err == nil {
		t.Errorf("both pipelines are deleted, but the job still serves %q", got)
	}
}

// The test's dispatcher does not know the profiles, so it gives every module to these workers, as earlier releases did.
func TestVerdictOfWorkersThatMiscompileIsComputedAgain(t *testing.T) {
	w := startReturning(t, "output")
	do := func(to actors.Address, cmd *eventv1.Command) {
		if _, err := w.Host.Do(t.Context(), to, cmd); err != nil {
			t.Fatal(err)
		}
	}
	const i64Or, i64RemU = "\x84\x0b", "\x82\x0b"
	old := bytes.Replace(operatortest.EchoModule, []byte(i64Or), []byte(i64RemU), 1)
	stored, err := w.Blobs.Put(t.Context(), old)
	if err != nil {
		t.Fatal(err)
	}
	do(actors.Address{Room: actors.ModuleType, ID: hex.EncodeToString(stored.Sum[:])},
		&eventv1.Command{Kind: &eventv1.Command_AdmitModule{AdmitModule: &eventv1.AdmitModule{
			Original: stored.Sum[:], Name: stored.Sum[:], Rewriter: 7, Size: uint64(len(old)), MemoryBytes: 1 << 16,
			Class: eventv1.ModuleClass_MODULE_CLASS_INTEGER,
		}}})
	alice := dial(w, "alice")
	if _, err := alice.AdmitModule(t.Context(), &operatorv1.AdmitModuleRequest{Module: old}); err != nil {
		t.Fatal(err)
	}
	for step, c := range []struct {
		engine string
		module []byte
		reused bool
	}{
		{engine: "wazero", module: w.Module(t)},
		{engine: "wazero", module: w.Module(t), reused: true},
		{engine: "wazero", module: stored.Sum[:]},
		{engine: "wazero", module: stored.Sum[:]},
		{engine: "wazero+portable", module: stored.Sum[:]},
		{engine: "wazero+portable", module: stored.Sum[:], reused: true},
	} {
		for i := range 4 {
			connect := &eventv1.ConnectWorker{Key: operatortest.Key(i), Session: make([]byte, 16), Group: "g", Node: "test"}
			report := &eventv1.ReportProfile{Profile: &eventv1.Profile{
				Mflops: 1000, MaxAllocationBytes: 1 << 30, ChunkBytes: 1 << 20, Cores: 1, Arch: "arm64", Engine: c.engine,
			}}
			at := actors.WorkerAddress(connect.Key)
			do(at, &eventv1.Command{Kind: &eventv1.Command_ConnectWorker{ConnectWorker: connect}})
			do(at, &eventv1.Command{Kind: &eventv1.Command_ReportProfile{ReportProfile: report}})
		}
		stages := []*eventv1.StageSpec{{Template: &eventv1.JobSpec{Module: c.module, FuelLimit: 1000}}}
		p := &streamedPipeline{t: t, world: w, alice: alice, spec: &eventv1.PipelineSpec{Stages: stages}}
		res, err := alice.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{Spec: p.spec, Inputs: inputs("a")})
		if err != nil {
			t.Fatal(err)
		}
		p.id = res.Id
		if got := p.awaitState(completedPipeline, 1).Reused > 0; got != c.reused {
			t.Errorf("step %d: reused is %t, want %t", step, got, c.reused)
		}
	}
}

func TestWorkersThatMiscompileStillComputeNewModules(t *testing.T) {
	w := startReturning(t, "output")
	for i := range 4 {
		w.Host.WorkerReady(dispatch.Worker{
			Key: operatortest.Key(i), Tier: 3, MemoryBytes: 1 << 40, ChunkBytes: 1 << 30, Credits: 64, PortableOnly: true,
		})
	}
	submitTexts(t, w, &eventv1.PipelineSpec{}, "a").awaitState(completedPipeline, 1)
}
