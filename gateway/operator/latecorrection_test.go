package operator_test

import (
	"crypto/sha256"
	"io"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestDownloadOfACompletedPipelineReportsACorrection(t *testing.T) {
	// A correction in the first of two stages fails the pipeline.
	for stage, reason := range []string{"UNENDED", "OUTPUT_CORRECTED"} {
		reading, corrected := make(chan struct{}), make(chan struct{})
		w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) {
			d.Blobs = replacedBlob{d.Blobs, sha256.Sum256([]byte("last")), func() (io.ReadCloser, int64, error) {
				close(reading)
				<-corrected
				return io.NopCloser(strings.NewReader("last")), 4, nil
			}}
		})
		p := submitStreamed(t, w, 2, "wrong", "last")
		p.add(2, false)
		watch, err := p.alice.WatchPipeline(t.Context(), &operatorv1.WatchPipelineRequest{Id: p.id})
		if err != nil {
			t.Fatal(err)
		}
		for watch.Receive() && watch.Msg().Pipeline.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING {
		}
		watch.Close()
		right, err := p.alice.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte("right")})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			defer close(corrected)
			<-reading
			_, err := w.Host.Do(t.Context(), actors.PipelineAddress(p.id), &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: &eventv1.SettleJobs{
				Stage: uint32(stage), Jobs: []*eventv1.SettledJob{{Verified: true, Corrected: true, Output: right.Ref}},
			}}})
			if err != nil {
				t.Error(err)
			}
		}()
		out := p.follow(&operatorv1.DownloadOutputRequest{})
		out.expect("wronglast")
		wantCode(t, "the download", out.end(), []connect.Code{connect.CodeFailedPrecondition, connect.CodeAborted}[stage], reason)
	}
}
