package operator_test

import (
	"crypto/sha256"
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

func TestWorkersThatMiscompileStillComputeNewModules(t *testing.T) {
	w := startReturning(t, "output")
	for i := range 4 {
		w.Host.WorkerReady(dispatch.Worker{
			Key: operatortest.Key(i), Tier: 3, MemoryBytes: 1 << 40, ChunkBytes: 1 << 30, Credits: 64, PortableOnly: true,
		})
	}
	submitTexts(t, w, &eventv1.PipelineSpec{}, "a").awaitState(completedPipeline, 1)
}
