package node

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/actors/ledger"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// ErrSelf is returned for evidence against this orchestrator's own key. Such evidence means that
// another process is using the key.
var ErrSelf = errors.New("node: the evidence is against this orchestrator itself")

const (
	// accusationLifetime is the number of blocks for which a transaction with evidence is valid. If
	// it expires, a new one is sent.
	accusationLifetime = 60
	// maxStaggerHeartbeats limits how long this node waits for others to submit the evidence first.
	maxStaggerHeartbeats = 8
	// maxRetryBlocks is the longest backoff, in blocks, between two transactions for one
	// accusation.
	maxRetryBlocks = 256
)

// accuser submits evidence of equivocation until the accused key is slashed or no longer can be.
// Every node that has the evidence does so, but after a staggered delay (see staggerDelay), so that
// usually only the first pays a fee.
type accuser struct {
	n       *Node
	path    string
	reports chan *ledgerv1.Equivocation // evidence from callers that must not block
	wake    chan struct{}               // capacity 1; signals a new block or accusation

	mu          sync.Mutex
	accusations []*accusation // mu guards the slice; only run modifies its elements
}

// accusation is evidence of equivocation that this node is trying to get onto the ledger.
type accusation struct {
	evidence       *ledgerv1.Equivocation
	accused        []byte
	due            time.Time   // earliest time to submit, so that other nodes go first
	next           uint64      // earliest height for the next attempt
	backoff        uint64      // blocks to wait after the next failed attempt
	tx             ledger.Hash // ID of the transaction in flight, or zero
	until          uint64      // last height at which tx is valid
	warnedLowFunds bool        // the lack of funds for the fee has been logged
}

func newAccuser(n *Node, path string) (*accuser, error) {
	a := &accuser{n: n, path: path, reports: make(chan *ledgerv1.Equivocation, 64), wake: make(chan struct{}, 1)}
	list, err := readAccusations(path)
	switch {
	case errors.Is(err, errAccusationFile):
		n.log.Error("cannot read the accusations file; renaming it with the suffix .broken", "file", path, "error", err)
		return a, os.Rename(path, path+".broken")
	case err != nil:
		return nil, fmt.Errorf("node: accusations: %w", err)
	}
	for _, e := range list {
		if err := a.add(e, false); err != nil {
			n.log.Debug("dropping a stored accusation", "error", err)
		}
	}
	return a, nil
}

// Accuse submits evidence that a key signed two conflicting statements, so that the ledger slashes
// it. It returns after saving the accusation to disk, or returns a *Refusal if the ledger would
// reject the evidence. This orchestrator pays the fee.
func (n *Node) Accuse(e *ledgerv1.Equivocation) error {
	if n.ctx.Err() != nil {
		return ErrClosed
	}
	return n.accuser.add(e, true)
}

// reportDoubleVote receives two conflicting votes from the engine. It does not block.
func (a *accuser) reportDoubleVote(p *ledgerv1.VotePair) {
	a.report(&ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_Votes{Votes: p}})
}

// reportRoundVotes is like reportDoubleVote for the votes within a round.
func (a *accuser) reportRoundVotes(p *ledgerv1.RoundVotePair) {
	a.report(&ledgerv1.Equivocation{Kind: &ledgerv1.Equivocation_RoundVotes{RoundVotes: p}})
}

func (a *accuser) report(e *ledgerv1.Equivocation) {
	select {
	case a.reports <- e:
	default:
		a.n.log.Warn("dropping evidence of equivocation because the queue is full")
	}
}

// run processes accusations until ctx is done.
func (a *accuser) run(ctx context.Context) {
	tick := time.NewTicker(a.n.cfg.Heartbeat / 2)
	defer tick.Stop()
	for {
		select {
		case e := <-a.reports:
			var r *Refusal
			if err := a.add(e, true); err != nil && !errors.As(err, &r) {
				a.n.log.Error("cannot report an equivocation", "error", err)
			}
		case <-a.wake:
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		a.advanceAll(ctx)
	}
}

func (a *accuser) notify() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// add validates and records an accusation. It does nothing if one against the same key is pending.
// Evidence from a round is counted separately, because it waits until the ledger has the rules for it.
func (a *accuser) add(e *ledgerv1.Equivocation, save bool) error {
	accused := accusedBy(e)
	if bytes.Equal(accused, a.n.key) {
		return ErrSelf
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	duplicates := func(c *accusation) bool {
		return bytes.Equal(c.accused, accused) && (c.evidence.GetRoundVotes() == nil) == (e.GetRoundVotes() == nil)
	}
	if slices.ContainsFunc(a.accusations, duplicates) {
		return nil
	}
	_, receipt, err := a.simulate(e)
	switch {
	case err != nil && !errors.Is(err, ledger.ErrRules):
		return err
	case a.tombstoned(accused):
		return &Refusal{Code: ledgerv1.ReceiptCode_RECEIPT_CODE_EVIDENCE_SEEN, Detail: "the key is tombstoned"}
	case err != nil:
		a.n.log.Warn("a validator has voted twice in one round, and will be punished after the switch to later rules; see shardy ledger rules",
			"key", fmt.Sprintf("%x", accused))
	case receipt.Code == ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE: // The account may be funded later.
	case receipt.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK:
		return &Refusal{Code: receipt.Code, Detail: receipt.Detail}
	}
	if len(a.accusations) >= maxAccusations {
		return fmt.Errorf("%w: %d accusations", ErrFull, len(a.accusations))
	}
	a.accusations = append(a.accusations, &accusation{evidence: e, accused: accused, due: time.Now().Add(a.staggerDelay(accused)), backoff: 1})
	a.n.log.Warn("reporting a key that signed conflicting statements", "key", fmt.Sprintf("%x", accused))
	if save {
		a.save()
	}
	a.notify()
	return nil
}

// tombstoned reports whether a key has already been slashed for equivocation. That happens at most
// once per key.
func (a *accuser) tombstoned(key []byte) bool {
	account, _ := a.n.chain.State().Account(key)
	return account.Tombstoned
}

// accusedBy returns the key that signed both statements, or nil if e is empty.
func accusedBy(e *ledgerv1.Equivocation) []byte {
	switch k := e.GetKind().(type) {
	case *ledgerv1.Equivocation_Votes:
		return k.Votes.GetValidator()
	case *ledgerv1.Equivocation_RoundVotes:
		return k.RoundVotes.GetValidator()
	case *ledgerv1.Equivocation_Checkpoints:
		return k.Checkpoints.GetOrchestrator()
	case *ledgerv1.Equivocation_Results:
		return k.Results.GetFirst().GetWorker()
	}
	return nil
}

// simulate builds a transaction with the evidence and returns the receipt that it would get in the
// next block.
func (a *accuser) simulate(e *ledgerv1.Equivocation) (ledger.Checked, *ledgerv1.Receipt, error) {
	s := a.n.chain.State()
	tx := ledger.Sign(&ledgerv1.Transaction{
		ChainId: s.Chain(), Sender: a.n.key, Salt: salt(), ValidUntil: s.Height() + min(s.Params().WindowBlocks, accusationLifetime),
		Actions: []*ledgerv1.Action{{Kind: &ledgerv1.Action_Equivocation{Equivocation: e}}},
	}, a.n.cfg.Key)
	c, err := ledger.Check(s.Chain(), tx)
	if err != nil {
		return c, nil, fmt.Errorf("node: accuse: %w", err)
	}
	_, receipts, err := s.Execute(s.Height()+1, []ledger.Checked{c})
	if err != nil {
		return c, nil, fmt.Errorf("node: accuse: %w", err)
	}
	return c, receipts[0], nil
}

// staggerDelay returns how long to wait for other nodes to accuse a key first. Validators go first,
// one heartbeat apart, in an order derived from the accused key. Other nodes go after them.
func (a *accuser) staggerDelay(accused []byte) time.Duration {
	rank := func(key []byte) []byte {
		h := sha256.Sum256(slices.Concat(accused, key))
		return h[:]
	}
	own, before := rank(a.n.key), 0
	for _, v := range a.n.chain.Validators().GetValidators() {
		if bytes.Equal(v.Key, accused) || bytes.Equal(v.Key, a.n.key) {
			continue
		}
		if !a.n.isValidator() || bytes.Compare(rank(v.Key), own) < 0 {
			before++
		}
	}
	return time.Duration(min(before, maxStaggerHeartbeats)) * a.n.cfg.Heartbeat
}

// advanceAll advances every accusation and removes the finished ones. Only the goroutine of run
// modifies an accusation, so no lock is held while they are advanced.
func (a *accuser) advanceAll(ctx context.Context) {
	a.mu.Lock()
	list := slices.Clone(a.accusations)
	a.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, a.n.cfg.Heartbeat/2)
	defer cancel()
	list = slices.DeleteFunc(list, func(c *accusation) bool { return !a.advance(ctx, c) })
	if len(list) == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.accusations = slices.DeleteFunc(a.accusations, func(c *accusation) bool { return slices.Contains(list, c) })
	a.save()
}

// advance checks the accusation's transaction and submits a new one if that is due. It reports
// whether the accusation is finished.
func (a *accuser) advance(ctx context.Context, c *accusation) bool {
	s := a.n.chain.State()
	if c.tx != (ledger.Hash{}) {
		o, err := a.n.chain.Find(c.tx)
		switch {
		case err == nil && isFinal(o.Receipt.Code):
			a.logFinished(c, o.Receipt)
			return true
		case err == nil || s.Height() >= c.until: // It failed for a temporary reason or expired.
			c.tx, c.next, c.backoff = ledger.Hash{}, s.Height()+1+c.backoff, min(2*c.backoff, maxRetryBlocks)
		default:
			return false
		}
	}
	if a.tombstoned(c.accused) {
		a.logFinished(c, &ledgerv1.Receipt{Code: ledgerv1.ReceiptCode_RECEIPT_CODE_EVIDENCE_SEEN})
		return true
	}
	if s.Height()+1 < c.next || time.Now().Before(c.due) || ctx.Err() != nil {
		return false
	}
	if own, _ := s.Account(a.n.key); own.Balance < s.Params().Fee {
		if !c.warnedLowFunds {
			a.n.log.Warn("cannot pay the fee for reporting an equivocation", "balance", own.Balance, "fee", s.Params().Fee)
		}
		c.warnedLowFunds = true
		return false
	}
	tx, receipt, err := a.simulate(c.evidence)
	switch {
	case errors.Is(err, ledger.ErrRules):
		return false
	case err != nil:
		a.n.log.Error("accusation dropped", "error", err)
		return true
	case isFinal(receipt.Code) && receipt.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK:
		a.logFinished(c, receipt)
		return true
	case receipt.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK:
		return false
	}
	if _, err := a.n.Submit(ctx, tx.Encoded()); err != nil {
		a.n.log.Debug("accusation not submitted", "error", err)
		return false // Retry at the next tick.
	}
	c.tx, c.until = tx.ID(), tx.Body().ValidUntil
	return false
}

// isFinal reports whether a receipt code ends an accusation, because the key was slashed or this
// evidence can never slash it.
func isFinal(code ledgerv1.ReceiptCode) bool {
	switch code {
	case ledgerv1.ReceiptCode_RECEIPT_CODE_OK, ledgerv1.ReceiptCode_RECEIPT_CODE_EVIDENCE_SEEN,
		ledgerv1.ReceiptCode_RECEIPT_CODE_OLD_EVIDENCE, ledgerv1.ReceiptCode_RECEIPT_CODE_BAD_EVIDENCE,
		ledgerv1.ReceiptCode_RECEIPT_CODE_NOT_ALLOWED:
		return true
	}
	return false
}

func (a *accuser) logFinished(c *accusation, r *ledgerv1.Receipt) {
	a.n.log.Info("accusation finished", "key", fmt.Sprintf("%x", c.accused), "code", r.Code, "detail", r.Detail)
}

// save writes the accusations to disk. A failure is only logged, so that a bad disk does not
// prevent accusations. a.mu must be held.
func (a *accuser) save() {
	list := make([]*ledgerv1.Equivocation, len(a.accusations))
	for i, c := range a.accusations {
		list[i] = c.evidence
	}
	if err := writeAccusations(a.path, list); err != nil {
		a.n.log.Error("cannot save accusations", "file", a.path, "error", err)
	}
}

func (a *accuser) size() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.accusations)
}
