package settlement

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// upkeepInterval is the time between two rounds of upkeepLoop.
const upkeepInterval = time.Second

// upkeepLoop does the work that reads much of the disk, until ctx is done.
func (s *Settlement) upkeepLoop(ctx context.Context) {
	for ctxtime.Sleep(ctx, upkeepInterval) == nil {
		err := errors.Join(s.pruneVerdicts(), s.recoverEscrows(ctx))
		if err == nil || ctx.Err() != nil {
			continue
		}
		s.mu.Lock()
		if s.shouldLog("upkeep") {
			s.config.Logger.Error("cannot remove old verdicts or look for lost escrows", "error", err)
		}
		s.mu.Unlock()
	}
}

// recoverEscrows requests refunds for the escrows of jobs that the log lacks, as it does after a restore.
// It does so once for each state, when both the chain and the log have been read up to its creation.
func (s *Settlement) recoverEscrows(ctx context.Context) error {
	state := s.config.Ledger.State()
	s.mu.Lock()
	settler, position, inHistory := s.settler, s.settler.Position(), s.inHistory
	due := !settler.EscrowsRecovered() && state.TimeUs() >= s.header.created.UnixMicro()
	s.mu.Unlock()
	if !due {
		return nil
	}
	if inHistory {
		if more, err := s.hasRecords(ctx, position); more || err != nil {
			return err
		}
	}
	jobs, err := s.escrowedJobs(ctx, state)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.settler != settler {
		return nil // Recover has replaced the state.
	}
	state = s.config.Ledger.State()
	jobs = slices.DeleteFunc(jobs, func(job string) bool { return !s.locked(state, job) })
	if n := settler.RecoverEscrows(jobs); n > 0 {
		s.config.Logger.Info("requesting refunds for the escrows of jobs that the log lacks", "jobs", n)
	}
	s.dirty = true
	s.updateQueueState()
	signal(s.wakeSender)
	return nil
}

// locked reports whether a job has an escrow for which no refund has been requested.
func (s *Settlement) locked(state ledger.State, job string) bool {
	e := state.Escrow(s.settlerConfig.Sender, job)
	return e != nil && e.RefundAt == 0
}

// escrowedJobs returns the jobs whose escrows are locked, sorted. The state names only those that were
// opened under version 2 of the rules. The others are found in the blocks that this node has.
func (s *Settlement) escrowedJobs(ctx context.Context, state ledger.State) ([]string, error) {
	if state.Supply().GetEscrows() == 0 {
		return nil, nil
	}
	jobs := slices.Collect(state.ListedEscrows(s.settlerConfig.Sender))
	blocks := s.config.Ledger.Follow(1)
	for height := uint64(0); height < state.Height(); {
		b, err := blocks.Next(ctx)
		if errors.Is(err, chain.ErrPruned) {
			blocks.Skip()
			continue
		}
		if err != nil {
			return nil, err
		}
		height = b.Height
		end := s.pace.startWork()
		for _, a := range s.ownActions(b) {
			if e := a.GetJobEscrow(); e != nil && s.locked(state, e.Job) {
				jobs = append(jobs, e.Job)
			}
		}
		end()
		s.pace.throttle(ctx)
	}
	slices.Sort(jobs)
	return slices.Compact(jobs), nil
}

// ownActions yields the actions of this orchestrator in a block, with the index of their transaction.
func (s *Settlement) ownActions(b chain.Committed) iter.Seq2[int, *ledgerv1.Action] {
	return func(yield func(int, *ledgerv1.Action) bool) {
		for i, encoded := range b.Block.GetBlock().GetTransactions() {
			signed, t := new(ledgerv1.SignedTransaction), new(ledgerv1.Transaction)
			own := bytes.Contains(encoded, s.settlerConfig.Sender) && proto.Unmarshal(encoded, signed) == nil &&
				proto.Unmarshal(signed.Body, t) == nil && bytes.Equal(t.Sender, s.settlerConfig.Sender)
			if !own {
				continue
			}
			for _, a := range t.Actions {
				if !yield(i, a) {
					return
				}
			}
		}
	}
}
