package operator_test

import (
	"crypto/sha256"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

func TestUploadsThatWereNeverAddedGoWithTheirPipeline(t *testing.T) {
	for _, token := range []string{"alice", "ops"} {
		w := operatortest.Start(t, configWithTokens())
		c := dial(w, token)
		stage := &eventv1.StageSpec{Template: newJob(w.Module(t), "").Spec}
		p, err := c.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
			Spec:   &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{stage}, MoreChunks: true},
			Inputs: []*operatorv1.ChunkInput{{Data: []byte("first")}},
		})
		if err != nil {
			t.Fatal(err)
		}
		put := func(token, data string) error {
			_, err := dial(w, token).PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte(data), Pipeline: p.Id})
			return err
		}
		if err := put(token, "uploaded"); err != nil {
			t.Fatal(err)
		}
		wantCode(t, "an upload for another tenant's pipeline", put("bob", "refused"), connect.CodeNotFound, "")
		if _, err := c.CancelPipeline(t.Context(), &operatorv1.CancelPipelineRequest{Id: p.Id}); err != nil {
			t.Fatal(err)
		}
		input := op.NewPipelineInputServiceClient(operatortest.Client(token), w.URL)
		_, err = input.AddChunks(t.Context(), &operatorv1.AddChunksRequest{
			Id: p.Id, First: 1, Inputs: []*operatorv1.ChunkInput{{Data: []byte("inline")}},
		})
		wantCode(t, "chunks after the end", err, connect.CodeFailedPrecondition, "PIPELINE_ENDED")

		deleteNow(t, w, token, ofPipeline(p.Id))
		wantStored(t, w, map[string]bool{"uploaded": false, "inline": false})
		wantCode(t, "a later upload", put(token, "refused"), connect.CodeFailedPrecondition, "CONTENT_DELETED")
		if has, err := w.Blobs.Has(t.Context(), sha256.Sum256([]byte("refused"))); has || err != nil {
			t.Errorf("a refused upload is stored: %t, %v", has, err)
		}
	}
}
