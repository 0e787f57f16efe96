package ledger

import (
	"bytes"
	"fmt"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Next is the result of executing the block that follows a state.
type Next struct {
	Header   []byte // encoded ledgerv1.Header
	Receipts []*ledgerv1.Receipt
	State    State
}

// Propose builds and executes the next block. The block's time is nowUs, or the previous block's
// time if that is later. The proposer MUST be a validator.
func (s State) Propose(nowUs int64, proposer []byte, txs []Checked) (Next, error) {
	if !light.Member(s.validators, proposer) {
		return Next{}, fmt.Errorf("%w: proposer %x is not a validator", ErrBlock, proposer)
	}
	h, next, err := s.buildBlock(max(nowUs, s.timeUs), proposer, txs)
	if err != nil {
		return Next{}, err
	}
	next.Header = encode(h)
	next.State.head = seal.HeaderHash(next.Header)
	return next, nil
}

// Verify executes a proposed block and returns an error if its header does not match the result.
// The caller must check the block's certificate, and that its time is not too far ahead of the
// clock.
func (s State) Verify(header []byte, txs []Checked) (Next, error) {
	h, err := light.ParseHeader(s.chain, header)
	if err != nil {
		return Next{}, fmt.Errorf("%w: %w", ErrBlock, err)
	}
	switch {
	case !allFieldsKnown(h.ProtoReflect()):
		return Next{}, fmt.Errorf("%w: header has unknown fields from a newer version", ErrBlock)
	case h.Height != s.height+1 || !bytes.Equal(h.Parent, s.head[:]):
		return Next{}, fmt.Errorf("%w: height %d with parent %x does not extend block %d with hash %x", ErrBlock, h.Height, h.Parent, s.height, s.head)
	case h.TimeUs < s.timeUs:
		return Next{}, fmt.Errorf("%w: its timestamp is earlier than its parent's", ErrBlock)
	case h.ValidatorsVersion != s.validators.Version:
		return Next{}, fmt.Errorf("%w: validator set version is %d, want %d", ErrBlock, h.ValidatorsVersion, s.validators.Version)
	case !light.Member(s.validators, h.Proposer):
		return Next{}, fmt.Errorf("%w: proposer %x is not a validator", ErrBlock, h.Proposer)
	}
	want, next, err := s.buildBlock(h.TimeUs, h.Proposer, txs)
	if err != nil {
		return Next{}, err
	}
	for _, root := range []struct {
		name      string
		got, want []byte
	}{{"transactions", h.Transactions, want.Transactions}, {"results", h.Results, want.Results}, {"state", h.State, want.State}} {
		if !bytes.Equal(root.got, root.want) {
			return Next{}, fmt.Errorf("%w: root of %s is %x, want %x", ErrBlock, root.name, root.got, root.want)
		}
	}
	if !bytes.Equal(h.Genesis, want.Genesis) {
		return Next{}, fmt.Errorf("%w: it names the genesis %x, want %x", ErrBlock, h.Genesis, want.Genesis)
	}
	next.Header = header
	next.State.head = seal.HeaderHash(header)
	return next, nil
}

// buildBlock executes the next block and builds its header.
func (s State) buildBlock(timeUs int64, proposer []byte, txs []Checked) (*ledgerv1.Header, Next, error) {
	state, receipts, err := s.Execute(s.height+1, txs)
	if err != nil {
		return nil, Next{}, err
	}
	var genesis []byte
	if s.rules >= RulesPerWorker {
		if s.genesis == (Hash{}) {
			return nil, Next{}, fmt.Errorf("%w: the state was imported without its genesis; see State.WithGenesis", ErrBlock)
		}
		genesis = s.genesis[:]
	}
	state.timeUs = timeUs
	encoded := make([][]byte, len(txs))
	for i, t := range txs {
		encoded[i] = t.encoded
	}
	transactions, results, root := seal.Root(encoded), seal.Root(EncodeReceipts(receipts)), state.Root()
	return &ledgerv1.Header{
		ChainId: s.chain, Height: state.height, Parent: s.head[:], Transactions: transactions[:], Results: results[:],
		State: root[:], TimeUs: timeUs, Proposer: proposer, ValidatorsVersion: s.validators.Version, Genesis: genesis,
	}, Next{Receipts: receipts, State: state}, nil
}

// EncodeReceipts returns the encoded receipts, which are the leaves of the Merkle tree behind
// Header.results.
func EncodeReceipts(receipts []*ledgerv1.Receipt) [][]byte {
	out := make([][]byte, len(receipts))
	for i, r := range receipts {
		out[i] = encode(r)
	}
	return out
}
