package settlement

import (
	"context"
	"errors"
	"slices"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// saveBlocks is the number of blocks after which the state is saved even if only its height has changed, so that
// the file of an idle orchestrator does not become too old.
const saveBlocks = 256

// followLoop applies each committed block. It returns nil when ctx is done, or the error that ended
// the stream of blocks.
func (s *Settlement) followLoop(ctx context.Context) error {
	for {
		b, err := s.blocks.Next(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, chain.ErrPruned):
			if err := s.skipPruned(); err != nil {
				return err
			}
			continue
		case err != nil:
			return err
		}
		s.applyBlock(b)
	}
}

// skipPruned advances to the oldest retained block. Operations executed in the skipped blocks are
// detected later, when the ledger rejects them as duplicates.
func (s *Settlement) skipPruned() error {
	to := s.blocks.Skip()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkNotForgotten(to); err != nil {
		return err
	}
	s.config.Logger.Warn("settlement is skipping pruned blocks", "from", s.settler.Height()+1, "to", to-1)
	s.gap = true
	return nil
}

// recoverMissedReceipts requeues the in-flight transactions that were executed in blocks whose
// receipts are unavailable, because the blocks were pruned or came with a snapshot. s.mu must be
// held.
func (s *Settlement) recoverMissedReceipts() {
	s.gap = false
	s.requeueExecuted(s.config.Ledger.State())
}

// recoverPastReceipts requeues the in-flight transactions that were executed in blocks that have
// already been applied. The same operations produce the same transaction, so one that is built
// after a restart can equal an earlier one. It gets no receipt of its own, and on an idle chain it
// never expires.
func (s *Settlement) recoverPastReceipts() {
	state := s.config.Ledger.State()
	s.mu.Lock()
	defer s.mu.Unlock()
	executed := func(t *inFlightTx) bool { return state.Executed(t.id) }
	if state.Height() <= s.settler.Height() && slices.ContainsFunc(s.inFlight, executed) {
		s.requeueExecuted(state)
		s.updateQueueState()
	}
}

// requeueExecuted requeues the operations of the in-flight transactions that state has executed.
// The ledger rejects those that succeeded the first time. s.mu must be held.
func (s *Settlement) requeueExecuted(state ledger.State) {
	s.settler.Unheard(state.Executed)
	s.inFlight = slices.DeleteFunc(s.inFlight, func(t *inFlightTx) bool { return state.Executed(t.id) })
	s.dirty = true
}

// applyBlock applies one block. Only the receipts of this Settlement's transactions are used.
func (s *Settlement) applyBlock(b chain.Committed) {
	end := s.pace.startWork()
	state := s.config.Ledger.State()
	s.mu.Lock()
	s.observe(state)
	var own []*ledgerv1.Receipt
	for _, r := range b.Receipts {
		i := s.findInFlight(r.GetTransaction())
		if i < 0 || r.Code == ledgerv1.ReceiptCode_RECEIPT_CODE_REPLAYED {
			continue
		}
		own = append(own, r)
		s.noteFunds(s.inFlight[i], r)
		s.inFlight = append(s.inFlight[:i], s.inFlight[i+1:]...)
	}
	s.recordRefusals(s.settler.Committed(b.Height, own))
	before := len(s.inFlight)
	s.inFlight = slices.DeleteFunc(s.inFlight, func(t *inFlightTx) bool { return t.until <= b.Height })
	s.dirty = s.dirty || len(own) > 0 || len(s.inFlight) != before || b.Height%saveBlocks == 0
	if s.gap || len(b.Receipts) < len(b.Block.GetBlock().GetTransactions()) {
		s.recoverMissedReceipts()
	}
	s.updateQueueState()
	doubts := len(s.settler.Doubts(1)) > 0
	s.mu.Unlock()
	end()
	signal(s.wakeSender)
	if doubts {
		signal(s.wakeReferee)
	}
}

// findInFlight returns the index of a transaction in s.inFlight, or -1. s.mu must be held.
func (s *Settlement) findInFlight(id []byte) int {
	if len(id) != len(ledger.Hash{}) {
		return -1
	}
	for i, t := range s.inFlight {
		if t.id == ledger.Hash(id) {
			return i
		}
	}
	return -1
}

// noteFunds records whether a receipt shows that the account has enough funds. s.mu must be held.
func (s *Settlement) noteFunds(t *inFlightTx, r *ledgerv1.Receipt) {
	switch r.Code {
	case ledgerv1.ReceiptCode_RECEIPT_CODE_OK:
		s.shortfall = nil
	case ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE:
		if !t.speculative { // Such escrows are given up, so nothing waits for them.
			s.noteLowFunds(t.need)
		}
	}
}

// recordRefusals records and logs operations that the ledger rejected permanently. s.mu must be
// held.
func (s *Settlement) recordRefusals(all []settle.Refusal) {
	for _, r := range all {
		s.refusal = &Refused{Refusal: r, Height: s.settler.Height(), At: s.now()}
		if s.shouldLog("refused " + r.Code.String()) {
			s.config.Logger.Warn("the ledger permanently rejected a settlement operation", "kind", r.Kind, "job", r.Job, "code", r.Code, "detail", r.Detail)
		}
	}
}
