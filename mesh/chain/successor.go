package chain

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Predecessor returns the chain that this one continues, without its state, or nil. The caller MUST NOT modify it.
func (c *Chain) Predecessor() *ledgerv1.Predecessor { return c.predecessor }

// Successor returns a genesis that continues with the state after the last block; see ledger.State.Successor. The caller
// must add the chain ID and the validators. Nodes with the same last block return the same genesis, unless one has
// pruned the oldest block whose payments the state remembers.
func (c *Chain) Successor() (*ledgerv1.Genesis, error) {
	v := c.view.Load()
	g, err := v.state.Successor(v.block.Block.Header)
	if err != nil {
		return nil, err
	}
	g.Predecessor.SettledSinceUs = c.predecessor.GetSettledSinceUs()
	height, memory := v.state.Height(), v.state.Params().GetEvidenceBlocks()
	if height <= memory {
		return g, nil
	}
	b := v.block
	if oldest := max(height-memory, c.segments.low()); oldest < height {
		b, err = c.Block(oldest)
		if err != nil {
			return nil, err
		}
	}
	h, err := light.ParseHeader(c.id, b.Block.Header)
	g.Predecessor.SettledSinceUs = h.GetTimeUs()
	return g, err
}

// CheckSuccessor returns an error that wraps ErrGenesis if moving from this chain to a successor would lose one of its
// blocks, or if the successor's state is not the one that this chain has. A chain that ends before the predecessor's
// last block has nothing to compare.
func (c *Chain) CheckSuccessor(p *ledgerv1.Predecessor) error {
	h, err := light.ParseHeader(c.id, p.GetHeader())
	state := c.State()
	switch {
	case err != nil || !bytes.Equal(p.GetGenesis(), c.genesis[:]):
		return fmt.Errorf("%w: the new genesis does not continue the chain %s", ErrGenesis, c.id)
	case state.Height() > h.Height:
		return fmt.Errorf("%w: the new genesis continues after block %d of %s, but this node has block %d. "+
			"Derive it again from this data directory with shardy genesis continue", ErrGenesis, h.Height, c.id, state.Height())
	case state.Height() < h.Height:
		return nil
	case state.Head() != seal.HeaderHash(p.Header):
		return fmt.Errorf("%w: the new genesis continues another block %d than this node's", ErrGenesis, h.Height)
	}
	own, err := state.Successor(p.Header)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(own.Predecessor.Entries, p.Entries, func(a, b *ledgerv1.StateEntry) bool { return proto.Equal(a, b) }) {
		return fmt.Errorf("%w: the state in the new genesis is not the state after block %d of %s", ErrGenesis, h.Height, c.id)
	}
	return nil
}

// PredecessorIn returns the predecessor that an encoded genesis names, if dir has that chain. Otherwise it returns nil.
func PredecessorIn(dir string, genesis []byte) (*ledgerv1.Predecessor, error) {
	stored, err := os.ReadFile(filepath.Join(dir, "genesis"))
	if errors.Is(err, os.ErrNotExist) || len(genesis) == 0 || bytes.Equal(stored, genesis) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	g, err := ledger.ParseGenesis(genesis)
	if hash := sha256.Sum256(stored); err != nil || !bytes.Equal(g.GetPredecessor().GetGenesis(), hash[:]) {
		return nil, err
	}
	return g.Predecessor, nil
}
