package operator

import (
	"context"
	"crypto/ed25519"
	"net/http"
	"unicode/utf8"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// Limits of LedgerService. A call that waits for one of the semaphores for longer than
// semaphoreTimeout is rejected.
const (
	maxScans       = 8  // concurrent calls that scan blocks or accounts
	maxChecks      = 4  // concurrent signature checks of transactions
	maxProofs      = 64 // proofs built concurrently
	maxChanges     = 64 // proofs of validator changes per response
	maxAccountScan = 20_000
)

var ledgerServiceDecl = service{
	name: op.LedgerServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewLedgerServiceHandler(a.ledgerService, opts)
	},
	procedures: map[string]procedure{
		op.LedgerServiceGetLedgerProcedure:            {roles: access.Public},
		op.LedgerServiceGetGenesisProcedure:           {roles: access.Public},
		op.LedgerServiceGetProofProcedure:             {roles: access.Public},
		op.LedgerServiceListAccountsProcedure:         {roles: access.Public},
		op.LedgerServiceGetBlockProcedure:             {roles: access.Public},
		op.LedgerServiceGetBlocksProcedure:            {roles: access.Public},
		op.LedgerServiceListBlocksProcedure:           {roles: access.Public},
		op.LedgerServiceGetTransactionProcedure:       {roles: access.Public},
		op.LedgerServiceListTransactionsProcedure:     {roles: access.Public},
		op.LedgerServiceSubmitTransactionProcedure:    {roles: access.Public},
		op.LedgerServiceListValidatorChangesProcedure: {roles: access.Public},
	},
	requestBytes: func(int) int { return maxLedgerRequestBytes },
	errors: []mapping{
		{err: errWaits, code: connect.CodeResourceExhausted, reason: "WAITS"},
		{err: errIndexing, code: connect.CodeUnavailable, reason: "LEARNING"},
		{err: ErrNotOnLedger, code: connect.CodeNotFound, reason: "NOT_FOUND"},
		{err: ErrLedgerPruned, code: connect.CodeNotFound, reason: "PRUNED"},
		{err: ErrLedgerFull, code: connect.CodeResourceExhausted, reason: "LEDGER_FULL"},
		{err: ErrLedgerDown, code: connect.CodeUnavailable, reason: "LEDGER_DOWN"},
		{err: ledger.ErrMalformed, code: connect.CodeInvalidArgument, reason: "TRANSACTION_MALFORMED"},
		{err: ledger.ErrTooLarge, code: connect.CodeInvalidArgument, reason: "TRANSACTION_TOO_LARGE"},
		{err: ledger.ErrSignature, code: connect.CodeInvalidArgument, reason: "TRANSACTION_SIGNATURE"},
		{err: ledger.ErrChain, code: connect.CodeInvalidArgument, reason: "TRANSACTION_CHAIN"},
		{err: ledger.ErrEvidence, code: connect.CodeInvalidArgument, reason: "TRANSACTION_EVIDENCE"},
	},
}

// ledgerService reads the ledger and forwards transactions. It needs no token: reads come with proofs, and each
// transaction is signed by its sender's account.
type ledgerService struct {
	ledger    Ledger          // may be nil
	closed    context.Context // ends when the API is closed
	anonymous *anonymousClients

	blockHashes *hashIndex
	scans       semaphore // limits scans of blocks and accounts
	checks      semaphore // limits signature checks of transactions
	proofs      semaphore
}

func newLedgerService(c *components) *ledgerService {
	return &ledgerService{
		ledger:      c.deps.Ledger,
		closed:      c.closed,
		anonymous:   c.anonymous,
		blockHashes: newHashIndex(maxHashes),
		scans:       make(semaphore, maxScans),
		checks:      make(semaphore, maxChecks),
		proofs:      make(semaphore, maxProofs),
	}
}

// requireLedger returns the ledger, or errNoMesh if this orchestrator has none.
func (svc *ledgerService) requireLedger() (Ledger, error) {
	if svc.ledger == nil {
		return nil, errNoMesh
	}
	return svc.ledger, nil
}

// GetLedger returns the current status of the ledger.
func (svc *ledgerService) GetLedger(
	context.Context, *operatorv1.GetLedgerRequest,
) (*operatorv1.GetLedgerResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	s, status := l.State(), l.Standing()
	head, root := s.Head(), s.Root()
	return &operatorv1.GetLedgerResponse{
		ChainId:        s.Chain(),
		Genesis:        status.Genesis[:],
		Height:         s.Height(),
		Block:          head[:],
		State:          root[:],
		TimeUs:         s.TimeUs(),
		LowHeight:      status.Low,
		SnapshotHeight: status.Snapshot,
		Params:         s.Params(),
		Supply:         s.Supply(),
		Validators:     s.Validators(),
		Accounts:       s.CountAccounts(),
		Consensus:      status.Consensus,
		Settlement:     status.Settlement,
		Rules:          uint32(s.Rules()),
	}, nil
}

// GetGenesis returns the chain's encoded genesis.
func (svc *ledgerService) GetGenesis(
	ctx context.Context, _ *operatorv1.GetGenesisRequest,
) (*operatorv1.GetGenesisResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	if err := svc.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.scans.release()
	encoded, err := l.Genesis()
	if err != nil {
		return nil, err
	}
	return &operatorv1.GetGenesisResponse{Genesis: encoded}, nil
}

// GetProof returns a proof of the value at a key of the ledger's state, or of its absence.
func (svc *ledgerService) GetProof(
	ctx context.Context, req *operatorv1.GetProofRequest,
) (*operatorv1.GetProofResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	key, err := stateKeyOf(req)
	if err != nil {
		return nil, err
	}
	if err := svc.proofs.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.proofs.release()
	header, certificate, proof, err := l.Prove(key)
	if err != nil {
		return nil, err
	}
	return &operatorv1.GetProofResponse{Header: header, Certificate: certificate, Proof: proof}, nil
}

// stateKeyOf returns the state key that the request selects.
func stateKeyOf(req *operatorv1.GetProofRequest) (ledger.Hash, error) {
	switch p := req.Place.(type) {
	case *operatorv1.GetProofRequest_Account:
		return seal.AccountKey(p.Account), checkPublicKey("account", p.Account)
	case *operatorv1.GetProofRequest_Validators:
		return seal.ValidatorsKey(), nil
	case *operatorv1.GetProofRequest_Anchor:
		return seal.AnchorKey(p.Anchor), checkPublicKey("anchor", p.Anchor)
	case *operatorv1.GetProofRequest_Cursor:
		return seal.CursorKey(p.Cursor), checkPublicKey("cursor", p.Cursor)
	case *operatorv1.GetProofRequest_Settled:
		return seal.SettledKey(p.Settled.GetOrchestrator(), p.Settled.GetJob()), checkJobKey("settled", p.Settled)
	case *operatorv1.GetProofRequest_Escrow:
		return seal.EscrowKey(p.Escrow.GetOrchestrator(), p.Escrow.GetJob()), checkJobKey("escrow", p.Escrow)
	case *operatorv1.GetProofRequest_Supply:
		return seal.SupplyKey(), nil
	case *operatorv1.GetProofRequest_Params:
		return seal.ParamsKey(), nil
	case *operatorv1.GetProofRequest_Penalty:
		at := p.Penalty
		err := checkJobKey("penalty", &operatorv1.JobPlace{Orchestrator: at.GetOrchestrator(), Job: at.GetJob()})
		if err == nil {
			err = checkPublicKey("penalty.worker", at.GetWorker())
		}
		return seal.PenaltyKey(at.GetOrchestrator(), at.GetWorker(), at.GetJob()), err
	}
	return ledger.Hash{}, invalidField("place", "is required")
}

func checkJobKey(field string, p *operatorv1.JobPlace) error {
	if err := checkPublicKey(field+".orchestrator", p.GetOrchestrator()); err != nil {
		return err
	}
	return checkJobName(field+".job", p.GetJob())
}

func checkPublicKey(field string, key []byte) error {
	if len(key) != ed25519.PublicKeySize {
		return invalidField(field, "must be 32 bytes long")
	}
	return nil
}

// checkJobName rejects a string that is not a valid job name on a ledger.
func checkJobName(field, job string) error {
	if job == "" || len(job) > ledger.MaxJobBytes || !utf8.ValidString(job) {
		return invalidField(field, "must be 1 to 128 bytes of UTF-8")
	}
	return nil
}

// ListAccounts lists accounts in the order of their state keys. One call scans at most
// maxAccountScan entries of the state, so a page may be empty although more accounts follow.
func (svc *ledgerService) ListAccounts(
	ctx context.Context, req *operatorv1.ListAccountsRequest,
) (*operatorv1.ListAccountsResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	cursor, page, err := openPage(req.PageSize, req.PageToken, "accounts")
	if err != nil {
		return nil, err
	}
	var from ledger.Hash
	if page.After != "" && len(page.After) != len(from) {
		return nil, readmodel.ErrPage
	}
	copy(from[:], page.After)
	if err := svc.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.scans.release()
	s := l.State()
	res := &operatorv1.ListAccountsResponse{Height: s.Height()}
	var next ledger.Hash
	var more bool
	res.Accounts, next, more = s.AccountsFrom(from, page.Limit, maxAccountScan)
	if more {
		res.NextPageToken = cursor.token(string(next[:]))
	}
	return res, nil
}

// ListValidatorChanges returns proofs of the changes that lead from a version of the validator set
// to the current one.
func (svc *ledgerService) ListValidatorChanges(
	ctx context.Context, req *operatorv1.ListValidatorChangesRequest,
) (*operatorv1.ListValidatorChangesResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	after := max(req.AfterVersion, 1) // Version 1 is the set in genesis.
	if after > l.State().Validators().GetVersion() {
		return nil, invalidField("after_version", "is above the current version of the validator set")
	}
	if err := svc.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.scans.release()
	changes, more, err := l.Changes(after, maxChanges)
	if err != nil {
		return nil, err
	}
	return &operatorv1.ListValidatorChangesResponse{Changes: changes, More: more}, nil
}
