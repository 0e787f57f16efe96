package operator

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"os"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var errVerdictsNotKept = errors.New("this orchestrator does not have these verdicts")

var verdictServiceDecl = service{
	name: op.VerdictServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewVerdictServiceHandler(verdictService{read: a.shared.deps.Verdicts, scans: a.ledgerService.scans}, opts)
	},
	procedures: map[string]procedure{
		op.VerdictServiceGetVerdictsProcedure: {roles: access.Public},
	},
	requestBytes: func(int) int { return maxLedgerRequestBytes },
	errors:       []mapping{{err: errVerdictsNotKept, code: connect.CodeNotFound, reason: "NOT_FOUND"}},
}

// verdictService serves the verdicts of ranges. It needs no token, because a settlement of a single job
// puts more than its verdict on the ledger.
type verdictService struct {
	read  func(hash [sha256.Size]byte) ([]byte, error) // may be nil
	scans semaphore                                    // shared with ledgerService
}

// GetVerdicts returns a page of verdicts, or the list of a range's pages.
func (svc verdictService) GetVerdicts(ctx context.Context, req *operatorv1.GetVerdictsRequest) (*operatorv1.GetVerdictsResponse, error) {
	switch {
	case len(req.Hash) != sha256.Size:
		return nil, invalidField("hash", "must have 32 bytes")
	case svc.read == nil:
		return nil, errVerdictsNotKept
	}
	if err := svc.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.scans.release()
	content, err := svc.read([sha256.Size]byte(req.Hash))
	if errors.Is(err, os.ErrNotExist) {
		return nil, errVerdictsNotKept
	}
	if err != nil {
		return nil, err
	}
	return &operatorv1.GetVerdictsResponse{Content: content}, nil
}
