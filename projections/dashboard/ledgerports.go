package dashboard

import (
	"context"
	"errors"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Ledger supplies the data of the ledger pages. Its queries are those of the API's LedgerService,
// so one implementation can serve both.
//
// A missing item MUST be reported as ErrNotFound. Any other error that the viewer should read MUST
// be a *Refusal. Responses MUST be bounded as ledger.proto specifies and MUST NOT be modified after
// they are returned. The dashboard does not modify them.
type Ledger interface {
	LedgerBlocks
	LedgerState
}

// LedgerBlocks reads blocks and their transactions.
type LedgerBlocks interface {
	// Height returns the height of the latest block. It MUST answer from memory.
	Height() uint64
	// Await blocks until a block of the given height exists, ctx is done, or the ledger has stopped
	// producing blocks. It MUST NOT do any work while it waits.
	Await(ctx context.Context, height uint64) error
	ListBlocks(context.Context, *operatorv1.ListBlocksRequest) (*operatorv1.ListBlocksResponse, error)
	GetBlock(context.Context, *operatorv1.GetBlockRequest) (*operatorv1.GetBlockResponse, error)
	ListTransactions(context.Context, *operatorv1.ListTransactionsRequest) (*operatorv1.ListTransactionsResponse, error)
	GetTransaction(context.Context, *operatorv1.GetTransactionRequest) (*operatorv1.GetTransactionResponse, error)
}

// LedgerState reads the ledger's state as of the latest block.
type LedgerState interface {
	GetLedger(context.Context, *operatorv1.GetLedgerRequest) (*operatorv1.GetLedgerResponse, error)
	GetProof(context.Context, *operatorv1.GetProofRequest) (*operatorv1.GetProofResponse, error)
	ListAccounts(context.Context, *operatorv1.ListAccountsRequest) (*operatorv1.ListAccountsResponse, error)
}

// Mesh supplies the data of the mesh page. Its method is that of the API's MeshService.
type Mesh interface {
	GetMesh(context.Context, *operatorv1.GetMeshRequest) (*operatorv1.GetMeshResponse, error)
}

// errNoMesh is returned by the ledger and mesh pages if the orchestrator has no mesh.
var errNoMesh = errors.New("this orchestrator runs without --mesh")
