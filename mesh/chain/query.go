package chain

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// ID returns the chain ID.
func (c *Chain) ID() string { return c.id }

// Height returns the height of the last block. The genesis block has height 0.
func (c *Chain) Height() uint64 { return c.State().Height() }

// State returns the immutable ledger state after the last block.
func (c *Chain) State() ledger.State { return c.view.Load().state }

// Validators returns the validator set that must certify the next block.
func (c *Chain) Validators() *ledgerv1.ValidatorSet { return c.State().Validators() }

// Status describes the extent of a chain.
type Status struct {
	Height   uint64      // height of the last block
	Hash     ledger.Hash // hash of the last block's header
	Low      uint64      // height of the oldest retained block other than genesis
	Snapshot uint64      // height of the newest snapshot, or 0
	Genesis  ledger.Hash
}

// Status returns the chain's current status.
func (c *Chain) Status() Status {
	s := c.State()
	return Status{Height: s.Height(), Hash: s.Head(), Low: max(c.segments.low(), 1), Snapshot: c.snapshots.newest(), Genesis: c.genesis}
}

// ReadGenesis returns up to limit bytes of the encoded genesis from offset on. It returns none at the end.
func (c *Chain) ReadGenesis(offset uint64, limit int) (_ []byte, err error) {
	f, err := os.Open(filepath.Join(c.cfg.Dir, "genesis"))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return io.ReadAll(io.NewSectionReader(f, int64(min(offset, math.MaxInt32)), int64(limit)))
}

// AccountProof returns a proof of an account's state after the last block, for
// light.Client.Account.
func (c *Chain) AccountProof(key []byte) (*ledgerv1.AccountProof, error) {
	header, certificate, proof, err := c.Prove(seal.AccountKey(key))
	if err != nil {
		return nil, err
	}
	return &ledgerv1.AccountProof{Header: header, Certificate: certificate, Account: key, Proof: proof}, nil
}

// Prove returns a proof of the value at a trie key (see package seal), or of its absence, in the
// state after the last block. It also returns that block's header and certificate. The certificate
// is empty for the genesis block.
func (c *Chain) Prove(key ledger.Hash) (header, certificate []byte, proof *ledgerv1.TrieProof, err error) {
	v := c.view.Load()
	if v.block.Certificate != nil {
		if certificate, err = deterministic.Marshal(v.block.Certificate); err != nil {
			return nil, nil, nil, fmt.Errorf("encode certificate: %w", err)
		}
	}
	return v.block.Block.Header, certificate, v.state.Prove(key), nil
}
