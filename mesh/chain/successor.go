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

// CheckSuccessor returns an error that wraps ErrGenesis if moving from this chain to the successor g would lose one of
// its blocks, or if g differs from this chain's own successor in more than its name, its validators and their minimum
// stake. If this chain ends before the predecessor's last block, it has no state to compare, and verified is false.
func (c *Chain) CheckSuccessor(g *ledgerv1.Genesis) (verified bool, _ error) {
	p := g.GetPredecessor()
	h, err := light.ParseHeader(c.id, p.GetHeader())
	state := c.State()
	switch {
	case err != nil || !bytes.Equal(p.GetGenesis(), c.genesis[:]):
		return false, fmt.Errorf("%w: the new genesis does not continue the chain %s", ErrGenesis, c.id)
	case state.Height() > h.Height:
		return false, fmt.Errorf("%w: the new genesis continues after block %d of %s, but this node has block %d. "+
			"Derive it again from this data directory with shardy genesis continue", ErrGenesis, h.Height, c.id, state.Height())
	case g.TimeUs != h.TimeUs || p.SettledSinceUs > h.TimeUs:
		return false, c.errAltered("times", h.Height)
	case state.Height() < h.Height:
		return false, nil
	case state.Head() != seal.HeaderHash(p.Header):
		return false, fmt.Errorf("%w: the new genesis continues another block %d than this node's", ErrGenesis, h.Height)
	}
	own, err := c.Successor()
	if err != nil {
		return false, err
	}
	own.Params.MinValidatorStake = g.Params.GetMinValidatorStake()
	switch {
	case !proto.Equal(own.Params, g.Params):
		return false, c.errAltered("parameters", h.Height)
	case !c.allowsSettledSince(p.SettledSinceUs, own.Predecessor.SettledSinceUs):
		return false, c.errAltered("times", h.Height)
	case !slices.EqualFunc(own.Predecessor.Entries, p.Entries, func(a, b *ledgerv1.StateEntry) bool { return proto.Equal(a, b) }):
		return false, c.errAltered("state entries", h.Height)
	}
	return true, nil
}

func (c *Chain) errAltered(what string, height uint64) error {
	return fmt.Errorf("%w: the %s in the new genesis do not match block %d of %s. Derive it again with shardy genesis continue",
		ErrGenesis, what, height, c.id)
}

// allowsSettledSince reports whether an honest node may have derived that value of Predecessor.settled_since_us, given
// this node's own. Pruning makes the value later, and a value that is too early lets jobs be paid twice.
func (c *Chain) allowsSettledSince(us, own int64) bool {
	state := c.State()
	switch {
	case state.Height() <= state.Params().GetEvidenceBlocks():
		return us == own
	case c.HasPrunedPayments():
		return us > 0
	}
	return us >= own
}

// HasPrunedPayments reports whether the chain lacks the oldest block whose payments the state remembers. Successor then
// states a later Predecessor.settled_since_us than a node with that block.
func (c *Chain) HasPrunedPayments() bool {
	state := c.State()
	height, memory := state.Height(), state.Params().GetEvidenceBlocks()
	return height > memory && c.segments.low() > height-memory
}

// SuccessorOf decodes a genesis if it continues the chain in dir. Otherwise it returns nil.
func SuccessorOf(dir string, genesis []byte) (*ledgerv1.Genesis, error) {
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
	return g, nil
}
