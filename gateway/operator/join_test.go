package operator_test

import (
	"math"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

type blobPart = operatorv1.BlobPart

func refPart(data string) *blobPart { return &blobPart{Ref: refOf(data)} }

func dataPart(data string) *blobPart { return &blobPart{Data: []byte(data)} }

func contentAs(w *operatortest.World, token string) op.ContentServiceClient {
	return op.NewContentServiceClient(operatortest.Client(token), w.URL)
}

func joinAs(t *testing.T, w *operatortest.World, token, pipeline string, parts ...*blobPart) (*eventv1.BlobRef, error) {
	client := op.NewBlobJoinServiceClient(operatortest.Client(token), w.URL)
	res, err := client.JoinBlobs(t.Context(), &operatorv1.JoinBlobsRequest{Parts: parts, Pipeline: pipeline})
	return res.GetRef(), err
}

func wantFindable(t *testing.T, w *operatortest.World, token, data string, want bool) {
	t.Helper()
	res, err := contentAs(w, token).FindBlobs(t.Context(), &operatorv1.FindBlobsRequest{Sha256: [][]byte{refOf(data).Sha256}})
	if err != nil || res.Found[0] != want {
		t.Errorf("%s looks for %.20q: got %v, %v, want %t", token, data, res, err, want)
	}
}

func TestJoinBlobsUsesOnlyTheCallersContent(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	large := strings.Repeat("1234567", 100_000)
	missing := errorText(joinAs(t, w, "bob", "", refPart("small")))
	mustPut(t, dial(w, "alice"), "small", large, "")
	want := "small+" + large + "small"
	for _, token := range []string{"alice", "ops"} {
		ref, err := joinAs(t, w, token, "", refPart("small"), dataPart("+"), refPart(large), dataPart(""), refPart(""), refPart("small"))
		if err != nil || !proto.Equal(ref, refOf(want)) {
			t.Errorf("%s: got %v, %v", token, ref, err)
		}
	}
	wantFindable(t, w, "alice", want, true)
	wantFindable(t, w, "bob", want, false)
	for _, size := range []uint64{0, 5, 6} {
		_, err := joinAs(t, w, "bob", "", &blobPart{Ref: &eventv1.BlobRef{Sha256: refOf("small").Sha256, Size: size}})
		wantCode(t, "another tenant's part", err, connect.CodeFailedPrecondition, "BLOB_UNKNOWN")
		wantRefusal(t, "another tenant's part", errorText(nil, err), missing)
	}
}

func TestJoinBlobsLimits(t *testing.T) {
	soaktest.SkipShort(t)
	w := operatortest.Start(t, configWithTokens())
	page := strings.Repeat("x", operator.MaxBlobBytes/operator.MaxInputs)
	mustPut(t, dial(w, "alice"), page)
	sized := func(data string, size uint64) *blobPart {
		return &blobPart{Ref: &eventv1.BlobRef{Sha256: refOf(data).Sha256, Size: size}}
	}
	ref, err := joinAs(t, w, "alice", "", slices.Repeat([]*blobPart{refPart(page)}, operator.MaxInputs)...)
	if err != nil || !proto.Equal(ref, refOf(strings.Repeat(page, operator.MaxInputs))) {
		t.Errorf("at both limits: got %v, %v", ref, err)
	}
	for want, parts := range map[string][]*blobPart{
		"4096":            slices.Repeat([]*blobPart{dataPart("x")}, operator.MaxInputs+1),
		"16 MiB in total": {sized("never looked up", operator.MaxBlobBytes), dataPart("x")},
		"must be at most": {sized(page, math.MaxUint64), dataPart("xx")},
		"not both":        {{Ref: refOf(page), Data: []byte("x")}},
		"32 bytes":        {{Ref: &eventv1.BlobRef{}}},
		"does not match":  {sized(page, 1)},
		"parts[1].ref":    {dataPart("x"), sized(page, 5000)},
	} {
		_, err := joinAs(t, w, "alice", "", parts...)
		wantCode(t, want, err, connect.CodeInvalidArgument, "")
		wantRefusal(t, want, errorText(nil, err), want)
	}
}

func TestJoinBlobsPartsLastUntilTheirPipelineIsDeleted(t *testing.T) {
	for _, token := range []string{"alice", "ops"} {
		w := operatortest.Start(t, configWithTokens())
		c := dial(w, token)
		module := w.Module(t)
		run := func(suffix string) string {
			req := pipelineOfTexts(module, "", "first"+suffix)
			req.Spec.MoreChunks = true
			p, err := c.SubmitPipeline(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			_, err = contentAs(w, token).PutBlobs(t.Context(), &operatorv1.PutBlobsRequest{Data: [][]byte{[]byte("file")}, Pipeline: p.Id})
			if err != nil {
				t.Fatal(err)
			}
			wantRefusal(t, "join", errorText(joinAs(t, w, token, p.Id, refPart("file"), dataPart(suffix))), "")
			input := op.NewPipelineInputServiceClient(operatortest.Client(token), w.URL)
			_, err = input.AddChunks(t.Context(), &operatorv1.AddChunksRequest{
				Id: p.Id, First: 1, Inputs: []*operatorv1.ChunkInput{{Ref: refOf("file" + suffix)}},
			})
			if err != nil {
				t.Fatal(err)
			}
			if end := awaitPipelineEnd(t, c, p.Id); end.State != operatorv1.PipelineState_PIPELINE_STATE_COMPLETED {
				t.Fatalf("the pipeline is %v", end)
			}
			wantFindable(t, w, token, "file", true)
			return p.Id
		}
		first := run("1")
		second := run("2")
		wantRefusal(t, "join", errorText(joinAs(t, w, token, first, refPart("file"), dataPart(" never added"))), "")
		_, err := joinAs(t, w, "bob", first, dataPart("refused"))
		wantCode(t, "another tenant's pipeline", err, connect.CodeNotFound, "")

		deleteNow(t, w, token, ofPipeline(first))
		wantStored(t, w, map[string]bool{"file": false, "file1": false, "file never added": false, "file2": true})
		_, err = joinAs(t, w, token, second, refPart("file"))
		wantCode(t, "a deleted part", err, connect.CodeFailedPrecondition, "BLOB_UNKNOWN")
		_, err = joinAs(t, w, token, first, dataPart("refused"))
		wantCode(t, "a deleted pipeline", err, connect.CodeFailedPrecondition, "CONTENT_DELETED")
	}
}
