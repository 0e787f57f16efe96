package verify

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/claim"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// These are values of [ReceiptResult.Verdict]. The remaining ones are in the verdicts map below.
// VerdictCheated means that the job was settled with the worker's result, but without paying the
// worker in full. VerdictRestored is claim.Restored. VerdictUndisclosed means that the job may be in a
// range whose block or verdicts the orchestrator does not serve.
const (
	VerdictCheated     = "cheated"
	VerdictRestored    = "restored"
	VerdictUndisclosed = "undisclosed"
	verdictSlashed     = "slashed"
	verdictOpen        = "open"
	verdictUnknown     = "unknown"
)

var verdicts = map[claim.Fate]string{
	claim.Paid: "paid", claim.LeftOut: VerdictCheated, claim.Contradicted: "contradicted", claim.Unattested: "unattested",
	claim.EarlierRound: "earlier_round", claim.Crowded: "crowded", claim.Forfeited: "forfeited", claim.Restored: VerdictRestored,
}

// jobKey identifies a job in the ledger. It includes the orchestrator, because two orchestrators
// may use the same job name.
type jobKey struct{ orchestrator, job string } // orchestrator is the raw public key

// verifiedBlock is a block whose certificate and contents have been verified.
type verifiedBlock struct {
	claim.Evidence // Index and Action are not set
	header         *ledgerv1.Header
	hash           ledger.Hash
	settled        map[jobKey]blockSettlement
	parts          map[partKey]settledPart
}

// actionPlace is the position in its block of an action in a successful transaction.
type actionPlace struct {
	index, action int
	id            ledger.Hash
}

// blockSettlement is the settlement of a single job.
type blockSettlement struct {
	actionPlace
	settlement *ledgerv1.Settlement
}

// receiptChecker compares receipts with the ledger. It trusts data from the orchestrator only if a
// quorum has signed it.
type receiptChecker struct {
	api     Source
	genesis *Genesis
	blocks  map[uint64]*verifiedBlock // cache by height; nil for a pruned block
	claims  []*ledgerv1.Claim         // one per row that was left out, and one per range that pays too little

	ranges map[*ReceiptRow]*rangeHistory // the ranges that were searched for a row
}

// CheckReceipts compares every recorded result in rows with the ledger and stores the outcome in
// the row's Check field. For each result whose job was settled with that result but without paying
// the worker, it returns a claim: a proof of the omission that anyone with the genesis can verify.
func CheckReceipts(ctx context.Context, api Source, genesis *Genesis, rows []*ReceiptRow) ([]*ledgerv1.Claim, error) {
	x := &receiptChecker{api: api, genesis: genesis, blocks: map[uint64]*verifiedBlock{}, ranges: map[*ReceiptRow]*rangeHistory{}}
	if err := x.checkRows(ctx, rows); err != nil {
		return nil, ClassifyError(err)
	}
	return x.claims, nil
}

func (x *receiptChecker) checkRows(ctx context.Context, rows []*ReceiptRow) error {
	var unpaid []*ReceiptRow
	for _, r := range rows {
		if r.Kind != "recorded" {
			continue
		}
		at, err := x.findSettlement(ctx, r)
		if err != nil {
			return err
		}
		if at != 0 {
			if err := x.classify(ctx, r, at); err != nil {
				return err
			}
		}
		// A result that was computed again after a restore is paid in a range.
		if r.Check.Verdict == verdictOpen || r.Check.Verdict == VerdictRestored {
			unpaid = append(unpaid, r)
		}
	}
	if err := x.searchRanges(ctx, unpaid); err != nil {
		return err
	}
	unsettled := slices.DeleteFunc(slices.Clone(unpaid), func(r *ReceiptRow) bool { return r.Check.Height != 0 })
	if err := x.searchTransactions(ctx, unsettled); err != nil {
		return err
	}
	for _, r := range unpaid {
		x.ranges[r].markUndisclosed(r)
	}
	return markInherited(unpaid, x.genesis.Document.GetPredecessor())
}

// markInherited marks the results that may have been paid on the chain that this one continues, if there is one. Their
// verdict is unknown, and they have no height.
func markInherited(rows []*ReceiptRow, p *ledgerv1.Predecessor) error {
	if p == nil {
		return nil
	}
	last, err := light.ParseHeader("", p.Header)
	if err != nil {
		return err
	}
	for _, r := range rows {
		c := r.Check
		early := r.AtUs <= last.TimeUs+usualClockSkew.Microseconds()
		switch {
		case c.Verdict == verdictUnknown && c.Height == 0:
			c.Detail = fmt.Sprintf("the job was settled before this chain continued %q", last.ChainId)
		case early && (c.Verdict == verdictOpen || c.Verdict == VerdictRestored):
			*c = ReceiptResult{Verdict: verdictUnknown, AsOf: c.AsOf}
			c.Detail = fmt.Sprintf("the result may have been paid before this chain continued %q", last.ChainId)
		}
	}
	return nil
}

// findSettlement looks up the row's job in the ledger's state, initialises r.Check from that entry
// alone, and returns the height of the block that settled the job. It returns 0 if the job is not
// settled or its entry has expired.
func (x *receiptChecker) findSettlement(ctx context.Context, r *ReceiptRow) (height uint64, err error) {
	h, err := retryRateLimited(ctx, func() (StateValue, error) {
		return FetchValue(ctx, x.api, x.genesis, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Settled{
			Settled: &operatorv1.JobPlace{Orchestrator: r.receipt.Orchestrator, Job: r.Job},
		}})
	})
	if err != nil {
		return 0, err
	}
	r.Check = &ReceiptResult{Verdict: verdictOpen, AsOf: h.Header.Height}
	settled, _ := h.Value.(*ledgerv1.Settled)
	// The state drops a settlement after EvidenceBlocks blocks, so its absence proves that the job
	// is open only on a younger chain. An entry without a checksum is an acknowledgement.
	if len(settled.GetChecksum()) != sha256.Size {
		r.Check.Proven = h.Header.Height <= x.genesis.State.Params().EvidenceBlocks
		return 0, nil
	}
	r.Check.Proven = true
	r.Check.Height, r.Check.Checksum, r.Check.Verdict = settled.Height, hex.EncodeToString(settled.Checksum), verdictUnknown
	return settled.Height, nil
}

// classify sets r.Check from the job's settlement in the block at the given height. If that belongs to another run, the
// result is open.
func (x *receiptChecker) classify(ctx context.Context, r *ReceiptRow, height uint64) error {
	b, err := x.fetchBlock(ctx, height)
	if err != nil {
		return err
	}
	c := r.Check
	if b == nil {
		c.Detail = "this orchestrator has pruned the block: query another orchestrator"
		if c.Checksum != "" && c.Checksum != r.Checksum {
			c.Verdict = verdicts[claim.Contradicted]
		}
		return nil
	}
	at, ok := b.settled[jobKey{string(r.receipt.Orchestrator), r.Job}]
	if !ok {
		return fmt.Errorf("%w: the state records that block %d settles job %s, but the block does not", ledger.ErrBlock, height, r.Job)
	}
	if !r.sameRun(at.settlement.Decision, b) {
		*c = ReceiptResult{Verdict: verdictOpen, AsOf: c.AsOf}
		c.noteOtherRun(b)
		return nil
	}
	c.Proven = true
	outcome := claim.JudgeReceipt(r.body, r.result, at.settlement.Decision)
	c.setSettlement(outcome, b, at.actionPlace, at.settlement.Decision.Checksum)
	switch outcome {
	case claim.LeftOut:
		return x.addClaim(r, b, at.actionPlace)
	case claim.Contradicted:
		return x.findSlash(ctx, r, height)
	}
	return nil
}

// sameRun reports whether a decision for the row's job ID in a block belongs to the row's run.
func (r *ReceiptRow) sameRun(d *ledgerv1.Decision, b *verifiedBlock) bool {
	return claim.SameRun(r.body, r.result, d, b.header.TimeUs)
}

// noteOtherRun mentions in an open result that a block settles another run with the same job ID.
func (c *ReceiptResult) noteOtherRun(b *verifiedBlock) {
	if c.Verdict == verdictOpen {
		c.Detail = fmt.Sprintf("block %d settles this job ID, but the orchestrator states that it is another run of a repeated request",
			b.header.Height)
	}
}

// setSettlement records the outcome of a settlement.
func (c *ReceiptResult) setSettlement(outcome claim.Fate, b *verifiedBlock, at actionPlace, checksum []byte) {
	c.Verdict = verdicts[outcome]
	c.Height = b.header.Height
	c.Block = hex.EncodeToString(b.hash[:])
	c.TimeUs = b.header.TimeUs
	c.Transaction = hex.EncodeToString(at.id[:])
	c.Checksum = hex.EncodeToString(checksum)
	c.Detail = ""
	if outcome == claim.Restored {
		c.Detail = "the orchestrator states that it was restored from a backup after the result, or has paid for it in another transaction"
	}
}

// addClaim builds the proof that a result was left out of its settlement, verifies it as a third
// party would, and appends it to x.claims.
func (x *receiptChecker) addClaim(r *ReceiptRow, b *verifiedBlock, at actionPlace, pages ...*ledgerv1.ProvenPage) error {
	e := b.Evidence
	e.Pages = pages
	e.Orchestrator, e.Receipts, e.Result = r.receipt.Orchestrator, r.receipt.GetRecorded(), r.index
	e.Index, e.Action = at.index, at.action
	c, err := claim.Make(e)
	if err != nil {
		return err
	}
	v, err := claim.Check(c, *x.genesis.LightClient())
	if err != nil {
		return err
	}
	r.Check.Detail = v.String()
	x.claims = append(x.claims, c)
	return nil
}

// fetchBlock fetches, verifies and caches a block. It returns nil if the orchestrator has pruned
// the block.
func (x *receiptChecker) fetchBlock(ctx context.Context, height uint64) (*verifiedBlock, error) {
	if b, ok := x.blocks[height]; ok {
		return b, nil
	}
	res, err := retryRateLimited(ctx, func() (*operatorv1.GetBlockResponse, error) {
		return x.api.GetBlock(ctx, &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: height}})
	})
	if connect.CodeOf(err) == connect.CodeNotFound {
		x.blocks[height] = nil
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	b, err := x.verifyBlock(ctx, height, res)
	if err == nil {
		x.blocks[height] = b
	}
	return b, err
}

func (x *receiptChecker) verifyBlock(ctx context.Context, height uint64, res *operatorv1.GetBlockResponse) (*verifiedBlock, error) {
	inner := res.GetBlock().GetBlock()
	h, err := light.ParseHeader(x.genesis.State.Chain(), inner.GetHeader())
	if err != nil {
		return nil, err
	}
	client := x.genesis.LightClient()
	changes, err := followValidators(ctx, x.api, client, h.ValidatorsVersion)
	if err != nil {
		return nil, err
	}
	if err := light.VerifyCertificate(inner.Header, client.Validators, res.Block.GetCertificate()); err != nil {
		return nil, err
	}
	txs, results := seal.Root(inner.GetTransactions()), seal.Root(ledger.EncodeReceipts(res.GetReceipts()))
	if h.Height != height || len(res.Receipts) != len(inner.Transactions) || !bytes.Equal(txs[:], h.Transactions) || !bytes.Equal(results[:], h.Results) {
		return nil, fmt.Errorf("%w: the contents of block %d do not match its header", ledger.ErrBlock, height)
	}
	b := &verifiedBlock{header: h, hash: seal.HeaderHash(inner.Header), settled: map[jobKey]blockSettlement{}, parts: map[partKey]settledPart{}}
	b.Block, b.Results, b.Changes = res.Block, res.Receipts, changes
	for i, encoded := range inner.Transactions {
		t, err := DecodeTransaction(encoded)
		if err != nil {
			return nil, err
		}
		if res.Receipts[i].GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
			continue
		}
		for j, action := range t.Body.Actions {
			at := actionPlace{index: i, action: j, id: t.ID}
			if r := action.GetRangeSettlement(); r != nil {
				b.parts[partKey{string(t.Body.Sender), r.Sequence}] = settledPart{RangeSettlement: r, block: b, at: at}
			}
			if s := action.GetTaskVerified(); s != nil {
				b.settled[jobKey{string(t.Body.Sender), s.GetDecision().GetJob()}] = blockSettlement{actionPlace: at, settlement: s}
			}
		}
	}
	return b, nil
}

// searchTransactions scans each orchestrator's transactions for settlements that have expired from
// the state. A job is settled after its results are recorded, so the scan stops at the time of the
// oldest receipt, less maxClockSkew.
func (x *receiptChecker) searchTransactions(ctx context.Context, open []*ReceiptRow) error {
	wanted := map[jobKey][]*ReceiptRow{}
	oldest := map[string]int64{}
	for _, r := range open {
		orchestrator := string(r.receipt.Orchestrator)
		wanted[jobKey{orchestrator, r.Job}] = append(wanted[jobKey{orchestrator, r.Job}], r)
		if t, ok := oldest[orchestrator]; !ok || r.AtUs < t {
			oldest[orchestrator] = r.AtUs
		}
	}
	for orchestrator, since := range oldest {
		req := &operatorv1.ListTransactionsRequest{Account: []byte(orchestrator)}
		err := x.forEachTransaction(ctx, req, func(v *operatorv1.TransactionView) (bool, error) {
			for _, action := range v.GetBody().GetActions() {
				if action.GetTaskVerified() == nil {
					continue
				}
				at := jobKey{orchestrator, action.GetTaskVerified().GetDecision().GetJob()}
				if err := x.classifyAll(ctx, wanted[at], at, v.Height); err != nil {
					return false, err
				}
			}
			return v.TimeUs > since-maxClockSkew.Microseconds(), nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// classifyAll classifies rows by the block that, according to the unverified transaction list,
// settles their job. It leaves the rows unchanged unless the verified block contains a successful
// settlement of that job.
func (x *receiptChecker) classifyAll(ctx context.Context, rows []*ReceiptRow, at jobKey, height uint64) error {
	if len(rows) == 0 {
		return nil
	}
	b, err := x.fetchBlock(ctx, height)
	if err != nil {
		return err
	}
	if b == nil {
		return nil
	}
	settled, ok := b.settled[at]
	if !ok {
		return nil
	}
	for _, r := range rows {
		if !r.sameRun(settled.settlement.Decision, b) {
			r.Check.noteOtherRun(b)
			continue
		}
		if err := x.classify(ctx, r, height); err != nil {
			return err
		}
	}
	return nil
}

// maxClockSkew is the largest assumed difference between the clocks of orchestrators and
// validators.
const maxClockSkew = time.Hour

// findSlash searches for a transaction that slashed the row's worker for a contradicted result, and
// records it in r.Check.
func (x *receiptChecker) findSlash(ctx context.Context, r *ReceiptRow, settled uint64) error {
	req := &operatorv1.ListTransactionsRequest{Account: r.receipt.Worker, Job: r.Job}
	return x.forEachTransaction(ctx, req, func(v *operatorv1.TransactionView) (bool, error) {
		if !r.slashedBy(v.GetBody(), v.TimeUs) {
			return v.Height > settled, nil
		}
		b, err := x.fetchBlock(ctx, v.Height)
		if err != nil || b == nil {
			return true, err
		}
		txs := b.Block.GetBlock().GetTransactions() // v is untrusted, so read the transaction from the verified block
		if int(v.Index) >= len(txs) || b.Results[v.Index].GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
			return v.Height > settled, nil
		}
		t, err := DecodeTransaction(txs[v.Index])
		if err != nil || !r.slashedBy(t.Body, b.header.TimeUs) {
			return v.Height > settled, err
		}
		r.Check.Verdict, r.Check.Slash = verdictSlashed, hex.EncodeToString(t.ID[:])
		return false, nil
	})
}

// slashedBy reports whether t was sent by the receipt's orchestrator and slashes its worker for its
// run of the job. The time is that of the transaction's block.
func (r *ReceiptRow) slashedBy(t *ledgerv1.Transaction, blockUs int64) bool {
	return bytes.Equal(t.GetSender(), r.receipt.Orchestrator) && slices.ContainsFunc(t.GetActions(), func(action *ledgerv1.Action) bool {
		d := action.GetConsensusMismatch().GetDecision()
		own := d.GetJob() == r.Job && claim.SameRun(r.body, r.result, d, blockUs)
		return own && slices.ContainsFunc(d.GetContradicted(), func(c *ledgerv1.Result) bool {
			return bytes.Equal(c.GetWorker(), r.receipt.Worker)
		})
	})
}

// forEachTransaction calls visit for each transaction that matches req, newest first, until visit
// returns false.
func (x *receiptChecker) forEachTransaction(ctx context.Context, req *operatorv1.ListTransactionsRequest, visit func(*operatorv1.TransactionView) (more bool, err error)) error {
	req.PageSize = 256
	for {
		res, err := retryRateLimited(ctx, func() (*operatorv1.ListTransactionsResponse, error) { return x.api.ListTransactions(ctx, req) })
		if err != nil {
			return err
		}
		for _, v := range res.Transactions {
			if more, err := visit(v); err != nil || !more {
				return err
			}
		}
		if req.PageToken = res.NextPageToken; req.PageToken == "" {
			return nil
		}
	}
}

// retryRateLimited retries call with exponential backoff for as long as the orchestrator reports
// that its rate limit is exceeded. The ledger API is public, but rate limited.
func retryRateLimited[T any](ctx context.Context, call func() (T, error)) (T, error) {
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, 2*time.Second) {
		res, err := call()
		if connect.CodeOf(err) != connect.CodeResourceExhausted {
			return res, err
		}
		select {
		case <-ctx.Done():
			return res, err
		case <-time.After(pause):
		}
	}
}
