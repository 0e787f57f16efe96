package settlement

import (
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
	submitTimeout        = 10 * time.Second // one Submit may take
	maxSleep             = time.Minute      // most that the sender sleeps
	minSleep             = time.Millisecond // least
	blockedSleep         = time.Second      // for what is due and cannot be done
	largeBacklog         = maxWaiting / 2   // from which on company is not waited for
	lowFundsLingerFactor = 10               // how much longer deeds wait while there is no money
)

// trip is a transaction on its way.
type inFlightTx struct {
	id          ledger.Hash
	body        []byte
	until       uint64 // last block that may hold it
	need        uint64 // what the account must have for it, the fee not counted
	speculative bool   // it may be sent without: escrows that fail are dropped, and do no harm
	stored      bool   // in the file, so that it may be signed
	submissions int    // how often
	next        time.Time
}

// begin reads a sealed body.
func newInFlightTx(body []byte) (*inFlightTx, error) {
	t := new(ledgerv1.Transaction)
	if err := proto.Unmarshal(body, t); err != nil {
		return nil, err
	}
	out := &inFlightTx{id: seal.TransactionID(body), body: body, until: t.ValidUntil}
	for i, a := range t.Actions {
		e := a.GetJobEscrow()
		if e == nil {
			continue
		}
		out.need = min(out.need+e.Amount, ledger.MaxSupply)
		pays := i+1 < len(t.Actions) && t.Actions[i+1].GetTaskVerified().GetDecision().GetJob() == e.Job
		out.speculative = out.speculative || !pays
	}
	return out, nil
}

// sending sends until ctx ends.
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

// pass does what is due, and returns when to look again: seal, store, sign and submit, in this order.
func (s *Settlement) sendOnce(ctx context.Context) time.Duration {
	s.anchorIfDue()
	s.sealIfDue()
	if s.storeDue() {
		if err := s.store(); err != nil {
			s.mu.Lock()
			if s.shouldLog("store") {
				s.config.Logger.Error("the book of the settlement was not written", "error", err)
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

// sealIfDue makes transactions of what waits.
func (s *Settlement) sealIfDue() {
	height := s.config.Ledger.State().Height()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.sealDue(height) {
		return
	}
	defer s.pace.startWork()()
	for _, body := range s.settler.Seal() {
		s.addInFlight(body)
	}
	s.anchor.pending = false
	s.waitingSince = time.Time{}
	s.updateQueueState()
}

// carry puts a sealed body on the road. It must be called with the lock held.
func (s *Settlement) addInFlight(body []byte) {
	t, err := newInFlightTx(body)
	if err != nil { // settle has just made it
		s.lastErr = err
		return
	}
	s.inFlight = append(s.inFlight, t)
	s.dirty = true
}

// sealDue must be called with the lock held.
func (s *Settlement) sealDue(height uint64) bool {
	_, waiting, sent := s.settler.Open()
	switch {
	case waiting == 0 && !s.anchor.pending, sent >= settle.MaxSent, s.hasUnstored():
		return false
	case height < s.settler.Height() || height-s.settler.Height() > s.settlerConfig.Life/4:
		return false // the chain is not where the book was, or the book not where the chain is
	case s.anchor.pending && s.shortfall == nil:
		return true
	}
	return !s.now().Before(s.sealTime())
}

// ripe is when what waits has waited for long enough. It must be called with the lock held.
func (s *Settlement) sealTime() time.Time {
	_, waiting, sent := s.settler.Open()
	if waiting >= largeBacklog && sent <= settle.MaxSent/2 && s.shortfall == nil {
		return s.stored.at.Add(10 * s.stored.took) // writing the book costs a tenth at most
	}
	linger := s.config.Linger
	if s.shortfall != nil {
		linger *= lowFundsLingerFactor
	}
	return s.waitingSince.Add(linger)
}

// unstored reports whether there is a transaction that is not in the file. It must be called with the lock held.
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

// due are the transactions that may be submitted now: what is stored, not too lately sent, and can be paid for.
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
	var reserved uint64 // by what is on its way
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
		if state.Executed(t.id) { // its block is still to be heard
			t.next = s.now().Add(s.config.Resubmit)
			continue
		}
		if t.submissions == 0 {
			need := fee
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

// impoverish notes that the account cannot pay. It must be called with the lock held.
func (s *Settlement) noteLowFunds(need uint64) {
	account, _ := s.config.Ledger.State().Account(s.settlerConfig.Sender)
	since := s.now()
	if s.shortfall != nil {
		since = s.shortfall.Since
	}
	s.shortfall = &Poverty{Needed: need, Balance: account.GetBalance(), Since: since}
	if s.shouldLog("money") {
		s.config.Logger.Warn("settlement waits for money", "balance", s.shortfall.Balance, "needed", need)
	}
}

// submit signs one transaction and hands it to the node. It returns false if the node takes none now.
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
	t.next = s.now().Add(s.config.Resubmit) // others first: it may be about this one
	if s.shouldLog("submit") {
		s.config.Logger.Warn("the node takes no transaction of the settlement", "error", err)
	}
	return false
}

// broken reports whether an error says that some deed of a transaction cannot be done.
func isInvalid(err error) bool {
	return errors.Is(err, ledger.ErrEvidence) || errors.Is(err, ledger.ErrMalformed) || errors.Is(err, ledger.ErrTooLarge)
}

// mend takes a transaction off the road that no block can hold, without the deeds that are to blame. It returns false if
// none was found to be. It must be called with the lock held.
func (s *Settlement) dropInvalid(t *inFlightTx) bool {
	i := s.findInFlight(t.id[:])
	if i < 0 {
		return true // a block was heard meanwhile
	}
	refused := s.settler.Broken(t.body)
	s.inFlight = append(s.inFlight[:i], s.inFlight[i+1:]...)
	s.dirty = true
	s.recordRefusals(refused)
	s.updateQueueState()
	return len(refused) > 0
}

// sleepFor is how long there is nothing to do, unless somebody kicks.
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
	return blockedSleep // something is due that cannot be done yet: a block or money will come
}
