package operator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/ledger"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	maxWait        = time.Minute     // longest wait for a block
	enqueueTimeout = 5 * time.Second // longest wait for space in the transaction queue
)

// LedgerRefusal is the error for a transaction that could not be executed in the next block.
type LedgerRefusal struct {
	Code   ledgerv1.ReceiptCode
	Detail string // human-readable; may be empty
}

func (r *LedgerRefusal) Error() string {
	if r.Detail != "" {
		return "transaction would fail: " + r.Detail
	}
	switch r.Code {
	case ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED:
		return "transaction has expired"
	case ledgerv1.ReceiptCode_RECEIPT_CODE_OUT_OF_RANGE:
		return "transaction is valid for longer than the chain's window"
	case ledgerv1.ReceiptCode_RECEIPT_CODE_INSUFFICIENT_BALANCE:
		return "the sender's balance does not cover the fee"
	}
	return "transaction would fail: " + enumName(r.Code.String(), "RECEIPT_CODE_")
}

// SubmitTransaction forwards a transaction to the validators and, if wait_ms is set, waits for the
// block that contains it.
func (svc *ledgerService) SubmitTransaction(
	ctx context.Context, req *operatorv1.SubmitTransactionRequest,
) (*operatorv1.SubmitTransactionResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	wait := time.Duration(req.WaitMs) * time.Millisecond
	if wait > maxWait {
		return nil, invalidField("wait_ms", "must be at most 60,000")
	}
	c, err := svc.verifyTransaction(ctx, l, req.Transaction)
	if err != nil {
		return nil, err
	}
	id := c.ID()
	res := &operatorv1.SubmitTransactionResponse{Id: id[:]}
	if err := l.State().Admits(c); err != nil {
		return nil, connect.NewError(connect.CodeFailedPrecondition, err)
	}
	code := l.State().Screen(c)
	// A transaction that is already in a block has its outcome, unless it came too early and could be executed now.
	at, err := l.Find(id)
	executableNow := tooEarly(at.Receipt) && code == ledgerv1.ReceiptCode_RECEIPT_CODE_OK
	if err == nil && !executableNow {
		anonymousClientOf(ctx).charge(lookupUnits)
		return withOutcome(res, at), nil
	}
	if err := checkScreenCode(code); err != nil {
		return nil, err
	}
	release := func() {}
	if wait > 0 { // Reserve capacity for waiting first, so that a rejected request has submitted nothing.
		if release, err = svc.anonymous.acquireWait(anonymousClientOf(ctx)); err != nil {
			return nil, err
		}
	}
	defer release()
	if err := enqueueTransaction(ctx, l, req.Transaction); err != nil {
		return nil, err
	}
	if wait == 0 {
		return res, nil
	}
	return svc.awaitBlock(ctx, l, id, wait, res)
}

// verifyTransaction checks a transaction and its signatures. An anonymous client is charged by
// size, because every few hundred bytes of evidence may contain another signature.
func (svc *ledgerService) verifyTransaction(ctx context.Context, l Ledger, encoded []byte) (ledger.Checked, error) {
	if len(encoded) > ledger.MaxTransactionBytes {
		return ledger.Checked{}, fmt.Errorf("%w: %d bytes, limit %d",
			ledger.ErrTooLarge, len(encoded), ledger.MaxTransactionBytes)
	}
	anonymousClientOf(ctx).charge(len(encoded) / verifiedBytesPerUnit)
	if err := svc.checks.acquire(ctx); err != nil {
		return ledger.Checked{}, err
	}
	defer svc.checks.release()
	return l.Check(encoded)
}

// checkScreenCode converts the result of ledger.State.Screen to an error if the transaction cannot
// be executed in the next block, so that it takes no space in the queue.
func checkScreenCode(code ledgerv1.ReceiptCode) error {
	switch code {
	case ledgerv1.ReceiptCode_RECEIPT_CODE_OK, ledgerv1.ReceiptCode_RECEIPT_CODE_REPLAYED:
		return nil // A replayed transaction was already executed, and Await will find it.
	}
	return &LedgerRefusal{Code: code}
}

// enqueueTransaction submits a transaction. It returns ErrLedgerFull if the queue has no space
// within enqueueTimeout.
func enqueueTransaction(ctx context.Context, l Ledger, encoded []byte) error {
	offering, cancel := context.WithTimeout(ctx, enqueueTimeout)
	defer cancel()
	err := l.Submit(offering, encoded)
	if err != nil && offering.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %w", ErrLedgerFull, err)
	}
	return err
}

// tooEarly reports whether a receipt means that a block may have included the transaction without
// executing it, because its expiry was still too far in the future. Such a transaction may be
// submitted again.
func tooEarly(r *ledgerv1.Receipt) bool {
	return r.GetCode() == ledgerv1.ReceiptCode_RECEIPT_CODE_OUT_OF_RANGE
}

// awaitBlock waits for the block that contains a transaction. A timeout is not an error: the
// response then has no height or receipt.
func (svc *ledgerService) awaitBlock(
	ctx context.Context, l Ledger, id ledger.Hash, wait time.Duration, res *operatorv1.SubmitTransactionResponse,
) (*operatorv1.SubmitTransactionResponse, error) {
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	closing, stop := context.WithCancelCause(waiting)
	defer stop(nil)
	defer context.AfterFunc(svc.closed, func() { stop(errClosing) })()
	at, err := l.Await(closing, id)
	switch {
	case err == nil:
		return withOutcome(res, at), nil
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
		return res, nil
	}
	return nil, err
}

func withOutcome(res *operatorv1.SubmitTransactionResponse, at LedgerOutcome) *operatorv1.SubmitTransactionResponse {
	res.Height = at.Height
	res.Receipt = at.Receipt
	return res
}
