package verify

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A Genesis is the root of trust from which a ledger is verified.
type Genesis struct {
	Encoded  []byte
	Document *ledgerv1.Genesis
	State    ledger.State
	Header   []byte      // header of block 0
	Hash     ledger.Hash // hash of Header, which identifies the chain
}

// ParseGenesis decodes a genesis document and derives the initial state from it.
func ParseGenesis(encoded []byte) (*Genesis, error) {
	g, err := ledger.ParseGenesis(encoded)
	if err != nil {
		return nil, err
	}
	state, header, err := ledger.Genesis(encoded)
	if err != nil {
		return nil, err
	}
	return &Genesis{Encoded: encoded, Document: g, State: state, Header: header, Hash: seal.HeaderHash(header)}, nil
}

// FetchGenesis returns the genesis that the orchestrator reports. The result is unauthenticated, so
// it can be trusted only if its hash is known from another source.
func FetchGenesis(ctx context.Context, c Source) (*Genesis, error) {
	res, err := c.GetGenesis(ctx, &operatorv1.GetGenesisRequest{})
	if err != nil {
		return nil, err
	}
	genesis, err := ParseGenesis(res.Genesis)
	if err != nil {
		return nil, rejectf("invalid genesis from the orchestrator: %w", err)
	}
	return genesis, nil
}

// LightClient returns a new light client that trusts the initial validator set.
func (r *Genesis) LightClient() *light.Client {
	return &light.Client{
		Chain: r.State.Chain(), Validators: r.State.Validators(), Genesis: r.Hash,
		GenesisFile: r.State.Genesis(), Bound: r.State.Rules() >= ledger.RulesPerWorker,
	}
}

// checkSource returns an error if the orchestrator admits that its ledger has another genesis. That is all that can
// be checked for a header under version 1 of the rules, short of fetching every header before it.
func (r *Genesis) checkSource(ctx context.Context, c Source) error {
	res, err := c.GetBlock(ctx, &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: 0}})
	if err != nil {
		return err
	}
	if got := seal.HeaderHash(res.GetBlock().GetBlock().GetHeader()); got != r.Hash {
		return rejectf("%w: the orchestrator's ledger has genesis %x, not %x", light.ErrChain, got, r.Hash)
	}
	return nil
}

// followValidators advances client to the given version of the validator set and returns the proofs
// that it applied.
func followValidators(ctx context.Context, c Source, client *light.Client, version uint64) (proofs []*ledgerv1.ValidatorsProof, err error) {
	for client.Validators.Version < version {
		res, err := c.ListValidatorChanges(ctx, &operatorv1.ListValidatorChangesRequest{AfterVersion: client.Validators.Version})
		if err != nil {
			return nil, err
		}
		if len(res.Changes) == 0 {
			break
		}
		for _, p := range res.Changes {
			if client.Validators.Version >= version {
				break
			}
			if err := client.Follow(p); err != nil {
				return nil, ClassifyError(err)
			}
			proofs = append(proofs, p)
		}
	}
	return proofs, ClassifyError(client.FollowTo(version, nil))
}

// ClassifyError wraps err in a [RejectedError] if it is a verification error of package light or
// ledger. It returns other errors unchanged.
func ClassifyError(err error) error {
	for _, sentinel := range []error{
		light.ErrMalformed, light.ErrChain, light.ErrQuorum, light.ErrValidators, light.ErrCertificate, light.ErrProof,
		ledger.ErrMalformed, ledger.ErrTooLarge, ledger.ErrSignature, ledger.ErrChain, ledger.ErrEvidence, ledger.ErrBlock,
	} {
		if errors.Is(err, sentinel) {
			return rejectf("%w", err)
		}
	}
	return err
}

// validSigners returns the keys of the validators in set that have a valid signature in c.
func validSigners(chain string, set *ledgerv1.ValidatorSet, c *ledgerv1.Certificate) (keys [][]byte) {
	vote := seal.VoteOf(c, set.GetVersion())
	seen := map[string]bool{}
	for _, s := range c.GetSignatures() {
		if !seen[string(s.GetValidator())] && light.Member(set, s.GetValidator()) && seal.VerifyVote(chain, vote, s.Validator, s.Signature) {
			seen[string(s.Validator)] = true
			keys = append(keys, s.Validator)
		}
	}
	return keys
}

// parseCertificate decodes a certificate. Empty input yields a certificate without signatures, like
// that of the genesis.
func parseCertificate(encoded []byte) (*ledgerv1.Certificate, error) {
	c := new(ledgerv1.Certificate)
	if len(encoded) > light.MaxCertificateBytes || proto.Unmarshal(encoded, c) != nil {
		return nil, rejectf("%w", light.ErrMalformed)
	}
	return c, nil
}
