package cli

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// ledgerProxy forwards ledger calls to an honest orchestrator but handles GetBlocks itself.
type ledgerProxy struct {
	op.LedgerServiceClient // client of the honest orchestrator
	getBlocks              func(ctx context.Context, honest op.LedgerServiceClient, req *operatorv1.GetBlocksRequest) (*operatorv1.GetBlocksResponse, error)
}

func (c ledgerProxy) GetBlocks(ctx context.Context, req *operatorv1.GetBlocksRequest) (*operatorv1.GetBlocksResponse, error) {
	return c.getBlocks(ctx, c.LedgerServiceClient, req)
}

// interceptGetBlocks routes the fixture's commands through a ledgerProxy until the test ends.
func (d *ledgerFixture) interceptGetBlocks(t *testing.T, getBlocks func(ctx context.Context, honest op.LedgerServiceClient, req *operatorv1.GetBlocksRequest) (*operatorv1.GetBlocksResponse, error)) {
	honest := d.w.url
	mux := http.NewServeMux()
	mux.Handle(op.NewLedgerServiceHandler(ledgerProxy{op.NewLedgerServiceClient(http.DefaultClient, honest), getBlocks}))
	s := httptest.NewServer(mux)
	t.Cleanup(func() { s.Close(); d.w.url = honest })
	d.w.url = s.URL
}

// TestVerifyChecksBatchSizes checks that an orchestrator may return fewer blocks than requested,
// but not none and not more.
func TestVerifyChecksBatchSizes(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	d.grow(23, 1)
	for name, tt := range map[string]struct {
		code int
		said string
		bend func(res *operatorv1.GetBlocksResponse)
	}{
		"one at a time": {core.ExitOK, "23, from 1 to 23", func(res *operatorv1.GetBlocksResponse) { res.Blocks = res.Blocks[:1] }},
		"some":          {core.ExitOK, "23, from 1 to 23", func(res *operatorv1.GetBlocksResponse) { res.Blocks = res.Blocks[:(len(res.Blocks)+1)/2] }},
		"none":          {core.ExitRefused, "returned 0 blocks starting at height 1, want 1 to 23", func(res *operatorv1.GetBlocksResponse) { res.Blocks = nil }},
		"too many": {core.ExitRefused, "returned 24 blocks starting at height 1, want 1 to 23", func(res *operatorv1.GetBlocksResponse) {
			res.Blocks = append(res.Blocks, res.Blocks[0])
		}},
		"empty block":    {core.ExitFailed, "block 1 is invalid", func(res *operatorv1.GetBlocksResponse) { res.Blocks[0] = &operatorv1.GetBlockResponse{} }},
		"swapped blocks": {core.ExitFailed, "block 1 is invalid", func(res *operatorv1.GetBlocksResponse) { b := res.Blocks; b[0], b[1] = b[1], b[0] }},
	} {
		t.Run(name, func(t *testing.T) {
			d.interceptGetBlocks(t, func(ctx context.Context, honest op.LedgerServiceClient, req *operatorv1.GetBlocksRequest) (*operatorv1.GetBlocksResponse, error) {
				res, err := honest.GetBlocks(ctx, req)
				if err == nil {
					tt.bend(res)
				}
				return res, err
			})
			out, errOut := d.want(tt.code, "ledger", "verify", "--genesis", d.genesis)
			if !strings.Contains(out+errOut, tt.said) {
				t.Error(out, errOut)
			}
		})
	}
}

// TestVerifyFindsBadBlockInLaterBatch checks that verification reports a bad block beyond the first
// batch, without waiting for the batches that it has prefetched.
func TestVerifyFindsBadBlockInLaterBatch(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	d.grow(600, 0)
	d.w.setCorruptBlock(func(height uint64, b *operator.LedgerBlock) {
		if height == 300 {
			b.Block.Certificate = nil
		}
	})
	d.interceptGetBlocks(t, func(ctx context.Context, honest op.LedgerServiceClient, req *operatorv1.GetBlocksRequest) (*operatorv1.GetBlocksResponse, error) {
		if req.From <= 300 {
			return honest.GetBlocks(ctx, req)
		}
		<-ctx.Done() // Block until the client cancels.
		return nil, ctx.Err()
	})
	_, errOut := d.want(core.ExitFailed, "ledger", "verify", "--genesis", d.genesis)
	if !strings.Contains(errOut, "block 300 is invalid") {
		t.Error(errOut)
	}
}

// TestVerifyReportsUnreadableBlock checks that a read error names the block and that the ledger is
// not reported as good.
func TestVerifyReportsUnreadableBlock(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	d := newLedgerFixture(t)
	d.grow(600, 0)
	var asked atomic.Int64
	d.interceptGetBlocks(t, func(ctx context.Context, honest op.LedgerServiceClient, req *operatorv1.GetBlocksRequest) (*operatorv1.GetBlocksResponse, error) {
		if asked.Add(1); req.From > 256 {
			return nil, connect.NewError(connect.CodeDataLoss, errors.New("the disk is gone"))
		}
		return honest.GetBlocks(ctx, req)
	})
	out, errOut := d.want(core.ExitFailed, "ledger", "verify", "--genesis", d.genesis)
	if !strings.Contains(errOut, "block 257: ") || !strings.Contains(errOut, "the disk is gone") || strings.Contains(out, "good") || asked.Load() != 2 {
		t.Error(asked.Load(), out, errOut)
	}
}
