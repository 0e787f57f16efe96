package settlement

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/settle"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	submitTimeout        = 10 * time.Second // timeout for one Submit call
	maxSleep             = time.Minute      // longest sleep of the sender
	minSleep             = time.Millisecond // shortest sleep of the sender
	blockedSleep         = time.Second      // sleep while work is due but blocked
	largeBacklog         = maxWaiting / 2   // queue length at which Config.Linger no longer applies
	lowFundsLingerFactor = 10               // multiplies Config.Linger while funds are short
)

// inFlightTx is a transaction that Settler.Seal has built but that is not yet in a block. Its body
// no longer changes.
type inFlightTx struct {
	id          ledger.Hash
	body        []byte
	until       uint64                    // last height at which it is valid
	locks       uint64                    // sum of its escrows
	need        uint64                    // balance that it requires, excluding the fee
	part        *ledgerv1.RangeSettlement // nil if it has none
	speculative bool                      // it has an escrow without a payment (Config.Ahead), which may fail, so only the fee is required
	stored      bool                      // saved in the state file, so it may be signed
	submissions int                       // number of successful Submit calls
	next        time.Time
}

// newInFlightTx decodes a transaction body that Settler.Seal returned.
func newInFlightTx(body []byte) (*inFlightTx, error) {
	t := new(ledgerv1.Transaction)
	if err := proto.Unmarshal(body, t); err != nil {
		return nil, err
	}
	out := &inFlightTx{id: seal.TransactionID(body), body: body, until: t.ValidUntil}
	for i, a := range t.Actions {
		out.part = cmp.Or(a.GetRangeSettlement(), out.part)
		e := a.GetJobEscrow()
		if e == nil {
			continue
		}
		out.locks = min(out.locks+e.Amount, ledger.MaxSupply)
		pays := i+1 < len(t.Actions) && t.Actions[i+1].GetTaskVerified().GetDecision().GetJob() == e.Job
		out.speculative = out.speculative || !pays
	}
	out.need = out.locks
	return out, nil
}

// sendLoop runs the sender until ctx is done.
func (s *Settlement) sendLoop(ctx context.Context) {
	for ctx.Err() == nil {
		wait := s.sendOnce(ctx)
		s.pace.throttle(ctx)
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-s.wakeSender:
		case <-ctx.Done():
		}
		t.Stop()
	}
}

// sendOnce does the work that is due: it builds transactions, saves them in the state file, and
// only then signs and submits them. It returns how long to sleep.
func (s *Settlement) sendOnce(ctx context.Context) time.Duration {
	s.anchorIfDue()
	_ = s.releaseHeld() // It logs the error, and Status reports it.
	s.sealIfDue()
	s.recoverPastReceipts()
	if s.storeDue() {
		if err := s.store(); err != nil {
			s.mu.Lock()
			if s.shouldLog("store") {
				s.config.Logger.Error("cannot write the settlement state file", "error", err)
			}
			s.mu.Unlock()
		}
	}
	for _, t := range s.readyToSubmit() {
		if !s.submit(ctx, t) {
			break
		}
		s.pace.throttle(ctx)
	}
	return s.sleepFor()
}

// sealIfDue builds transactions from the queued ledger operations, if sealDue reports that it is
// time.
func (s *Settlement) sealIfDue() {
	defer s.pace.startWork()()
	state := s.config.Ledger.State()
	awaited := s.config.AwaitsBlock != nil && s.config.AwaitsBlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.observe(state) {
		return
	}
	s.queueAcknowledgements(state)
	s.pingIfAwaited(awaited)
	s.prepareRange()
	if !s.sealDue(state.Height()) {
		return
	}
	for _, body := range s.settler.Seal() {
		s.addInFlight(body)
	}
	s.anchor.pending = false
	s.waitingSince = time.Time{}
	s.updateQueueState()
}

// addInFlight adds a transaction body from Settler.Seal to s.inFlight. s.mu must be held.
func (s *Settlement) addInFlight(body []byte) {
	t, err := newInFlightTx(body)
	if err != nil { // This is unexpected, because the settler has just encoded the body.
		s.lastErr = err
		return
	}
	s.inFlight = append(s.inFlight, t)
	s.dirty = true
}

// sealDue reports whether to build transactions from the queued ledger operations now, given the
// chain's height. s.mu must be held.
func (s *Settlement) sealDue(height uint64) bool {
	_, waiting, sent := s.settler.Open()
	part := s.settler.Ranges().Sealable
	switch {
	case waiting == 0 && !s.anchor.pending && !part, sent >= settle.MaxSent, s.hasUnstored():
		return false
	case height < s.settler.Height() || height-s.settler.Height() > s.settlerConfig.Life/4:
		// The local chain lacks blocks that the Settler has seen, or the Settler is so far behind
		// that its transactions would expire early.
		return false
	case part, s.anchor.pending && s.shortfall == nil:
		return true
	}
	return !s.now().Before(s.sealTime())
}

// sealTime returns the time at which the queued ledger operations should be put into transactions.
// s.mu must be held.
func (s *Settlement) sealTime() time.Time {
	_, waiting, sent := s.settler.Open()
	if waiting >= largeBacklog && sent <= settle.MaxSent/2 && s.shortfall == nil {
		// Every new transaction needs a write of the state file. Spend at most a tenth of the time
		// on these writes.
		return s.stored.at.Add(10 * s.stored.took)
	}
	linger := s.config.Linger
	if s.shortfall != nil && waiting < maxWaiting { // Seal may make room in a full queue.
		linger *= lowFundsLingerFactor
	}
	return s.waitingSince.Add(linger)
}

// hasUnstored reports whether an in-flight transaction is not yet in the state file. s.mu must be
// held.
func (s *Settlement) hasUnstored() bool {
	n := len(s.inFlight)
	return n > 0 && !s.inFlight[n-1].stored
}

func (s *Settlement) storeDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now().Before(s.retry.at) {
		return false
	}
	return s.hasUnstored() || s.dirty && s.now().Sub(s.stored.at) >= s.config.SaveEvery
}

// readyToSubmit returns the transactions that are stored, were not submitted too recently, and are
// covered by the account's balance.
func (s *Settlement) readyToSubmit() []*inFlightTx {
	state := s.config.Ledger.State()
	account, _ := state.Account(s.settlerConfig.Sender)
	fee := state.Params().GetFee()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now().Before(s.retry.at) || state.Height() < s.settler.Height() {
		return nil
	}
	var out []*inFlightTx
	var reserved uint64 // funds needed by transactions that were already submitted
	short := false
	for _, t := range s.inFlight {
		if t.submissions > 0 {
			reserved = min(reserved+t.need+fee, ledger.MaxSupply)
		}
	}
	for _, t := range s.inFlight {
		if !t.stored || s.now().Before(t.next) || t.until <= state.Height() {
			continue
		}
		if state.Executed(t.id) { // The ledger has executed it, but applyBlock has not seen its block yet.
			t.next = s.now().Add(s.config.Resubmit)
			continue
		}
		if t.submissions == 0 {
			cost := state.Cost(t.part) // It depends on the workers' current stakes.
			t.need = min(t.locks+cost, ledger.MaxSupply)
			need := min(cost+fee, ledger.MaxSupply)
			if !t.speculative {
				need = min(t.need+fee, ledger.MaxSupply)
			}
			if account.GetBalance() < need {
				short = true
				s.noteLowFunds(need)
			}
			if account.GetBalance() < min(reserved+need, ledger.MaxSupply) {
				continue
			}
			reserved += need
		}
		out = append(out, t)
	}
	if !short && s.shortfall != nil && account.GetBalance() >= s.shortfall.Needed {
		s.shortfall = nil
	}
	return out
}

// noteLowFunds records that the account's balance is too low. s.mu must be held.
func (s *Settlement) noteLowFunds(need uint64) {
	account, _ := s.config.Ledger.State().Account(s.settlerConfig.Sender)
	since := s.now()
	if s.shortfall != nil {
		since = s.shortfall.Since
	}
	s.shortfall = &Poverty{Needed: need, Balance: account.GetBalance(), Since: since}
	if s.shouldLog("money") {
		s.config.Logger.Warn("settlement is waiting for funds", "balance", s.shortfall.Balance, "needed", need)
	}
}

// submit signs one transaction and submits it to the node. It returns false if the caller should
// stop submitting for now.
func (s *Settlement) submit(ctx context.Context, t *inFlightTx) bool {
	if ctx.Err() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	end := s.pace.startWork()
	encoded, err := proto.Marshal(seal.SignTransaction(t.body, s.key()))
	if err == nil {
		_, err = s.config.Ledger.Submit(ctx, encoded)
	}
	end()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		if t.submissions++; t.submissions > 1 {
			s.resubmits++
		}
		t.next = s.now().Add(s.config.Resubmit << min(t.submissions-1, 3))
		s.retry.succeeded()
		s.lastErr = nil
		return true
	case isInvalid(err) && s.dropInvalid(t):
		return true
	}
	s.lastErr = err
	s.retry.failed(s.now())
	t.next = s.now().Add(s.config.Resubmit) // Try the others first, in case this transaction is the cause.
	if s.shouldLog("submit") {
		s.config.Logger.Warn("the node rejected a settlement transaction", "error", err)
	}
	return false
}

// isInvalid reports whether err means that an operation in the transaction can never be executed.
func isInvalid(err error) bool {
	return errors.Is(err, ledger.ErrEvidence) || errors.Is(err, ledger.ErrMalformed) || errors.Is(err, ledger.ErrTooLarge)
}

// dropInvalid removes an invalid transaction from s.inFlight, drops the operations that make it
// invalid, and requeues the others. It returns false if it found no invalid operation. s.mu must be
// held.
func (s *Settlement) dropInvalid(t *inFlightTx) bool {
	i := s.findInFlight(t.id[:])
	if i < 0 {
		return true // A block removed it in the meantime.
	}
	refused := s.settler.Broken(t.body)
	s.inFlight = append(s.inFlight[:i], s.inFlight[i+1:]...)
	s.dirty = true
	s.recordRefusals(refused)
	s.updateQueueState()
	return len(refused) > 0
}

// sleepFor returns how long the sender may sleep unless it is woken.
func (s *Settlement) sleepFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	soonest := now.Add(maxSleep)
	at := func(t time.Time) {
		if t.Before(soonest) {
			soonest = t
		}
	}
	_, waiting, sent := s.settler.Open()
	if waiting > 0 && sent < settle.MaxSent {
		at(s.sealTime())
	}
	ranges := s.settler.Ranges()
	if ranges.Closable {
		at(s.timer.closeTime(s.config.Linger))
	}
	if ranges.Sealable {
		at(now)
	}
	if len(s.acknowledged.jobs) > 0 {
		at(s.acknowledged.next)
	}
	if s.settler.Releasable() {
		if s.pageErr == nil {
			return minSleep
		}
		at(now.Add(blockedSleep))
	}
	if s.dirty {
		at(s.stored.at.Add(s.config.SaveEvery))
	}
	if s.config.Checkpoint != nil {
		at(s.anchor.next)
	}
	for _, t := range s.inFlight {
		at(t.next)
	}
	if soonest.Before(s.retry.at) {
		soonest = s.retry.at
	}
	if wait := soonest.Sub(now); wait > 0 {
		return max(wait, minSleep)
	}
	return blockedSleep // Work is due but must wait for a block or for funds.
}
