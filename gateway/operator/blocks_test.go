package operator_test

import (
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/diskspace"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// threeBlocks is content whose last block is short.
var threeBlocks = strings.Repeat("1234567", 400_000)

// A blockSender uploads one content with one token.
type blockSender struct {
	t        *testing.T
	client   op.BlockServiceClient
	ref      *eventv1.BlobRef
	pipeline string
}

func sendBlocksAs(t *testing.T, w *operatortest.World, token, content string) *blockSender {
	return &blockSender{t: t, client: op.NewBlockServiceClient(operatortest.Client(token), w.URL), ref: refOf(content)}
}

func (s *blockSender) find() ([]uint32, error) {
	res, err := s.client.FindBlocks(s.t.Context(), &operatorv1.FindBlocksRequest{Content: s.ref, Pipeline: s.pipeline})
	return res.GetMissing(), err
}

func (s *blockSender) put(content string, indices ...uint32) error {
	req := &operatorv1.PutBlocksRequest{Content: s.ref}
	for _, i := range indices {
		req.Blocks = append(req.Blocks, &operatorv1.Block{Index: i, Data: blocks.Encode(nil, blocks.At([]byte(content), i))})
	}
	_, err := s.client.PutBlocks(s.t.Context(), req)
	return err
}

func (s *blockSender) join() ([]uint32, error) {
	res, err := s.client.JoinBlocks(s.t.Context(), &operatorv1.JoinBlocksRequest{Content: s.ref, Pipeline: s.pipeline})
	return res.GetMissing(), err
}

// wantMissing checks the answers of FindBlocks and JoinBlocks.
func (s *blockSender) wantMissing(want ...uint32) {
	s.t.Helper()
	for _, call := range []func() ([]uint32, error){s.find, s.join} {
		if got, err := call(); err != nil || !slices.Equal(got, want) {
			s.t.Fatalf("the missing blocks are %v, %v, want %v", got, err, want)
		}
	}
}

func (s *blockSender) mustPut(content string, indices ...uint32) {
	s.t.Helper()
	if err := s.put(content, indices...); err != nil {
		s.t.Fatal(err)
	}
}

func TestBlocksContinueAnUploadOfTheSameOwner(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	alice := sendBlocksAs(t, w, "alice", threeBlocks)
	bob := sendBlocksAs(t, w, "bob", threeBlocks)
	alice.wantMissing(0, 1, 2)
	alice.mustPut(threeBlocks, 2, 0)
	alice.wantMissing(1)
	bob.wantMissing(0, 1, 2)
	wantFindable(t, w, "alice", threeBlocks, false)

	alice.mustPut(threeBlocks, 1)
	alice.wantMissing()
	alice.wantMissing() // The response of a join may be lost.
	wantFindable(t, w, "alice", threeBlocks, true)
	bob.wantMissing(0, 1, 2)
	wantFindable(t, w, "bob", threeBlocks, false)
}

func TestWrongBlocksDoNotClaimStoredContent(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	mustPut(t, dial(w, "alice"), threeBlocks)
	bob := sendBlocksAs(t, w, "bob", threeBlocks)
	bob.mustPut(strings.Repeat("x", len(threeBlocks)), 0, 1, 2)
	_, err := bob.join()
	wantCode(t, "wrong blocks", err, connect.CodeInvalidArgument, "CONTENT_MISMATCH")
	bob.wantMissing(0, 1, 2)
	wantFindable(t, w, "bob", threeBlocks, false)
	wantCode(t, "a block beyond the end", bob.put(threeBlocks+threeBlocks, 3), connect.CodeInvalidArgument, "INVALID")
}

func TestDeletionEndsAccessToJoinedBlocks(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	mustPut(t, dial(w, "bob"), threeBlocks)
	c := dial(w, "alice")
	p, err := c.SubmitPipeline(t.Context(), pipelineOfTexts(w.Module(t), "", "first"))
	if err != nil {
		t.Fatal(err)
	}
	awaitPipelineEnd(t, c, p.Id)
	alice := sendBlocksAs(t, w, "alice", threeBlocks)
	alice.pipeline = p.Id
	alice.mustPut(threeBlocks, 0, 1, 2)
	alice.wantMissing()
	deleteNow(t, w, "alice", ofPipeline(p.Id))
	_, err = alice.find()
	wantCode(t, "a deleted pipeline", err, connect.CodeFailedPrecondition, "CONTENT_DELETED")
	alice.pipeline = ""
	alice.wantMissing(0, 1, 2)
}

func TestBlocksAreRefusedBeforeTheUpload(t *testing.T) {
	for reason, prepare := range map[string]func(*operator.Deps, *eventv1.BlobRef){
		"INVALID":   func(_ *operator.Deps, ref *eventv1.BlobRef) { ref.Size = blocks.MaxBytes },
		"UPGRADING": func(d *operator.Deps, _ *eventv1.BlobRef) { d.Rules = func() uint32 { return 7 } },
		"DISK_FULL": func(d *operator.Deps, _ *eventv1.BlobRef) {
			d.Quotas.DiskFull = func() error { return diskspace.ErrFull }
		},
	} {
		ref := refOf(threeBlocks)
		w := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) { prepare(d, ref) })
		s := sendBlocksAs(t, w, "alice", "")
		s.ref = ref
		_, findErr := s.find()
		_, joinErr := s.join()
		for _, err := range []error{findErr, s.put(threeBlocks, 0), joinErr} {
			wantCode(t, reason, err, connect.CodeOf(findErr), reason)
		}
	}
}

func TestDownloadResultResumesAtAnOffset(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	c := dial(w, "alice")
	p, err := c.SubmitPipeline(t.Context(), pipelineOfTexts(w.Module(t), "", threeBlocks))
	if err != nil {
		t.Fatal(err)
	}
	awaitPipelineEnd(t, c, p.Id)
	jobs, err := c.ListJobs(t.Context(), &operatorv1.ListJobsRequest{Pipeline: p.Id})
	if err != nil {
		t.Fatal(err)
	}
	for _, offset := range []int{0, 1, blocks.Size + 5, len(threeBlocks), len(threeBlocks) + 1} {
		stream, err := c.DownloadResult(t.Context(), &operatorv1.DownloadResultRequest{Id: jobs.Jobs[0].Id, Offset: uint64(offset)})
		if err != nil {
			t.Fatal(err)
		}
		var got []byte
		for stream.Receive() {
			got = append(got, stream.Msg().Data...)
		}
		if offset > len(threeBlocks) {
			wantCode(t, "beyond the end", stream.Err(), connect.CodeInvalidArgument, "INVALID")
		} else if stream.Err() != nil || string(got) != threeBlocks[offset:] {
			t.Errorf("offset %d: got %d bytes, %v", offset, len(got), stream.Err())
		}
	}
}

// limitInputs lowers the policy's max_input_bytes.
func limitInputs(t *testing.T, w *operatortest.World, limit uint64) {
	t.Helper()
	root := dial(w, "root")
	res, err := root.GetPolicy(t.Context(), &operatorv1.GetPolicyRequest{})
	if err == nil {
		res.Policy.MaxInputBytes = limit
		_, err = root.ChangePolicy(t.Context(), &operatorv1.ChangePolicyRequest{Policy: res.Policy, Reason: "test"})
	}
	if err != nil {
		t.Fatal(err)
	}
}
