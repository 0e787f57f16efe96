package settlement

import (
	"context"
	"errors"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// This file reads the blocks for the payments under version 1 of the rules, which the state does not
// describe in full. The blocks are committed, so no read waits.

// blockDecisions holds this orchestrator's settlements of single jobs in one block.
type blockDecisions struct {
	height uint64
	byJob  map[string]*ledgerv1.Decision
}

// settlementOf implements settle.Config.Settlement. s.mu must be held.
func (s *Settlement) settlementOf(job string) *settle.Settlement {
	settled := s.config.Ledger.State().Settled(s.settlerConfig.Sender, job)
	switch {
	case settled == nil:
		return nil
	case settled.Resolved:
		return &settle.Settlement{Resolved: true}
	}
	if d := s.decisionsIn(settled.Height)[job]; d != nil {
		return &settle.Settlement{Decision: d}
	}
	// The node has pruned the block, has skipped it with a snapshot, or continues the chain that has it.
	missing := &settle.Settlement{LatestUs: math.MaxInt64, OpenedUs: s.opened.UnixMicro()}
	if s.config.Ledger.State().Height() == 0 {
		missing.LatestUs = s.config.Ledger.State().TimeUs()
	} else if at, err := s.timeOf(context.Background(), max(settled.Height, 1)); err == nil {
		missing.LatestUs = at.UnixMicro()
	}
	return missing
}

// decisionsIn returns this orchestrator's settlements in a block, or nil if the node lacks it. s.mu must be held.
func (s *Settlement) decisionsIn(height uint64) map[string]*ledgerv1.Decision {
	switch height {
	case 0:
		return nil
	case s.decisions.height:
		return s.decisions.byJob
	}
	b, err := s.config.Ledger.Follow(height).Next(context.Background())
	if err != nil {
		return nil
	}
	s.decisions = blockDecisions{height: height, byJob: map[string]*ledgerv1.Decision{}}
	for i, a := range s.ownActions(b) {
		if d := a.GetTaskVerified().GetDecision(); d != nil && succeeded(b, i) {
			s.decisions.byJob[d.Job] = d
		}
	}
	return s.decisions.byJob
}

// succeeded reports whether a block's transaction is known to have succeeded.
func succeeded(b chain.Committed, index int) bool {
	return index < len(b.Receipts) && b.Receipts[index].Code == ledgerv1.ReceiptCode_RECEIPT_CODE_OK
}

// transferIndex holds the locks of this orchestrator's transfers for recomputed results, in the blocks from
// low to high. Only a restore under version 1 of the rules causes such transfers.
type transferIndex struct {
	locks     map[string]bool // nil until the first search
	low, high uint64
	lowUs     int64 // the time of the block at low
}

// transferred implements settle.Config.Transferred. It counts a transfer as made if a block cannot be read.
// s.mu must be held.
func (s *Settlement) transferred(lock string, afterUs int64) bool {
	state, x := s.config.Ledger.State(), &s.transfers
	if state.Escrow(s.settlerConfig.Sender, lock) != nil {
		return true
	}
	if x.locks == nil {
		*x = transferIndex{locks: map[string]bool{}, low: state.Height() + 1, high: state.Height(), lowUs: math.MaxInt64}
	}
	for ; x.high < state.Height(); x.high++ {
		if _, err := s.indexTransfers(x.high + 1); err != nil {
			return true
		}
	}
	for ; x.low > 1 && time.UnixMicro(x.lowUs).After(time.UnixMicro(afterUs).Add(-horizonMargin)); x.low-- {
		us, err := s.indexTransfers(x.low - 1)
		if err != nil {
			return true
		}
		x.lowUs = us
	}
	return x.locks[lock]
}

// indexTransfers adds a block to s.transfers and returns its time, which is 0 if the node lacks it. s.mu must be held.
func (s *Settlement) indexTransfers(height uint64) (timeUs int64, err error) {
	b, err := s.config.Ledger.Follow(height).Next(context.Background())
	if errors.Is(err, chain.ErrPruned) {
		return 0, nil
	}
	header := new(ledgerv1.Header)
	if err == nil {
		err = proto.Unmarshal(b.Block.GetBlock().GetHeader(), header)
	}
	if err != nil {
		if s.shouldLog("transfers") {
			s.config.Logger.Error("cannot read a block, so recomputed results count as paid", "height", height, "error", err)
		}
		return 0, err
	}
	for i, a := range s.ownActions(b) {
		if name := a.GetJobEscrow().GetJob(); strings.HasPrefix(name, settle.LockPrefix) && succeeded(b, i) {
			s.transfers.locks[name] = true
		}
	}
	return header.TimeUs, nil
}
