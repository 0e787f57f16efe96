package verify

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/claim"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	// usualClockSkew is the time by which a range's block usually precedes none of its receipts.
	usualClockSkew = time.Minute
	// usualReceiptDelay limits the time by which a receipt follows its result. A gateway collects results for 5 seconds.
	usualReceiptDelay = 10 * time.Second
	// maxEvidenceBytes limits the pages of one claim. The rest of claim.MaxBytes is for the proofs.
	maxEvidenceBytes = claim.MaxBytes - 8<<20
)

// A VerdictSource serves the verdicts of an orchestrator's ranges. If a Source is none, a result that was
// paid in a range is undisclosed. Its responses are not trusted.
type VerdictSource interface {
	GetVerdicts(context.Context, *operatorv1.GetVerdictsRequest) (*operatorv1.GetVerdictsResponse, error)
}

// partKey identifies a part of a range in the ledger.
type partKey struct {
	orchestrator string // the raw public key
	sequence     uint64
}

// settledPart is a part of a range in a verified block.
type settledPart struct {
	*ledgerv1.RangeSettlement
	block *verifiedBlock
	at    actionPlace
}

// rangeHistory is what the ledger shows of one orchestrator's ranges for one worker.
type rangeHistory struct {
	parts    []settledPart // those that cover the worker, newest first
	complete bool          // the ledger proves that there are no others
	withheld []settledPart // those whose verdicts are not served

	// pruned is the height of the block at which the search ended because it is not served, or 0. Its
	// range has verdicts up to the time prunedUs.
	pruned   uint64
	prunedUs int64
}

// precedes reports whether a receipt is old enough for a range whose last verdict has the given time, which is 0
// if it is unknown.
func precedes(r *ReceiptRow, lastVerdictUs int64) bool {
	return lastVerdictUs == 0 || lastVerdictUs >= r.AtUs-usualReceiptDelay.Microseconds()
}

// mayHavePaid reports whether the part can account for a result that is open or restored as far as the served verdicts tell.
func (p settledPart) mayHavePaid(r *ReceiptRow) bool {
	late := p.block.header.TimeUs >= r.AtUs-usualClockSkew.Microseconds()
	switch r.Check.Verdict {
	case verdictOpen:
		return late && precedes(r, p.TimeUs)
	case VerdictRestored:
		payee, _ := claim.PayeeOf(p.RangeSettlement, r.receipt.Worker)
		return late && payee != nil
	}
	return false
}

// searchRanges classifies rows by the verdicts of their orchestrators' ranges.
func (x *receiptChecker) searchRanges(ctx context.Context, rows []*ReceiptRow) error {
	byAccounts := map[string][]*ReceiptRow{}
	for _, r := range rows {
		byAccounts[r.Orchestrator+r.Worker] = append(byAccounts[r.Orchestrator+r.Worker], r)
	}
	for _, key := range slices.Sorted(maps.Keys(byAccounts)) {
		if err := x.searchRangesOf(ctx, byAccounts[key]); err != nil {
			return err
		}
	}
	return nil
}

// searchRangesOf is searchRanges for rows with the same orchestrator and worker.
func (x *receiptChecker) searchRangesOf(ctx context.Context, rows []*ReceiptRow) error {
	oldest := rows[0].AtUs
	wanted := map[string][]*ReceiptRow{}
	for _, r := range rows {
		oldest = min(oldest, r.AtUs)
		wanted[r.Job] = append(wanted[r.Job], r)
	}
	h, err := x.listParts(ctx, rows[0], oldest-maxClockSkew.Microseconds())
	if err != nil {
		return err
	}
	// A range can have many megabytes of verdicts, so start with those that follow the receipts.
	early := slices.IndexFunc(h.parts, func(p settledPart) bool { return p.block.header.TimeUs < oldest-usualClockSkew.Microseconds() })
	if early < 0 {
		early = len(h.parts)
	}
	later := slices.Clone(h.parts[:early])
	slices.Reverse(later)
	for i, p := range slices.Concat(later, h.parts[early:]) {
		if len(wanted) == 0 {
			break
		}
		// The earlier ranges matter only if a clock was wrong. A running worker always has new results that
		// wait for the next range, and those are no reason to read an hour of verdicts.
		if i == early && i > 0 && !anyOlder(wanted, h.parts[0].TimeUs-usualClockSkew.Microseconds()) {
			h.complete = false
			break
		}
		served, err := x.readRange(ctx, p, rows[0].receipt.Worker, wanted)
		if err != nil {
			return err
		}
		if !served {
			h.withheld = append(h.withheld, p)
		}
	}
	for _, r := range rows {
		if r.Check.Verdict == verdictOpen {
			r.Check.Proven = r.Check.Proven && h.complete && len(h.withheld) == 0
		}
		x.ranges[r] = h
	}
	return nil
}

func anyOlder(wanted map[string][]*ReceiptRow, thanUs int64) bool {
	for _, rows := range wanted {
		if slices.ContainsFunc(rows, func(r *ReceiptRow) bool { return r.AtUs < thanUs }) {
			return true
		}
	}
	return false
}

// markUndisclosed notes if a result may have been paid in a range whose block or verdicts are not served.
func (h *rangeHistory) markUndisclosed(r *ReceiptRow) {
	if h.pruned != 0 && r.Check.Verdict == verdictOpen && precedes(r, h.prunedUs) {
		*r.Check = ReceiptResult{Verdict: VerdictUndisclosed, AsOf: r.Check.AsOf}
		r.Check.Detail = fmt.Sprintf("this orchestrator lacks block %d, whose range may have paid for the result: query another orchestrator", h.pruned)
		return
	}
	withheld := h.withheld
	i := slices.IndexFunc(withheld, func(p settledPart) bool { return p.mayHavePaid(r) })
	if i < 0 {
		return
	}
	payee, _ := claim.PayeeOf(withheld[i].RangeSettlement, r.receipt.Worker)
	*r.Check = ReceiptResult{Verdict: VerdictUndisclosed, AsOf: r.Check.AsOf}
	r.Check.Detail = fmt.Sprintf("the verdicts of the range in block %d, which pays this worker for %d results, are not served: only orchestrator %.16s has them",
		withheld[i].block.header.Height, payee.GetResults(), r.Orchestrator)
}

// listParts finds the parts of ranges by the row's orchestrator that cover the row's worker, back to the
// given time.
func (x *receiptChecker) listParts(ctx context.Context, r *ReceiptRow, sinceUs int64) (*rangeHistory, error) {
	h := new(rangeHistory)
	entry, err := retryRateLimited(ctx, func() (StateValue, error) {
		return FetchValue(ctx, x.api, x.genesis, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Cursor{Cursor: r.receipt.Orchestrator}})
	})
	if connect.CodeOf(err) == connect.CodeInvalidArgument { // The orchestrator knows no ranges.
		return h, nil
	}
	if err != nil {
		return nil, err
	}
	cursor, _ := entry.Value.(*ledgerv1.Cursor)
	height, sequence := cursor.GetHeight(), cursor.GetSequence()
	timeUs := cursor.GetTimeUs() // of the part in the block at height
	for height > 0 {
		b, err := x.fetchBlock(ctx, height)
		if err != nil {
			return nil, err
		}
		if b == nil {
			h.pruned = height
			h.prunedUs = timeUs
			return h, nil
		}
		p, ok := b.parts[partKey{string(r.receipt.Orchestrator), sequence}]
		if !ok {
			return nil, fmt.Errorf("%w: block %d lacks range settlement %d", ledger.ErrBlock, height, sequence)
		}
		if b.header.TimeUs < sinceUs {
			h.complete = true
			return h, nil
		}
		if _, covered := claim.PayeeOf(p.RangeSettlement, r.receipt.Worker); covered {
			h.parts = append(h.parts, p)
		}
		timeUs = p.PreviousTimeUs
		height, sequence = p.PreviousHeight, sequence-1
	}
	h.complete = sequence == 0 // The other parts are on an earlier chain.
	return h, nil
}

// rangeReading collects what the pages of a range say about one worker.
type rangeReading struct {
	hashes [][]byte
	owed   uint64
	paid   []*ReceiptRow // the rows that the verdicts name
	// evidence holds, by index, the pages that name the worker, up to maxEvidenceBytes.
	evidence      map[int][]byte
	evidenceBytes int
}

// readRange classifies the wanted rows whose jobs are in a range, and removes the jobs whose outcomes are
// final. It returns false if the orchestrator does not serve all verdicts.
func (x *receiptChecker) readRange(ctx context.Context, p settledPart, worker []byte, wanted map[string][]*ReceiptRow) (served bool, err error) {
	reading := rangeReading{evidence: map[int][]byte{}}
	reading.hashes, served, err = x.fetchPageHashes(ctx, p)
	// A worker keeps only the pages that concern it, so a missing one does not end the search.
	for i := 0; err == nil && i < len(reading.hashes); i++ {
		var found bool
		found, err = x.readPage(ctx, p, &reading, i, worker, wanted)
		served = served && found
	}
	if err != nil || len(reading.paid) == 0 {
		return served, err
	}
	payee, _ := claim.PayeeOf(p.RangeSettlement, worker)
	if reading.owed > payee.GetAmount() {
		return served, x.addUnderpayment(p, &reading, payee.GetAmount())
	}
	if !served { // The missing pages could promise more than the amount.
		for _, r := range reading.paid {
			*r.Check = ReceiptResult{Verdict: verdictOpen, AsOf: r.Check.AsOf}
		}
	}
	return served, nil
}

// readPage is readRange for one page.
func (x *receiptChecker) readPage(
	ctx context.Context, p settledPart, reading *rangeReading, index int, worker []byte, wanted map[string][]*ReceiptRow,
) (served bool, err error) {
	encoded, served, err := x.fetchVerdicts(ctx, reading.hashes[index])
	if err != nil || !served {
		return false, err
	}
	if hash := sha256.Sum256(encoded); !bytes.Equal(hash[:], reading.hashes[index]) {
		return false, rejectf("the orchestrator has served another page of verdicts than the one in block %d", p.block.header.Height)
	}
	page, err := claim.DecodePage(encoded)
	if err != nil {
		return false, rejectf("the range in block %d: %w", p.block.header.Height, err)
	}
	hadPaid := len(reading.paid) > 0
	for _, v := range page.Verdicts {
		final := true
		for _, r := range wanted[v.Job] {
			if !claim.SameRunInRange(r.body, r.result, v, p.block.header.TimeUs) {
				r.Check.noteOtherRun(p.block)
				final = final && r.Check.Height != 0 && r.Check.Verdict != VerdictRestored
				continue
			}
			outcome := claim.JudgeVerdict(r.body, r.result, v)
			r.Check.Proven = true
			r.Check.setSettlement(outcome, p.block, p.at, v.Checksum)
			final = final && outcome != claim.Restored
			switch outcome {
			case claim.Paid:
				reading.paid = append(reading.paid, r)
			case claim.LeftOut:
				if err := x.addClaim(r, p.block, p.at, claim.ProvePage(reading.hashes, index, encoded)); err != nil {
					return false, err
				}
			}
		}
		if final {
			delete(wanted, v.Job)
		}
	}
	owed := claim.Owed(page, worker)
	reading.owed = min(reading.owed+owed, ledger.MaxSupply)
	// A claim needs the page with the first paid row's job in any case.
	if owed > 0 && reading.evidenceBytes < maxEvidenceBytes || !hadPaid && len(reading.paid) > 0 {
		reading.evidence[index] = encoded
		reading.evidenceBytes += len(encoded)
	}
	return true, nil
}

// addUnderpayment marks the rows that a range names as cheated, and adds one claim for all of them.
func (x *receiptChecker) addUnderpayment(p settledPart, reading *rangeReading, amount uint64) error {
	for _, r := range reading.paid {
		r.Check.Verdict = VerdictCheated
		r.Check.Detail = fmt.Sprintf("the verdicts of the range promise this worker %d micro-units, but the range pays %d", reading.owed, amount)
	}
	var pages []*ledgerv1.ProvenPage
	for _, i := range slices.Sorted(maps.Keys(reading.evidence)) {
		pages = append(pages, claim.ProvePage(reading.hashes, i, reading.evidence[i]))
	}
	err := x.addClaim(reading.paid[0], p.block, p.at, pages...)
	if reading.evidenceBytes >= maxEvidenceBytes {
		return nil // The pages that fit into a claim may promise too little. The rows still show the finding.
	}
	return err
}

// fetchPageHashes returns the hashes of a range's pages, verified against its root.
func (x *receiptChecker) fetchPageHashes(ctx context.Context, p settledPart) (hashes [][]byte, served bool, err error) {
	if p.Pages == 0 {
		return nil, true, nil
	}
	list, served, err := x.fetchVerdicts(ctx, p.Root)
	if err != nil || !served {
		return nil, false, err
	}
	hashes = slices.Collect(slices.Chunk(list, sha256.Size))
	if root := seal.Root(hashes); len(list) != int(p.Pages)*sha256.Size || !bytes.Equal(root[:], p.Root) {
		return nil, false, rejectf("the verdicts that the orchestrator lists do not have the root %s", hex.EncodeToString(p.Root))
	}
	return hashes, true, nil
}

// fetchVerdicts returns the unverified content that the orchestrator serves for a hash.
func (x *receiptChecker) fetchVerdicts(ctx context.Context, hash []byte) (content []byte, served bool, err error) {
	source, ok := x.api.(VerdictSource)
	if !ok {
		return nil, false, nil
	}
	res, err := retryRateLimited(ctx, func() (*operatorv1.GetVerdictsResponse, error) {
		return source.GetVerdicts(ctx, &operatorv1.GetVerdictsRequest{Hash: hash})
	})
	if code := connect.CodeOf(err); code == connect.CodeNotFound || code == connect.CodeUnimplemented {
		return nil, false, nil
	}
	return res.GetContent(), err == nil, err
}
