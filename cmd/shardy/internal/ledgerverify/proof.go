package ledgerverify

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

// verification is what an answer was held against.
type Verification struct {
	Genesis    string   `json:"genesis"`
	Height     uint64   `json:"height"`
	Block      string   `json:"block"`
	Version    uint64   `json:"validators_version"`
	Signers    []string `json:"signers"`
	Validators int      `json:"validators"`
}

func (v *Verification) String() string {
	if v.Height == 0 {
		return "it is the genesis " + v.Genesis
	}
	return fmt.Sprintf("against genesis %s, signed by %d of %d validators", v.Genesis, len(v.Signers), v.Validators)
}

func AccountRequest(key []byte) *operatorv1.GetProofRequest {
	return &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Account{Account: key}}
}

// placeOf is where in the state a thing lies, and what kind of message lies there.
func StateKey(r *operatorv1.GetProofRequest) (key ledger.Hash, kind proto.Message, err error) {
	switch p := r.GetPlace().(type) {
	case *operatorv1.GetProofRequest_Account:
		return seal.AccountKey(p.Account), new(ledgerv1.Account), checkKeySizes(p.Account)
	case *operatorv1.GetProofRequest_Validators:
		return seal.ValidatorsKey(), new(ledgerv1.ValidatorSet), nil
	case *operatorv1.GetProofRequest_Anchor:
		return seal.AnchorKey(p.Anchor), new(ledgerv1.Anchor), checkKeySizes(p.Anchor)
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
	return key, nil, fmt.Errorf("%w: it is of nothing that is known", light.ErrProof)
}

func checkKeySizes(keys ...[]byte) error {
	for _, k := range keys {
		if len(k) != ed25519.PublicKeySize {
			return fmt.Errorf("%w: a key has %d bytes", light.ErrProof, len(k))
		}
	}
	return nil
}

// holding is what lies at a place of the state after a block.
type StateValue struct {
	Value        proto.Message // nil: nothing does
	Header       *ledgerv1.Header
	Verification *Verification // nil: nobody has checked it
}

// checkProof holds a proof against a genesis.
func CheckProof(genesis *Genesis, file *operatorv1.ProofFile) (h StateValue, err error) {
	if !bytes.Equal(file.GetGenesis(), genesis.Hash[:]) {
		return h, fmt.Errorf("%w: it is for genesis %x, not for %x", light.ErrChain, file.GetGenesis(), genesis.Hash)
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
	if header.Height > 0 { // nobody signs genesis
		for _, key := range validSigners(genesis.State.Chain(), client.Validators, certificate) {
			h.Verification.Signers = append(h.Verification.Signers, hex.EncodeToString(key))
		}
	}
	h.Header = header
	h.Value, err = decodeStateValue(value, kind)
	return h, err
}

// decodeHeld reads what lies at a place. Nil: nothing does.
func decodeStateValue(value []byte, kind proto.Message) (proto.Message, error) {
	if len(value) == 0 {
		return nil, nil
	}
	if err := proto.Unmarshal(value, kind); err != nil {
		return nil, fmt.Errorf("%w: its value does not parse", light.ErrMalformed)
	}
	return kind, nil
}

// prove fetches a proof of a place, and all that leads to it from genesis.
func FetchProof(ctx context.Context, c Source, genesis *Genesis, req *operatorv1.GetProofRequest) (*operatorv1.ProofFile, error) {
	state, err := c.GetProof(ctx, req)
	if err != nil {
		return nil, err
	}
	header, err := light.ParseHeader(genesis.State.Chain(), state.GetHeader())
	if err != nil {
		return nil, ClassifyError(err)
	}
	changes, err := followValidators(ctx, c, genesis.LightClient(), header.ValidatorsVersion)
	if err != nil {
		return nil, err
	}
	return &operatorv1.ProofFile{Genesis: genesis.Hash[:], Place: req, Changes: changes, State: state}, nil
}

// held asks what lies at a place, and verifies it if there is a genesis to do it with.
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
