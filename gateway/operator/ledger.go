package operator

import (
	"context"
	"crypto/ed25519"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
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

// requireLedger returns the ledger, or errNoMesh if this orchestrator has none.
func (a *API) requireLedger() (Ledger, error) {
	if a.deps.Ledger == nil {
		return nil, errNoMesh
	}
	return a.deps.Ledger, nil
}

// GetLedger returns the current status of the ledger.
func (a *API) GetLedger(context.Context, *operatorv1.GetLedgerRequest) (*operatorv1.GetLedgerResponse, error) {
	l, err := a.requireLedger()
	if err != nil {
		return nil, err
	}
	s, status := l.State(), l.Standing()
	head, root := s.Head(), s.Root()
	return &operatorv1.GetLedgerResponse{
		ChainId: s.Chain(), Genesis: status.Genesis[:], Height: s.Height(), Block: head[:], State: root[:], TimeUs: s.TimeUs(),
		LowHeight: status.Low, SnapshotHeight: status.Snapshot, Params: s.Params(), Supply: s.Supply(), Validators: s.Validators(),
		Accounts: s.CountAccounts(), Consensus: status.Consensus, Settlement: status.Settlement,
	}, nil
}

// GetGenesis returns the chain's encoded genesis.
func (a *API) GetGenesis(ctx context.Context, _ *operatorv1.GetGenesisRequest) (*operatorv1.GetGenesisResponse, error) {
	l, err := a.requireLedger()
	if err != nil {
		return nil, err
	}
	if err := a.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer a.scans.release()
	encoded, err := l.Genesis()
	if err != nil {
		return nil, err
	}
	return &operatorv1.GetGenesisResponse{Genesis: encoded}, nil
}

// GetProof returns a proof of the value at a key of the ledger's state, or of its absence.
func (a *API) GetProof(ctx context.Context, req *operatorv1.GetProofRequest) (*operatorv1.GetProofResponse, error) {
	l, err := a.requireLedger()
	if err != nil {
		return nil, err
	}
	key, err := stateKeyOf(req)
	if err != nil {
		return nil, err
	}
	if err := a.proofs.acquire(ctx); err != nil {
		return nil, err
	}
	defer a.proofs.release()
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
func (a *API) ListAccounts(ctx context.Context, req *operatorv1.ListAccountsRequest) (*operatorv1.ListAccountsResponse, error) {
	l, err := a.requireLedger()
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
	if err := a.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer a.scans.release()
	s := l.State()
	res := &operatorv1.ListAccountsResponse{Height: s.Height()}
	var next ledger.Hash
	var more bool
	if res.Accounts, next, more = s.AccountsFrom(from, page.Limit, maxAccountScan); more {
		res.NextPageToken = cursor.token(string(next[:]))
	}
	return res, nil
}

// ListValidatorChanges returns proofs of the changes that lead from a version of the validator set
// to the current one.
func (a *API) ListValidatorChanges(ctx context.Context, req *operatorv1.ListValidatorChangesRequest) (*operatorv1.ListValidatorChangesResponse, error) {
	l, err := a.requireLedger()
	if err != nil {
		return nil, err
	}
	after := max(req.AfterVersion, 1) // Version 1 is the set in genesis.
	if after > l.State().Validators().GetVersion() {
		return nil, invalidField("after_version", "is above the current version of the validator set")
	}
	if err := a.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer a.scans.release()
	changes, more, err := l.Changes(after, maxChanges)
	if err != nil {
		return nil, err
	}
	return &operatorv1.ListValidatorChangesResponse{Changes: changes, More: more}, nil
}
