package consensus

import (
	"context"
	"errors"
	"time"

	abci "github.com/cometbft/cometbft/abci/types"
	sm "github.com/cometbft/cometbft/state"
	"github.com/cometbft/cometbft/types"
	"google.golang.org/protobuf/proto"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// proposals is CometBFT's application. It builds and verifies the ledger's blocks, but executes
// none, because a block is committed only with a certificate. CometBFT panics if a method returns
// an error.
type proposals struct {
	abci.BaseApplication
	b *ballot
}

// PrepareProposal proposes the oldest pending transactions. If that fails, it proposes nothing,
// which every validator rejects.
func (p *proposals) PrepareProposal(context.Context, *abci.RequestPrepareProposal) (*abci.ResponsePrepareProposal, error) {
	block, err := p.build()
	if err != nil {
		p.logFailure("cannot propose a block", err)
		return new(abci.ResponsePrepareProposal), nil
	}
	return &abci.ResponsePrepareProposal{Txs: [][]byte{block}}, nil
}

func (p *proposals) build() (_ []byte, err error) {
	defer recoverAs(&err)
	e, at := p.b.e, p.b.at
	at.Proposer = e.self
	txs := e.nextBatch()
	e.chain.Lock()
	defer e.chain.Unlock()
	header, err := e.cfg.Application.Propose(at, txs, time.Now())
	if err != nil {
		return nil, err
	}
	return proto.Marshal(&ledgerv1.Block{Header: header, Transactions: txs})
}

func (p *proposals) ProcessProposal(_ context.Context, r *abci.RequestProcessProposal) (*abci.ResponseProcessProposal, error) {
	if err := p.verify(r); err != nil {
		p.logFailure("rejecting a proposed block", err)
		return &abci.ResponseProcessProposal{Status: abci.ResponseProcessProposal_REJECT}, nil
	}
	return &abci.ResponseProcessProposal{Status: abci.ResponseProcessProposal_ACCEPT}, nil
}

func (p *proposals) verify(r *abci.RequestProcessProposal) (err error) {
	defer recoverAs(&err)
	block, err := unwrap(r.Txs)
	if err != nil {
		return err
	}
	proposer, ok := p.b.rounds.keyOf(r.ProposerAddress)
	if !ok {
		return errors.New("the proposer is not a validator")
	}
	e, at := p.b.e, p.b.at
	at.Proposer = proposer
	e.chain.Lock()
	defer e.chain.Unlock()
	if err := e.cfg.Application.Verify(at, block); err != nil {
		return err
	}
	p.b.verified.Store(block)
	return nil
}

// logFailure logs an error, unless its cause is that the block was pulled meanwhile.
func (p *proposals) logFailure(message string, err error) {
	if p.b.e.Height() < p.b.at.Height {
		p.b.e.log.Warn(message, "height", p.b.at.Height, "err", err)
	}
}

// decisionStore is CometBFT's block store. It makes the decision durable in SaveBlock. The
// application's FinalizeBlock would be too late: by then the WAL has ended the height, and CometBFT
// would not replay it after a crash.
type decisionStore struct {
	sm.BlockStore
	b *ballot
}

func (s decisionStore) SaveBlock(block *types.Block, parts *types.PartSet, commit *types.Commit) {
	d, err := newDecision(block, commit)
	if err == nil {
		err = s.b.decide(d)
	}
	if err != nil {
		s.b.in.fail(err)
		panic(err) // CometBFT recovers and stops, which is the only way to keep it from ending the height.
	}
	s.BlockStore.SaveBlock(block, parts, commit)
}
