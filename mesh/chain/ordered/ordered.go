// Package ordered adapts a chain.Chain to the consensus.Application interface.
//
// It is a separate package so that programs that only read a chain do not depend on the consensus
// engine.
package ordered

import (
	"time"

	"github.com/shardy-network/orchestrator/mesh/chain"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Application implements consensus.Application for a chain.
type Application struct{ Chain *chain.Chain }

var _ consensus.Application = Application{}

// Check returns an error if tx is invalid regardless of the state.
func (a Application) Check(tx []byte) error {
	c, err := a.Chain.Check(tx)
	if err != nil {
		return err
	}
	return a.Chain.State().Admits(c)
}

// Propose returns the header of the next block.
func (a Application) Propose(at consensus.Place, txs [][]byte, now time.Time) ([]byte, error) {
	return a.Chain.Propose(place(at), txs, now)
}

// Verify returns an error unless an honest leader could have proposed the block.
func (a Application) Verify(at consensus.Place, block *ledgerv1.Block) error {
	return a.Chain.Verify(place(at), block)
}

// Commit appends a block, which is durable when Commit returns.
func (a Application) Commit(block *ledgerv1.Block, certificate *ledgerv1.Certificate) error {
	return a.Chain.Commit(block, certificate)
}

// Height returns the height of the last block.
func (a Application) Height() uint64 { return a.Chain.Height() }

// Block returns a committed block.
func (a Application) Block(height uint64) (*ledgerv1.CertifiedBlock, error) {
	return a.Chain.Block(height)
}

// Validators returns the validator set that must certify the next block.
func (a Application) Validators() (*ledgerv1.ValidatorSet, error) { return a.Chain.Validators(), nil }

func place(at consensus.Place) chain.Place {
	return chain.Place{Height: at.Height, Proposer: at.Proposer[:], ValidatorsVersion: at.ValidatorsVersion}
}
