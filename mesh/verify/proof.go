package verify

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A Verification describes the block and the signatures against which a value was verified.
type Verification struct {
	Genesis    string   `json:"genesis"`
	Height     uint64   `json:"height"`
	Block      string   `json:"block"`
	Version    uint64   `json:"validators_version"`
	Signers    []string `json:"signers"`
	Validators int      `json:"validators"`
	// NameOnly reports that the signatures name the chain but not its genesis, as under version 1 of the rules.
	NameOnly bool `json:"name_only,omitempty"`
}

func (v *Verification) String() string {
	if v.Height == 0 {
		return "the value is part of genesis " + v.Genesis
	}
	text := fmt.Sprintf("against genesis %s, signed by %d of %d validators", v.Genesis, len(v.Signers), v.Validators)
	if v.NameOnly {
		text += "; under version 1 of the rules they sign only the chain's name"
	}
	return text
}

// AccountRequest returns a request for the proof of the account with the given key.
func AccountRequest(key []byte) *operatorv1.GetProofRequest {
	return &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Account{Account: key}}
}

// StateKey returns the key of the state entry that r selects, and an empty message of the entry's
// type.
func StateKey(r *operatorv1.GetProofRequest) (key ledger.Hash, kind proto.Message, err error) {
	switch p := r.GetPlace().(type) {
	case *operatorv1.GetProofRequest_Account:
		return seal.AccountKey(p.Account), new(ledgerv1.Account), checkKeySizes(p.Account)
	case *operatorv1.GetProofRequest_Validators:
		return seal.ValidatorsKey(), new(ledgerv1.ValidatorSet), nil
	case *operatorv1.GetProofRequest_Anchor:
		return seal.AnchorKey(p.Anchor), new(ledgerv1.Anchor), checkKeySizes(p.Anchor)
	case *operatorv1.GetProofRequest_Cursor:
		return seal.CursorKey(p.Cursor), new(ledgerv1.Cursor), checkKeySizes(p.Cursor)
	case *operatorv1.GetProofRequest_Settled:
		return seal.SettledKey(p.Settled.GetOrchestrator(), p.Settled.GetJob()), new(ledgerv1.Settled), checkKeySizes(p.Settled.GetOrchestrator())
	case *operatorv1.GetProofRequest_Escrow:
		return seal.EscrowKey(p.Escrow.GetOrchestrator(), p.Escrow.GetJob()), new(ledgerv1.Escrow), checkKeySizes(p.Escrow.GetOrchestrator())
	case *operatorv1.GetProofRequest_Supply:
		return seal.SupplyKey(), new(ledgerv1.Supply), nil
	case *operatorv1.GetProofRequest_Params:
		return seal.ParamsKey(), new(ledgerv1.Params), nil
	case *operatorv1.GetProofRequest_Penalty:
		q := p.Penalty
		return seal.PenaltyKey(q.GetOrchestrator(), q.GetWorker(), q.GetJob()), new(ledgerv1.Penalty), checkKeySizes(q.GetOrchestrator(), q.GetWorker())
	}
	return key, nil, fmt.Errorf("%w: unknown kind of state entry", light.ErrProof)
}

func checkKeySizes(keys ...[]byte) error {
	for _, k := range keys {
		if len(k) != ed25519.PublicKeySize {
			return fmt.Errorf("%w: invalid key length of %d bytes", light.ErrProof, len(k))
		}
	}
	return nil
}

// A StateValue is the value of a state entry after a block.
type StateValue struct {
	Value        proto.Message // nil if the entry does not exist
	Header       *ledgerv1.Header
	Verification *Verification // nil if the value was not verified
}

// CheckProof verifies a proof against genesis and returns the proven value.
func CheckProof(genesis *Genesis, file *operatorv1.ProofFile) (h StateValue, err error) {
	if !bytes.Equal(file.GetGenesis(), genesis.Hash[:]) {
		return h, fmt.Errorf("%w: the proof is for genesis %x, not %x", light.ErrChain, file.GetGenesis(), genesis.Hash)
	}
	state := file.GetState()
	header, err := light.ParseHeader(genesis.State.Chain(), state.GetHeader())
	if err != nil {
		return h, err
	}
	client := genesis.LightClient()
	if err := client.FollowTo(header.ValidatorsVersion, file.GetChanges()); err != nil {
		return h, err
	}
	key, kind, err := StateKey(file.GetPlace())
	if err != nil {
		return h, err
	}
	value, header, err := client.Held(state.GetHeader(), state.GetCertificate(), state.GetProof(), key)
	if err != nil {
		return h, err
	}
	certificate, err := parseCertificate(state.GetCertificate())
	if err != nil {
		return h, err
	}
	block := seal.HeaderHash(state.GetHeader())
	h.Verification = &Verification{
		Genesis: hex.EncodeToString(genesis.Hash[:]), Height: header.Height, Block: hex.EncodeToString(block[:]), Version: header.ValidatorsVersion,
		Signers: []string{}, Validators: len(client.Validators.GetValidators()),
	}
	if header.Height > 0 { // the genesis is not signed
		h.Verification.NameOnly = len(header.Genesis) == 0
		for _, key := range validSigners(genesis.State.Chain(), client.Validators, certificate) {
			h.Verification.Signers = append(h.Verification.Signers, hex.EncodeToString(key))
		}
	}
	h.Header = header
	h.Value, err = decodeStateValue(value, kind)
	return h, err
}

// decodeStateValue decodes value into kind. It returns nil if value is empty, which means that the
// entry does not exist.
func decodeStateValue(value []byte, kind proto.Message) (proto.Message, error) {
	if len(value) == 0 {
		return nil, nil
	}
	if err := proto.Unmarshal(value, kind); err != nil {
		return nil, fmt.Errorf("%w: cannot decode the state entry", light.ErrMalformed)
	}
	return kind, nil
}

// FetchProof fetches the proof of a state entry, together with the validator changes that link it
// to genesis.
func FetchProof(ctx context.Context, c Source, genesis *Genesis, req *operatorv1.GetProofRequest) (*operatorv1.ProofFile, error) {
	state, err := c.GetProof(ctx, req)
	if err != nil {
		return nil, err
	}
	header, err := light.ParseHeader(genesis.State.Chain(), state.GetHeader())
	if err != nil {
		return nil, ClassifyError(err)
	}
	// Settlements are fetched by the thousand, and the check would double those requests.
	if len(header.Genesis) == 0 && req.GetSettled() == nil {
		if err := genesis.checkSource(ctx, c); err != nil {
			return nil, err
		}
	}
	changes, err := followValidators(ctx, c, genesis.LightClient(), header.ValidatorsVersion)
	if err != nil {
		return nil, err
	}
	return &operatorv1.ProofFile{Genesis: genesis.Hash[:], Place: req, Changes: changes, State: state}, nil
}

// FetchValue fetches a state entry. It verifies the value unless genesis is nil.
func FetchValue(ctx context.Context, c Source, genesis *Genesis, req *operatorv1.GetProofRequest) (h StateValue, err error) {
	if genesis != nil {
		file, err := FetchProof(ctx, c, genesis, req)
		if err != nil {
			return h, err
		}
		h, err = CheckProof(genesis, file)
		return h, ClassifyError(err)
	}
	_, kind, err := StateKey(req)
	if err != nil {
		return h, ClassifyError(err)
	}
	res, err := c.GetProof(ctx, req)
	if err != nil {
		return h, err
	}
	if h.Header, err = light.ParseHeader("", res.GetHeader()); err != nil {
		return h, ClassifyError(err)
	}
	h.Value, err = decodeStateValue(res.GetProof().GetValue(), kind)
	return h, ClassifyError(err)
}
