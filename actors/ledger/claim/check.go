package claim

import (
	"bytes"
	"crypto/ed25519"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/verification/proof"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// Limits on decoded input.
const (
	MaxBytes   = 64 << 20 // size of an encoded Claim
	MaxChanges = 1024     // validator set changes per claim

	maxReceiptBytes = 4 << 10
	maxPath         = 64
)

// Decode decodes a claim without verifying it.
func Decode(encoded []byte) (*ledgerv1.Claim, error) {
	if len(encoded) > MaxBytes {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", ErrMalformed, len(encoded), MaxBytes)
	}
	c := new(ledgerv1.Claim)
	if err := proto.Unmarshal(encoded, c); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return c, nil
}

// Check verifies a claim and returns the facts that it proves. It trusts the client's validator
// set, which is that of genesis or a later one from which the claim's validator changes continue.
// If the claim proves nothing, the error wraps one of this package's errors. Check does not modify
// the caller's client.
func Check(c *ledgerv1.Claim, client light.Client) (Verdict, error) {
	receipt, err := verifyReceipt(c)
	if err != nil {
		return Verdict{}, err
	}
	result := receipt.Results[c.Result]
	tx, action, err := verifySettlement(c, client.Chain, result.Job)
	if err != nil {
		return Verdict{}, err
	}
	h, err := verifyBlock(c, client)
	if err != nil {
		return Verdict{}, err
	}
	if err := verifyInclusion(c, h, tx.ID()); err != nil {
		return Verdict{}, err
	}
	v := Verdict{
		Chain: client.Chain, Orchestrator: c.Orchestrator, Worker: receipt.Worker, Job: result.Job, Slot: result.Slot, Token: result.Token,
		Checksum: result.Checksum, RecordedUs: receipt.AtUs, Transaction: tx.ID(), Block: seal.HeaderHash(c.Header),
		Height: h.Height, TimeUs: h.TimeUs,
	}
	if part := action.GetRangeSettlement(); part != nil {
		if err := judgeRange(c, part, receipt, &v); err != nil {
			return Verdict{}, err
		}
		return v, nil
	}
	settlement := action.GetTaskVerified()
	if !SameRun(receipt, result, settlement.Decision, h.TimeUs) {
		return Verdict{}, fmt.Errorf("%w: it settles another run of job %q", ErrSettlement, result.Job)
	}
	if outcome := JudgeReceipt(receipt, result, settlement.Decision); outcome != LeftOut {
		return Verdict{}, fmt.Errorf("%w: its result is %s", ErrUnfounded, outcome)
	}
	v.Price = settlement.Price
	for _, r := range settlement.Decision.Agreeing {
		v.Paid = append(v.Paid, r.Worker)
	}
	return v, nil
}

// verifyReceipt verifies the orchestrator's signature on the claim's batch of receipts, and that the
// batch has the result that the claim refers to.
func verifyReceipt(c *ledgerv1.Claim) (*workerv1.ReceiptsBody, error) {
	if len(c.GetOrchestrator()) != ed25519.PublicKeySize {
		return nil, fmt.Errorf("%w: orchestrator key has %d bytes, want 32", ErrMalformed, len(c.GetOrchestrator()))
	}
	body, err := proof.VerifyRecorded(c.Orchestrator, nil, &workerv1.Receipts{Body: c.Receipts, Signature: c.Signature})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrReceipt, err)
	}
	if int64(c.Result) >= int64(len(body.Results)) {
		return nil, fmt.Errorf("%w: result %d of %d", ErrMalformed, c.Result, len(body.Results))
	}
	return body, nil
}

// verifySettlement verifies every signature in the claim's transaction and returns the
// orchestrator's settlement of job, or of a range.
func verifySettlement(c *ledgerv1.Claim, chain, job string) (tx ledger.Checked, a *ledgerv1.Action, err error) {
	tx, err = ledger.Check(chain, c.Transaction)
	if err != nil {
		return tx, nil, fmt.Errorf("%w: %w", ErrSettlement, err)
	}
	body := tx.Body()
	if !bytes.Equal(body.Sender, c.Orchestrator) {
		return tx, nil, fmt.Errorf("%w: sent by %.8x", ErrSettlement, body.Sender)
	}
	if int64(c.Action) >= int64(len(body.Actions)) {
		return tx, nil, fmt.Errorf("%w: action %d of %d", ErrMalformed, c.Action, len(body.Actions))
	}
	a = body.Actions[c.Action]
	if a.GetRangeSettlement() == nil && a.GetTaskVerified().GetDecision().GetJob() != job {
		return tx, nil, fmt.Errorf("%w: action %d does not settle job %q", ErrSettlement, c.Action, job)
	}
	return tx, a, nil
}

// verifyBlock applies the claim's validator changes and returns the header if a quorum of the
// resulting set certified it.
func verifyBlock(c *ledgerv1.Claim, client light.Client) (*ledgerv1.Header, error) {
	if len(c.Changes) > MaxChanges {
		return nil, fmt.Errorf("%w: too many validator set changes (%d)", ErrMalformed, len(c.Changes))
	}
	h, err := light.ParseHeader(client.Chain, c.Header)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBlock, err)
	}
	for i, change := range c.Changes {
		if client.Validators.GetVersion() >= h.ValidatorsVersion {
			return nil, fmt.Errorf("%w: %d changes too many", ErrMalformed, len(c.Changes)-i)
		}
		if err := client.Follow(change); err != nil {
			return nil, fmt.Errorf("%w: change %d: %w", ErrBlock, i, err)
		}
	}
	certificate := new(ledgerv1.Certificate)
	if len(c.Certificate) > light.MaxCertificateBytes || proto.Unmarshal(c.Certificate, certificate) != nil {
		return nil, fmt.Errorf("%w: the certificate is too large or cannot be decoded", ErrMalformed)
	}
	if err := light.VerifyCertificate(c.Header, client.Validators, certificate); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBlock, err)
	}
	return h, nil
}

// verifyInclusion checks that the block contains the transaction and that it succeeded. Blocks
// contain failed transactions too.
func verifyInclusion(c *ledgerv1.Claim, h *ledgerv1.Header, id ledger.Hash) error {
	r := new(ledgerv1.Receipt)
	if len(c.Receipt) > maxReceiptBytes || proto.Unmarshal(c.Receipt, r) != nil {
		return fmt.Errorf("%w: the transaction's receipt is too large or cannot be decoded", ErrMalformed)
	}
	if c.Size > ledger.MaxBlockTransactions || c.Index >= c.Size {
		return fmt.Errorf("%w: transaction %d of %d", ErrMalformed, c.Index, c.Size)
	}
	if err := verifyMerklePath(c.TransactionPath, c.Size, c.Index, h.Transactions, c.Transaction); err != nil {
		return err
	}
	if err := verifyMerklePath(c.ReceiptPath, c.Size, c.Index, h.Results, c.Receipt); err != nil {
		return fmt.Errorf("its receipt: %w", err)
	}
	if !bytes.Equal(r.Transaction, id[:]) {
		return fmt.Errorf("%w: the receipt is for transaction %.8x", ErrInclusion, r.Transaction)
	}
	if r.Code != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
		return fmt.Errorf("%w: %s", ErrFailed, r.Code)
	}
	return nil
}

// verifyMerklePath checks the RFC 6962 inclusion proof for entry at index in a tree of the given size.
func verifyMerklePath(path [][]byte, size, index uint32, root, entry []byte) error {
	if len(path) > maxPath {
		return fmt.Errorf("%w: Merkle path is too long (%d hashes)", ErrMalformed, len(path))
	}
	p := make(tlog.RecordProof, len(path))
	for i, b := range path {
		if len(b) != tlog.HashSize {
			return fmt.Errorf("%w: hash has %d bytes, want 32", ErrMalformed, len(b))
		}
		p[i] = tlog.Hash(b)
	}
	if err := tlog.CheckRecord(p, int64(size), tlog.Hash(root), int64(index), tlog.RecordHash(entry)); err != nil {
		return fmt.Errorf("%w: %w", ErrInclusion, err)
	}
	return nil
}
