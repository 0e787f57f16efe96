package settle

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxActionBytes is the size budget for a transaction's actions. The remaining 1 KiB covers the
// other fields and the signature.
const maxActionBytes = ledger.MaxTransactionBytes - 1<<10

// maxUnfundedSent is the number of transactions in flight from which, while funds are short, no further
// payment that opens an escrow is sent. Such payments may never expire, because an idle chain makes no blocks.
// The remaining transactions are kept for the payments that return a surplus, and so provide funds.
const maxUnfundedSent = MaxSent - 4

// Seal batches queued operations into transactions, until MaxSent are in flight, and returns the
// bodies of the new ones. The caller MUST store the result of Encode before it signs
// (seal.SignTransaction) and submits any of them.
func (s *Settler) Seal() [][]byte {
	if s.state.Checkpoint != nil {
		s.queue(&ledgerv1.Deed{Kind: ledgerv1.DeedKind_DEED_KIND_ANCHOR, Checkpoint: s.state.Checkpoint, Predecessor: s.state.Predecessor})
		s.state.Predecessor = ""
		s.state.Checkpoint = nil
	}
	s.replaceTransfers()
	undecided := s.planEscrows()
	s.queuePart()
	var bodies [][]byte
	// A payment returns the surplus of its escrow, which may be the only source of funds. It must not
	// share a transaction with a payment that waits for them.
	short := !s.affordable(s.unfunded(), nil)
	if short {
		s.deferUnfunded()
	}
	fundedFirst := short
	for len(s.state.Sent) < MaxSent {
		ops, acts := s.nextBatch(fundedFirst || short && len(s.state.Sent) >= maxUnfundedSent, undecided)
		if len(ops) == 0 && fundedFirst {
			fundedFirst = false
			continue
		}
		if len(ops) == 0 {
			break
		}
		if s.PaysRanges() {
			s.numbering().noteSent()
		}
		until := s.validUntil()
		body, err := proto.MarshalOptions{Deterministic: true}.Marshal(&ledgerv1.Transaction{
			ChainId: s.config.Chain, Sender: s.config.Sender, Salt: s.salt(ops), ValidUntil: until, Actions: acts,
		})
		if err != nil { // A string is not valid UTF-8, so no block could hold the transaction.
			s.state.Refused += uint64(len(ops))
			continue
		}
		s.state.Sent = append(s.state.Sent, &ledgerv1.SentDeeds{Body: body, ValidUntil: until, Deeds: ops})
		bodies = append(bodies, body)
	}
	return bodies
}

func (s *Settler) affordable(escrows uint64, part *ledgerv1.RangeSettlement) bool {
	return s.config.Affordable == nil || s.config.Affordable(escrows, part)
}

// opensEscrow reports whether d is a payment that needs funds from the balance.
func opensEscrow(d *ledgerv1.Deed) bool {
	return d.Kind == ledgerv1.DeedKind_DEED_KIND_PAY && d.Escrow > 0
}

// unfunded returns the sum of the escrows that the pending payments open.
func (s *Settler) unfunded() (sum uint64) {
	for d := range s.pending() {
		if opensEscrow(d) {
			sum = min(sum+d.Escrow, ledger.MaxSupply)
		}
	}
	return sum
}

// Sent returns the bodies of the in-flight transactions: those that Seal has built and that are not
// yet known to be executed or expired.
func (s *Settler) Sent() [][]byte {
	out := make([][]byte, len(s.state.Sent))
	for i, t := range s.state.Sent {
		out[i] = t.Body
	}
	return out
}

// validUntil returns the expiry height for a new transaction. It advances in steps of half of
// Config.Life, so that a transaction rebuilt after a crash is likely to be identical to the
// original.
func (s *Settler) validUntil() uint64 {
	half := s.config.Life / 2
	return (s.state.Height/half + 2) * half
}

// nextBatch removes from the queue as many ready operations as fit into one transaction. If
// fundedOnly is set, it leaves the payments that open an escrow. It always leaves the jobs in undecided.
//
// A part of a range has a transaction of its own, so that nothing else waits for funds with it.
func (s *Settler) nextBatch(fundedOnly bool, undecided map[string]bool) (ops []*ledgerv1.Deed, acts []*ledgerv1.Action) {
	size, full := 0, false
	var paid []*ledgerv1.Deed
	s.state.Queue = slices.DeleteFunc(s.state.Queue, func(d *ledgerv1.Deed) bool {
		if full || d.NotBefore > s.state.Height || undecided[d.Job] {
			return false
		}
		if s.isSettled(d) {
			paid = append(paid, d)
			return true
		}
		if fundedOnly && opensEscrow(d) {
			return false
		}
		more := s.actions(d)
		n := 0
		for _, a := range more {
			n += proto.Size(a) + 8
		}
		full = len(acts)+len(more) > ledger.MaxActions || len(acts) > 0 && (size+n > maxActionBytes || d.Part != nil)
		if full {
			return false
		}
		size += n
		full = d.Part != nil
		ops, acts = append(ops, d), append(acts, more...)
		return true
	})
	for _, d := range paid {
		s.markSettled(d)
	}
	return ops, acts
}

// isSettled reports whether an operation is the payment or the escrow of a job that the ledger has paid,
// perhaps only in part, or a transfer that it has executed.
func (s *Settler) isSettled(d *ledgerv1.Deed) bool {
	if d.Kind == ledgerv1.DeedKind_DEED_KIND_TRANSFER {
		return s.transferred(d)
	}
	funds := d.Kind == ledgerv1.DeedKind_DEED_KIND_PAY || d.Kind == ledgerv1.DeedKind_DEED_KIND_ESCROW
	resolved := func(a *ledgerv1.Arrival) bool { return s.resolved(a.Number) }
	return funds && (s.settled(d.Job) || slices.ContainsFunc(d.Arrivals, resolved))
}

// salt derives a transaction's salt from its operations, so that the same operations produce the
// same transaction.
func (s *Settler) salt(ops []*ledgerv1.Deed) []byte {
	h := sha256.New()
	h.Write([]byte("shardy/salt/v1\x00"))
	writeField := func(b []byte) {
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(b))))
		h.Write(b)
	}
	writeField([]byte(s.config.Chain))
	writeField(s.config.Sender)
	for _, d := range ops {
		writeField([]byte(d.Job))
		writeField(d.Checkpoint)
		b := binary.BigEndian.AppendUint32(nil, uint32(d.Kind))
		b = binary.BigEndian.AppendUint32(b, d.Round)
		h.Write(binary.BigEndian.AppendUint32(b, d.Tries))
	}
	return h.Sum(nil)[:16]
}

// Refusal describes an operation that the ledger has rejected permanently.
type Refusal struct {
	Kind   ledgerv1.DeedKind
	Job    string
	Code   ledgerv1.ReceiptCode
	Detail string
}

// Committed applies the receipts of a block and returns the operations that failed permanently.
// Blocks MUST be passed in order; a repeated block is ignored. Blocks may be skipped, for example
// when the node restores a snapshot. The affected operations are then sent again, and the ledger
// rejects those that it has already executed.
func (s *Settler) Committed(height uint64, receipts []*ledgerv1.Receipt) []Refusal {
	if height <= s.state.Height {
		return nil
	}
	s.state.Height = height
	var refused []Refusal
	for _, r := range receipts {
		i := slices.IndexFunc(s.state.Sent, func(t *ledgerv1.SentDeeds) bool {
			id := seal.TransactionID(t.Body)
			return string(id[:]) == string(r.GetTransaction())
		})
		if i < 0 || r.Code == ledgerv1.ReceiptCode_RECEIPT_CODE_REPLAYED {
			continue
		}
		t := s.state.Sent[i]
		s.state.Sent = slices.Delete(s.state.Sent, i, i+1)
		refused = append(refused, s.applyReceipt(t, r)...)
	}
	s.expire()
	return refused
}

// Unheard recovers from missed receipts up to the current height. The function executed must report
// whether the ledger has executed a transaction. The outcome of such a transaction is unknown, so
// its operations are queued again; the ledger rejects those that already succeeded.
func (s *Settler) Unheard(executed func(ledger.Hash) bool) {
	s.requeueSent(func(t *ledgerv1.SentDeeds) bool { return executed(seal.TransactionID(t.Body)) })
}

// expire requeues the operations of transactions that have expired.
func (s *Settler) expire() {
	s.requeueSent(func(t *ledgerv1.SentDeeds) bool { return t.ValidUntil <= s.state.Height })
}

// requeueSent removes the in-flight transactions that which selects and requeues their operations.
func (s *Settler) requeueSent(which func(*ledgerv1.SentDeeds) bool) {
	var late []*ledgerv1.Deed
	s.state.Sent = slices.DeleteFunc(s.state.Sent, func(t *ledgerv1.SentDeeds) bool {
		if !which(t) {
			return false
		}
		late = append(late, t.Deeds...)
		return true
	})
	s.requeue(late)
}

// requeue puts operations at the front of the queue. It drops an escrow operation whose job has
// ended or been refunded in the meantime, because no later operation would release that escrow.
func (s *Settler) requeue(ops []*ledgerv1.Deed) {
	ops = slices.DeleteFunc(ops, func(d *ledgerv1.Deed) bool {
		if d.Withdrawn {
			s.markWithdrawn(d)
			return true
		}
		if s.executedPart(d) {
			return true
		}
		d.Tries++
		j := s.jobs[d.Job]
		return d.Kind == ledgerv1.DeedKind_DEED_KIND_ESCROW && (j == nil || !j.Escrowed)
	})
	s.state.Queue = append(ops, s.state.Queue...)
}

// applyReceipt completes, requeues or drops each operation of a transaction according to its
// receipt. Transactions are atomic: if one operation failed, none took effect.
func (s *Settler) applyReceipt(t *ledgerv1.SentDeeds, r *ledgerv1.Receipt) (refused []Refusal) {
	var retries []*ledgerv1.Deed
	first := uint32(0)
	for _, d := range t.Deeds {
		last := first + uint32(len(s.actions(d)))
		failed := r.Action >= first && r.Action < last
		first = last
		switch {
		case r.Code == ledgerv1.ReceiptCode_RECEIPT_CODE_OK:
			s.markDone(d)
			continue
		case d.Part != nil && s.PaysRanges():
			// A range is never given up. The caller compares its cost with the balance before it is sent
			// again, and Observe explains a wrong sequence number.
			if r.Code == ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED {
				s.state.Ranges.Conflict = true
			} else if failed && !slices.Contains(passingFailures, r.Code) {
				refused = append(refused, Refusal{d.Kind, d.Job, r.Code, r.Detail})
				s.backOff(d)
			}
		// The balance did not cover an operation or the fee, so all operations back off.
		case r.Code == ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE:
			if d.Kind == ledgerv1.DeedKind_DEED_KIND_ESCROW {
				if j := s.jobs[d.Job]; j != nil {
					j.Escrowed = false
				}
				continue // Drop the escrow operation; the job's payment will open its own escrow.
			}
			if failed && d.Kind == ledgerv1.DeedKind_DEED_KIND_PAY && d.Escrow == 0 && d.Tries > maxTries {
				refused = append(refused, s.giveUp(d, r.Code, r.Detail)) // The existing escrow is too small and cannot grow.
				continue
			}
			s.backOff(d)
		case failed && r.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED:
			switch s.classifyFailure(d, r.Code) {
			case obsolete:
				continue
			case permanent:
				refused = append(refused, s.giveUp(d, r.Code, r.Detail))
				continue
			}
		}
		retries = append(retries, d)
	}
	s.requeue(retries)
	return refused
}

// passingFailures are the codes after which a part of a range is sent again at once.
var passingFailures = []ledgerv1.ReceiptCode{
	ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED,
	ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE,
	ledgerv1.ReceiptCode_RECEIPT_CODE_WRONG_VERSION,
}

// backOff delays an operation by a number of blocks that doubles with each attempt.
func (s *Settler) backOff(d *ledgerv1.Deed) {
	d.NotBefore = s.state.Height + min(uint64(1)<<min(d.Tries, 10), maxDelay)
}

// giveUp accounts for an operation that the ledger has rejected permanently.
func (s *Settler) giveUp(d *ledgerv1.Deed, code ledgerv1.ReceiptCode, detail string) Refusal {
	s.state.Refused++
	s.voidAll(d)
	return Refusal{Kind: d.Kind, Job: d.Job, Code: code, Detail: detail}
}

func (s *Settler) markDone(d *ledgerv1.Deed) {
	if d.Kind == ledgerv1.DeedKind_DEED_KIND_PAY {
		s.state.Paid++
	}
	s.voidAll(d) // The transaction may have lacked the numbers.
	if d.Then != nil {
		s.queue(d.Then)
	}
}

// markSettled completes an operation whose job the ledger has paid in an earlier transaction. That may
// have left some of its results unpaid.
func (s *Settler) markSettled(d *ledgerv1.Deed) {
	if d.Kind != ledgerv1.DeedKind_DEED_KIND_PAY || !s.isSettled(d) {
		s.markDone(d)
		return
	}
	slash := d.Then
	d.Then = nil
	s.pay(d, slash)
}

// failureOutcome is the way to handle an operation that the ledger rejected.
type failureOutcome uint8

const (
	retry    failureOutcome = iota
	obsolete                // already done, or no longer needed
	permanent
)

// classifyFailure decides how to handle an operation that the ledger rejected with code. It may
// adjust the operation for a retry or count it as done.
func (s *Settler) classifyFailure(d *ledgerv1.Deed, code ledgerv1.ReceiptCode) failureOutcome {
	const (
		pay    = ledgerv1.DeedKind_DEED_KIND_PAY
		refund = ledgerv1.DeedKind_DEED_KIND_REFUND
		slash  = ledgerv1.DeedKind_DEED_KIND_SLASH
		anchor = ledgerv1.DeedKind_DEED_KIND_ANCHOR
	)
	switch code {
	case ledgerv1.ReceiptCode_RECEIPT_CODE_ALREADY_SETTLED:
		if d.Kind == pay {
			s.markSettled(d)
		}
		return obsolete
	case ledgerv1.ReceiptCode_RECEIPT_CODE_ESCROW_EXISTS:
		if d.Kind == pay {
			d.Escrow = 0
			return retry
		}
		s.voidAll(d) // It is a transfer that was made before, or has no results.
		return obsolete
	case ledgerv1.ReceiptCode_RECEIPT_CODE_NO_ESCROW:
		if d.Kind == pay {
			d.Escrow = s.escrowAmount(d.Price, len(d.Decision.GetAgreeing()))
			return retry
		}
		if d.Kind == refund && s.escrowPending(d.Job) {
			return retry
		}
		return obsolete
	case ledgerv1.ReceiptCode_RECEIPT_CODE_WRONG_VERSION:
		return retry // The first part of a range has overtaken a transaction from before the switch.
	case ledgerv1.ReceiptCode_RECEIPT_CODE_EVIDENCE_SEEN:
		if d.Kind == slash {
			return obsolete
		}
	case ledgerv1.ReceiptCode_RECEIPT_CODE_NOT_ALLOWED:
		if d.Kind == refund {
			return obsolete // The refund was already requested.
		}
	case ledgerv1.ReceiptCode_RECEIPT_CODE_OUT_OF_RANGE:
		if d.Kind == anchor {
			return obsolete // This checkpoint or a later one is already anchored.
		}
	}
	return permanent
}

// Broken handles a transaction of the Settler that ledger.Check has rejected. It drops and returns
// the operations with invalid attestations, or the only operation if there is just one, and
// requeues the others.
func (s *Settler) Broken(body []byte) (refused []Refusal) {
	i := slices.IndexFunc(s.state.Sent, func(t *ledgerv1.SentDeeds) bool { return slices.Equal(t.Body, body) })
	if i < 0 {
		return nil
	}
	t := s.state.Sent[i]
	s.state.Sent = slices.Delete(s.state.Sent, i, i+1)
	var retries []*ledgerv1.Deed
	for _, d := range t.Deeds {
		if len(t.Deeds) == 1 || !attestationsValid(d.Decision) {
			refused = append(refused, s.giveUp(d, ledgerv1.ReceiptCode_RECEIPT_CODE_BAD_EVIDENCE, "the operation is malformed or has an invalid signature"))
			continue
		}
		retries = append(retries, d)
	}
	s.requeue(retries)
	return refused
}

// attestationsValid reports whether every result in a decision is signed by its worker.
func attestationsValid(d *ledgerv1.Decision) bool {
	return !slices.ContainsFunc(slices.Concat(d.GetAgreeing(), d.GetContradicted()), func(r *ledgerv1.Result) bool {
		return !proof.Statement{
			Job: d.Job, Slot: r.Slot, Token: r.Token, Module: [32]byte(d.Module), Input: [32]byte(d.Input),
			Status: r.Status, Fuel: r.Fuel, Output: [32]byte(r.Output),
		}.Verify(r.Worker, r.Attestation)
	})
}
