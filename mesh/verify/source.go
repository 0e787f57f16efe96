package verify

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/events/phrase"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A Source serves ledger data. The ledger client of the operator API implements it. Its responses are not trusted.
type Source interface {
	GetGenesis(context.Context, *operatorv1.GetGenesisRequest) (*operatorv1.GetGenesisResponse, error)
	GetBlock(context.Context, *operatorv1.GetBlockRequest) (*operatorv1.GetBlockResponse, error)
	GetBlocks(context.Context, *operatorv1.GetBlocksRequest) (*operatorv1.GetBlocksResponse, error)
	GetProof(context.Context, *operatorv1.GetProofRequest) (*operatorv1.GetProofResponse, error)
	ListTransactions(context.Context, *operatorv1.ListTransactionsRequest) (*operatorv1.ListTransactionsResponse, error)
	ListValidatorChanges(context.Context, *operatorv1.ListValidatorChangesRequest) (*operatorv1.ListValidatorChangesResponse, error)
}

// A RejectedError reports that ledger data is malformed or failed verification.
type RejectedError struct{ err error }

func (e *RejectedError) Error() string { return e.err.Error() }
func (e *RejectedError) Unwrap() error { return e.err }

func rejectf(format string, args ...any) error {
	return &RejectedError{fmt.Errorf(format, args...)}
}

// enumName returns the lower-case name of an enum value, without the prefix of its type.
func enumName(e protoreflect.Enum) string { return phrase.Name(e.Descriptor(), e.Number()) }
