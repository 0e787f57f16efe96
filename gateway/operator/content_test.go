package operator_test

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// renewalRecorder records the blobs that were protected from a sweep.
type renewalRecorder struct {
	*blobs.Store
	renewed sync.Map
}

func (r *renewalRecorder) Renew(ctx context.Context, sum [32]byte) (int64, error) {
	r.renewed.Store(sum, true)
	return r.Store.Renew(ctx, sum)
}

func TestFindBlobsFindsAndRenewsTheCallersContent(t *testing.T) {
	store := new(renewalRecorder)
	w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { store.Store, d.Blobs = d.Blobs.(*blobs.Store), store })
	content := func(token string) op.ContentServiceClient {
		return op.NewContentServiceClient(operatortest.Client(token), w.URL)
	}
	large := strings.Repeat("x", events.MaxStagedBytes+1)
	put, err := content("alice").PutBlobs(t.Context(), &operatorv1.PutBlobsRequest{Data: [][]byte{[]byte("small"), []byte(large)}})
	if err != nil || !proto.Equal(put, &operatorv1.PutBlobsResponse{Refs: []*eventv1.BlobRef{refOf("small"), refOf(large)}}) {
		t.Fatalf("got %v, %v", put, err)
	}
	req := &operatorv1.FindBlobsRequest{Sha256: [][]byte{refOf("small").Sha256, refOf("missing").Sha256, refOf(large).Sha256, refOf("small").Sha256}}
	for token, owner := range map[string]bool{"alice": true, "ops": true, "bob": false} {
		store.renewed.Clear()
		res, err := content(token).FindBlobs(t.Context(), req)
		_, renewed := store.renewed.Load(sha256.Sum256([]byte(large)))
		if !slices.Equal(res.GetFound(), []bool{owner, false, owner, owner}) || renewed != owner {
			t.Errorf("%s: got %v, %v; renewed: %t", token, res, err, renewed)
		}
	}
	for _, bad := range [][][]byte{{{1}}, slices.Repeat(req.Sha256[:1], operator.MaxInputs+1)} {
		_, err := content("alice").FindBlobs(t.Context(), &operatorv1.FindBlobsRequest{Sha256: bad})
		wantCode(t, "invalid hashes", err, connect.CodeInvalidArgument, "")
	}
}

func TestOriginsAreCheckedAndStored(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	c, module := dial(w, "alice"), w.Module(t)
	submit := func(origin string) (*operatorv1.SubmitPipelineResponse, error) {
		return c.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
			Spec:   &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: &eventv1.JobSpec{Module: module}}}},
			Inputs: []*operatorv1.ChunkInput{{Data: []byte("a")}, {Data: []byte("b"), Origin: origin}},
		})
	}
	for _, origin := range []string{"\x1b[2J", strings.Repeat("x", 513)} {
		wantRefusal(t, origin, errorText(submit(origin)), "inputs[1].origin")
	}
	res, err := submit("b.txt")
	if err != nil {
		t.Fatal(err)
	}
	stored := new(eventv1.ChunkManifest)
	for record, err := range w.Log.Read(t.Context(), actors.PipelineAddress(res.Id).Stream(), events.Span{Limit: 1}) {
		if err != nil {
			t.Fatal(err)
		}
		fact, err := events.Decode(record)
		if err != nil {
			t.Fatal(err)
		}
		data, err := w.Blobs.Get(t.Context(), [32]byte(fact.(*eventv1.PipelineSubmitted).Spec.Manifest.Sha256), 1<<20)
		if err != nil || proto.Unmarshal(data, stored) != nil {
			t.Fatalf("manifest %q: %v", data, err)
		}
	}
	if !slices.Equal(stored.Origins, []string{"", "b.txt"}) {
		t.Errorf("the manifest is %v", stored)
	}
}
