// Package light is a light client for the ledger. Given only the genesis or the current validator
// set, it verifies that a block was certified and proves the state of an account after that block.
//
// It accepts a block only if a quorum of the known validators signed it, changes the known
// validators only through a block that the previous set certified, and accepts a state proof only
// against such a block. It does not execute transactions, so it assumes that every quorum contains
// an honest validator. It also cannot tell whether a block is the latest.
package light

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Errors returned by the light client.
var (
	ErrMalformed   = errors.New("malformed header, certificate or proof")
	ErrChain       = errors.New("block is for another chain")
	ErrQuorum      = errors.New("too few validators have signed")
	ErrValidators  = errors.New("block is certified by an unknown validator set")
	ErrCertificate = errors.New("certificate is for another block")
	ErrProof       = trie.ErrProof
)

// Limits on decoded input.
const (
	MaxHeaderBytes      = 4 << 10
	MaxCertificateBytes = 64 << 10
	MaxMetadataBytes    = 1 << 10
	MaxValidators       = 128
	// MaxGenesisFileBytes limits an encoded genesis that carries the state of a predecessor.
	MaxGenesisFileBytes = 256 << 20
)

// Quorum returns the number of signatures that a block needs from n validators: more than (n+f)/2,
// where f = (n-1)/3 is the number of faulty validators tolerated. Any two quorums therefore share
// an honest validator.
func Quorum(n int) int {
	f := (n - 1) / 3
	return (n + f + 2) / 2
}

// Faults returns the number of faulty validators that a set of n tolerates.
func Faults(n int) int { return max(n-1, 0) / 3 }

// ParseHeader decodes a block header and checks that it belongs to chain. An empty chain matches
// any chain ID.
func ParseHeader(chain string, b []byte) (*ledgerv1.Header, error) {
	h := new(ledgerv1.Header)
	if len(b) == 0 || len(b) > MaxHeaderBytes || proto.Unmarshal(b, h) != nil {
		return nil, fmt.Errorf("%w: header", ErrMalformed)
	}
	if len(h.State) != 32 || len(h.Transactions) != 32 || len(h.Results) != 32 || len(h.Parent) != 32 {
		return nil, fmt.Errorf("%w: header: every hash must have 32 bytes", ErrMalformed)
	}
	if chain != "" && h.ChainId != chain {
		return nil, fmt.Errorf("%w: %q, want %q; if the ledger was continued on a new chain, get the new genesis file from an operator whom you trust",
			ErrChain, h.ChainId, chain)
	}
	return h, nil
}

// VerifyCertificate checks that c certifies header with signatures from a quorum of set.
func VerifyCertificate(header []byte, set *ledgerv1.ValidatorSet, c *ledgerv1.Certificate) error {
	h, err := ParseHeader("", header)
	if err != nil {
		return err
	}
	hash := seal.HeaderHash(header)
	switch {
	case h.ValidatorsVersion != set.GetVersion():
		return fmt.Errorf("%w: version %d, want %d", ErrValidators, h.ValidatorsVersion, set.GetVersion())
	case c.GetHeight() != h.Height || !bytes.Equal(c.GetBlock(), hash[:]):
		return fmt.Errorf("%w: height %d", ErrCertificate, c.GetHeight())
	case len(c.Metadata) > MaxMetadataBytes || len(c.Signatures) > MaxValidators:
		return fmt.Errorf("%w: certificate", ErrMalformed)
	}
	vote, want := seal.VoteOf(c, set.Version), Quorum(len(set.Validators))
	signed := map[string]bool{}
	for _, s := range c.Signatures { // Signatures from non-validators are ignored.
		if len(signed) < want && Member(set, s.GetValidator()) && seal.VerifyVote(h.ChainId, vote, s.Validator, s.Signature) {
			signed[string(s.Validator)] = true
		}
	}
	if len(signed) < want || len(set.Validators) == 0 {
		return fmt.Errorf("%w: %d of %d, want %d", ErrQuorum, len(signed), len(set.Validators), want)
	}
	return nil
}

// Member reports whether key belongs to a validator in set.
func Member(set *ledgerv1.ValidatorSet, key []byte) bool {
	return slices.ContainsFunc(set.GetValidators(), func(v *ledgerv1.Validator) bool { return bytes.Equal(v.GetKey(), key) })
}

// Client tracks the validator set of one chain. It is not safe for concurrent use.
type Client struct {
	Chain      string
	Validators *ledgerv1.ValidatorSet
	Height     uint64    // highest block verified so far
	Genesis    seal.Hash // hash of the unsigned header of block 0; if zero, that block is not accepted

	// GenesisFile is the SHA-256 of the encoded genesis. If it is set, a header that names another one is refused.
	// Bound also refuses a header that names none, which is right if the genesis starts with version 2 of the rules.
	GenesisFile seal.Hash
	Bound       bool
}

// Block verifies a header against its certificate and returns it decoded.
func (c *Client) Block(header []byte, certificate *ledgerv1.Certificate) (*ledgerv1.Header, error) {
	h, err := ParseHeader(c.Chain, header)
	if err != nil {
		return nil, err
	}
	if err := c.checkGenesis(h); err != nil {
		return nil, err
	}
	if err := VerifyCertificate(header, c.Validators, certificate); err != nil {
		return nil, err
	}
	c.Height = max(c.Height, h.Height)
	return h, nil
}

func (c *Client) checkGenesis(h *ledgerv1.Header) error {
	named := h.Genesis
	if len(named) == 0 && !c.Bound || c.GenesisFile == (seal.Hash{}) || bytes.Equal(named, c.GenesisFile[:]) {
		return nil
	}
	return fmt.Errorf("%w: it has the name %q, but another genesis", ErrChain, h.ChainId)
}

// Account verifies an account proof and returns the account as of the proof's block. The account is
// nil if the proof shows that it did not exist.
func (c *Client) Account(p *ledgerv1.AccountProof) (*ledgerv1.Account, *ledgerv1.Header, error) {
	value, h, err := c.Held(p.GetHeader(), p.GetCertificate(), p.GetProof(), seal.AccountKey(p.GetAccount()))
	if err != nil || value == nil {
		return nil, h, err
	}
	a := new(ledgerv1.Account)
	if err := proto.Unmarshal(value, a); err != nil {
		return nil, nil, fmt.Errorf("%w: account", ErrMalformed)
	}
	return a, h, nil
}

// Change replaces the client's validator set with the one that proof shows in the state after the
// certified block.
func (c *Client) Change(header, certificate []byte, proof *ledgerv1.TrieProof) error {
	value, h, err := c.Held(header, certificate, proof, seal.ValidatorsKey())
	if err != nil {
		return err
	}
	set := new(ledgerv1.ValidatorSet)
	if value == nil || proto.Unmarshal(value, set) != nil || len(set.Validators) == 0 || len(set.Validators) > MaxValidators {
		return fmt.Errorf("%w: validators", ErrMalformed)
	}
	if set.Version < c.Validators.GetVersion() { // The version may skip, because one block can hold several changes.
		return fmt.Errorf("%w: version %d after %d, at height %d", ErrValidators, set.Version, c.Validators.GetVersion(), h.Height)
	}
	c.Validators = set
	return nil
}

// Follow is like Change but rejects a proof that leaves the validator set's version unchanged, so
// that a peer cannot send an endless sequence of proofs without progress.
func (c *Client) Follow(p *ledgerv1.ValidatorsProof) error {
	before := c.Validators
	if err := c.Change(p.GetHeader(), p.GetCertificate(), p.GetProof()); err != nil {
		return err
	}
	if c.Validators.Version == before.GetVersion() {
		c.Validators = before
		return fmt.Errorf("%w: the proof does not advance the validator set beyond version %d", ErrValidators, before.GetVersion())
	}
	return nil
}

// FollowTo calls Follow for each change in order until the validator set has the given version. It
// ignores the remaining changes.
func (c *Client) FollowTo(version uint64, changes []*ledgerv1.ValidatorsProof) error {
	for _, p := range changes {
		if c.Validators.GetVersion() >= version {
			break
		}
		if err := c.Follow(p); err != nil {
			return err
		}
	}
	if got := c.Validators.GetVersion(); got != version {
		return fmt.Errorf("%w: the changes lead to version %d, want %d", ErrValidators, got, version)
	}
	return nil
}

// Held verifies a proof for a trie key against a certified block and returns the value stored
// there, or nil if the key is absent. Package seal defines the keys.
func (c *Client) Held(header, certificate []byte, proof *ledgerv1.TrieProof, trieKey trie.Hash) ([]byte, *ledgerv1.Header, error) {
	h, err := c.verifyHeader(header, certificate)
	if err != nil {
		return nil, nil, err
	}
	if !bytes.Equal(proof.GetKey(), trieKey[:]) {
		return nil, nil, fmt.Errorf("%w: the proof is for another key", ErrProof)
	}
	value, err := trie.Verify(trie.Hash(h.State), proof)
	return value, h, err
}

// verifyHeader verifies a header against its encoded certificate. The genesis header needs no
// certificate.
func (c *Client) verifyHeader(header, certificate []byte) (*ledgerv1.Header, error) {
	if len(certificate) == 0 && c.Genesis != (seal.Hash{}) && seal.HeaderHash(header) == c.Genesis {
		return ParseHeader(c.Chain, header)
	}
	cert := new(ledgerv1.Certificate)
	if len(certificate) > MaxCertificateBytes || proto.Unmarshal(certificate, cert) != nil {
		return nil, fmt.Errorf("%w: certificate", ErrMalformed)
	}
	return c.Block(header, cert)
}
