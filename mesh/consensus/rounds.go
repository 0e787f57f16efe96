package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/cometbft/cometbft/crypto/ed25519"
	syncpb "github.com/cometbft/cometbft/proto/tendermint/blocksync"
	typespb "github.com/cometbft/cometbft/proto/tendermint/types"
	sm "github.com/cometbft/cometbft/state"
	"github.com/cometbft/cometbft/types"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// epoch is the time in every block and vote of CometBFT. The ledger's header has its own time.
var epoch = time.Unix(0, 0).UTC()

// roundChain defines the CometBFT chain whose only block decides one height of the ledger. That
// block's only transaction is the ledger's block. Every validator derives the same roundChain from
// the parent block.
type roundChain struct {
	id         string
	height     int64
	parent     seal.Hash
	validators *types.ValidatorSet // not modified; CometBFT gets copies
}

func newRoundChain(chain string, parent seal.Hash, at Place, m *members) roundChain {
	var all []*types.Validator
	for _, k := range m.keys {
		all = append(all, types.NewValidator(ed25519.PubKey(k[:]), 1))
	}
	set := types.NewValidatorSet(all)
	for !bytes.Equal(set.GetProposer().PubKey.Bytes(), at.Proposer[:]) {
		set.IncrementProposerPriority(1)
	}
	return roundChain{id: seal.RoundChainID(chain, parent[:]), height: int64(at.Height), parent: parent, validators: set}
}

// genesis returns the state from which CometBFT starts.
func (r roundChain) genesis() sm.State {
	params := *types.DefaultConsensusParams()
	params.Block.MaxBytes = maxCometBlock
	return sm.State{
		Version: sm.InitStateVersion, ChainID: r.id, InitialHeight: r.height, LastBlockTime: epoch, ConsensusParams: params,
		Validators: r.validators.Copy(), NextValidators: r.validators.CopyIncrementProposerPriority(1), LastValidators: types.NewValidatorSet(nil),
		LastHeightValidatorsChanged: r.height, LastHeightConsensusParamsChanged: r.height,
	}
}

// keyOf returns the key of the validator with a CometBFT address.
func (r roundChain) keyOf(address []byte) (Key, bool) {
	_, v := r.validators.GetByAddress(address)
	if v == nil {
		return Key{}, false
	}
	return KeyOf(v.PubKey.Bytes())
}

// decision is a block that more than two thirds of the validators have precommitted in one round.
type decision struct {
	block   *ledgerv1.Block
	encoded []byte // CometBFT's block and commit, which prove the decision to a peer
}

func newDecision(block *types.Block, commit *types.Commit) (*decision, error) {
	inner, err := unwrap(block.Txs.ToSliceOfBytes())
	if err != nil {
		return nil, err
	}
	outer, err := block.ToProto()
	if err != nil {
		return nil, err
	}
	encoded, err := (&syncpb.BlockResponse{Block: outer, ExtCommit: commit.WrappedExtendedCommit().ToProto()}).Marshal()
	return &decision{block: inner, encoded: encoded}, err
}

// parseDecision decodes a decision and verifies its commit.
func (r roundChain) parseDecision(raw []byte) (_ *decision, err error) {
	defer recoverAs(&err)
	var m syncpb.BlockResponse
	if err := m.Unmarshal(raw); err != nil {
		return nil, err
	}
	block, err := parseCometBlock(m.Block)
	if err != nil {
		return nil, err
	}
	extended, err := types.ExtendedCommitFromProto(m.ExtCommit)
	if err != nil {
		return nil, err
	}
	commit := extended.ToCommit()
	if !block.HashesTo(commit.BlockID.Hash) {
		return nil, errors.New("the commit is for another block")
	}
	if err := r.validators.VerifyCommit(r.id, commit.BlockID, r.height, commit); err != nil {
		return nil, err
	}
	return newDecision(block, commit)
}

// parseCometBlock converts a block from a peer. It refuses the parts that the first block of a
// chain never needs, so that CometBFT does not have to interpret them.
func parseCometBlock(b *typespb.Block) (_ *types.Block, err error) {
	defer recoverAs(&err)
	if b == nil || len(b.Evidence.Evidence) > 0 || len(b.LastCommit.GetSignatures()) > 0 || len(b.Data.Txs) != 1 {
		return nil, errors.New("the block must have one transaction, and neither evidence nor a last commit")
	}
	return types.BlockFromProto(b)
}

// unwrap returns the ledger's block, given the transactions of CometBFT's.
func unwrap(txs [][]byte) (*ledgerv1.Block, error) {
	if len(txs) != 1 {
		return nil, fmt.Errorf("%w: %d blocks in one proposal", ErrPayload, len(txs))
	}
	block := new(ledgerv1.Block)
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(txs[0], block); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrPayload, err)
	}
	if len(block.Transactions) == 0 {
		return nil, fmt.Errorf("%w: no transactions", ErrPayload)
	}
	return block, checkLimits(block.Transactions)
}

// recoverAs, when deferred, turns a panic into an error. It surrounds calls that interpret the
// bytes of a peer.
func recoverAs(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("panic: %v", r)
	}
}
