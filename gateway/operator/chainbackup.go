package operator

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

var chainBackupServiceDecl = service{
	name: op.ChainBackupServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewChainBackupServiceHandler(chainBackupService{source: a.backupService.chain, scans: a.ledgerService.scans}, opts)
	},
	procedures: map[string]procedure{
		op.ChainBackupServiceDescribeChainProcedure: {roles: access.Public},
		op.ChainBackupServiceReadChainProcedure:     {roles: access.Public},
	},
	requestBytes: func(int) int { return maxLedgerRequestBytes },
}

// chainBackupService passes requests to Deps.ChainBackup. Like the rest of the ledger it needs no token, so every
// member of a cluster can ask the member with the ledger.
type chainBackupService struct {
	source op.ChainBackupServiceHandler // may be nil
	scans  semaphore                    // shared with ledgerService
}

// DescribeChain returns the extent of the chain. Only an admin gets the peers.
func (svc chainBackupService) DescribeChain(
	ctx context.Context, req *operatorv1.DescribeChainRequest,
) (*operatorv1.DescribeChainResponse, error) {
	if svc.source == nil {
		return nil, errNoMesh
	}
	res, err := svc.source.DescribeChain(ctx, req)
	if err == nil && callerOf(ctx).Role != access.Admin {
		res.Peers = nil
	}
	return res, err
}

// ReadChain returns a part of the chain.
func (svc chainBackupService) ReadChain(ctx context.Context, req *operatorv1.ReadChainRequest) (*operatorv1.ReadChainResponse, error) {
	switch {
	case svc.source == nil:
		return nil, errNoMesh
	case req.Part == nil:
		return nil, invalidField("part", "is required")
	}
	if err := svc.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.scans.release()
	res, err := svc.source.ReadChain(ctx, req)
	anonymousClientOf(ctx).charge((len(res.GetItems()) + blocksPerUnit - 1) / blocksPerUnit)
	return res, err
}
