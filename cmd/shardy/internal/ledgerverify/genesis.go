package ledgerverify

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

// chainRoot is what somebody who checks a ledger begins with.
type Genesis struct {
	Encoded  []byte
	Document *ledgerv1.Genesis
	State    ledger.State
	Header   []byte      // of block 0
	Hash     ledger.Hash // of that header: it names the chain
}

// readRoot reads an encoded genesis.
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

// claimedRoot is the genesis that an orchestrator says its ledger begins with.
func FetchGenesis(ctx context.Context, c Source) (*Genesis, error) {
	res, err := c.GetGenesis(ctx, &operatorv1.GetGenesisRequest{})
	if err != nil {
		return nil, err
	}
	genesis, err := ParseGenesis(res.Genesis)
	if err != nil {
		return nil, rejectf("the orchestrator's genesis: %w", err)
	}
	return genesis, nil
}

// client knows the ledger's first validators.
func (r *Genesis) LightClient() *light.Client {
	return &light.Client{Chain: r.State.Chain(), Validators: r.State.Validators(), Genesis: r.Hash}
}

// follow brings a client to the validators of a version, and returns the proofs that led there.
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

// lightError gives what a check of the ledger refuses its exit code.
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

// signers are the validators of a set whose signatures a certificate holds.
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

// parseCertificate reads an encoded certificate; nothing is one without signatures, as genesis has.
func parseCertificate(encoded []byte) (*ledgerv1.Certificate, error) {
	c := new(ledgerv1.Certificate)
	if len(encoded) > light.MaxCertificateBytes || proto.Unmarshal(encoded, c) != nil {
		return nil, rejectf("%w", light.ErrMalformed)
	}
	return c, nil
}
