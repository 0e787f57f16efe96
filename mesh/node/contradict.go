package node

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// searchedBlocks is how many blocks back to search for the checkpoint that a rejected one conflicts
// with. The search is needed if the sender has since recorded a later checkpoint, because the
// ledger's state holds only the latest.
const searchedBlocks = 64

// scanBlock reports orchestrators that have forked their event log. The ledger rejects a signed
// checkpoint of a log if it has already recorded a different one of the same size. Together, the
// two checkpoints are evidence of equivocation.
func (a *accuser) scanBlock(b chain.Committed) {
	for i, r := range b.Receipts {
		if r.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_CONTRADICTS {
			continue
		}
		if e := a.contradiction(b, i, r); e != nil {
			a.report(e)
		}
	}
	if a.size() > 0 {
		a.notify()
	}
}

// contradiction returns the evidence for a CONTRADICTS receipt, or nil if the other checkpoint can
// no longer be found.
func (a *accuser) contradiction(b chain.Committed, i int, r *ledgerv1.Receipt) *ledgerv1.Equivocation {
	t := bodyOf(b.Block.GetBlock().GetTransactions()[i])
	if int(r.Action) >= len(t.GetActions()) {
		return nil
	}
	refused := t.Actions[r.Action].GetLogAnchor().GetCheckpoint()
	pair := func(other []byte) *ledgerv1.Equivocation {
		return &ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_Checkpoints{Checkpoints: &ledgerv1.CheckpointPair{
			Orchestrator: t.Sender, First: other, Second: refused,
		}}}
	}
	for _, earlier := range t.Actions[:r.Action] {
		if other := earlier.GetLogAnchor().GetCheckpoint(); checkpointsConflict(other, refused) {
			return pair(other)
		}
	}
	if other := a.n.chain.State().Anchor(t.Sender).GetCheckpoint(); checkpointsConflict(other, refused) {
		return pair(other)
	}
	for h := b.Height; h > 0 && h+searchedBlocks > b.Height; h-- {
		at, err := a.n.chain.At(h)
		if err != nil {
			return nil
		}
		if other := findConflictingAnchor(at, t.Sender, refused); other != nil {
			return pair(other)
		}
	}
	return nil
}

// findConflictingAnchor returns a checkpoint that sender anchored in block b and that conflicts
// with refused, or nil.
func findConflictingAnchor(b chain.Committed, sender, refused []byte) []byte {
	for i, r := range b.Receipts {
		if r.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
			continue
		}
		t := bodyOf(b.Block.Block.Transactions[i])
		if !bytes.Equal(t.GetSender(), sender) {
			continue
		}
		for _, action := range t.Actions {
			if other := action.GetLogAnchor().GetCheckpoint(); checkpointsConflict(other, refused) {
				return other
			}
		}
	}
	return nil
}

// checkpointsConflict reports whether two checkpoints give different roots for the same log at the
// same size.
func checkpointsConflict(a, b []byte) bool {
	if len(a) == 0 || len(b) == 0 {
		return false
	}
	x, err := checkpoint.Read(a)
	y, err2 := checkpoint.Read(b)
	return err == nil && err2 == nil && x.Origin == y.Origin && x.Size == y.Size && x.Root != y.Root
}

// bodyOf decodes a committed transaction without verifying it again. It returns nil if decoding
// fails.
func bodyOf(encoded []byte) *ledgerv1.Transaction {
	s, t := new(ledgerv1.SignedTransaction), new(ledgerv1.Transaction)
	if proto.Unmarshal(encoded, s) != nil || proto.Unmarshal(s.Body, t) != nil {
		return nil
	}
	return t
}
