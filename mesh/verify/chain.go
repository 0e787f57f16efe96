package verify

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/cputime"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A ChainReport is the result of [VerifyChain]. "shardy ledger verify --json" prints it.
type ChainReport struct {
	ChainID string `json:"chain_id"`
	Genesis string `json:"genesis"`
	// Trusted reports whether the genesis came from the user rather than from the orchestrator.
	Trusted      bool      `json:"genesis_trusted"`
	From         uint64    `json:"from"`
	Height       uint64    `json:"height"` // height of the last valid block
	Hash         string    `json:"hash"`   // hash of that block
	State        string    `json:"state"`  // state root after that block
	LowHeight    uint64    `json:"low_height"`
	Pruned       bool      `json:"pruned"`
	Executed     bool      `json:"executed"`
	Blocks       int       `json:"blocks"`
	Transactions int       `json:"transactions"`
	Failed       int       `json:"failed"`     // number of transactions that failed
	Signatures   int       `json:"signatures"` // in transactions, their evidence, and certificates
	Bytes        int       `json:"bytes"`
	Seconds      float64   `json:"seconds"`
	CPUSeconds   float64   `json:"cpu_seconds"`
	Bad          *badBlock `json:"bad,omitempty"`
}

// badBlock describes the first block that failed verification.
type badBlock struct {
	Height uint64 `json:"height"`
	Hash   string `json:"hash"`
	Reason string `json:"reason"`
}

// VerifyChain verifies the blocks from height from up to the height in status. If it starts at
// block 1, it re-executes every transaction. Otherwise, as when the orchestrator has pruned its
// history, it checks the blocks as a light client.
//
// An invalid block is recorded in the report's Bad field. VerifyChain returns an error only if
// verification cannot proceed.
func VerifyChain(ctx context.Context, api Source, genesis *Genesis, status *operatorv1.GetLedgerResponse, from uint64) (ChainReport, error) {
	begin, cpuBefore := time.Now(), cputime.Used()
	r := ChainReport{
		ChainID: genesis.State.Chain(), Genesis: hex.EncodeToString(genesis.Hash[:]), From: max(from, 1), LowHeight: status.LowHeight, Pruned: status.LowHeight > 1,
	}
	r.From = max(r.From, status.LowHeight)
	var verifier blockVerifier = &executingVerifier{state: genesis.State}
	if r.Executed = r.From == 1; !r.Executed {
		verifier = &lightVerifier{ctx: ctx, api: api, client: genesis.LightClient()}
	}
	if !bytes.Equal(status.Genesis, genesis.Hash[:]) {
		return r, rejectf("the orchestrator's ledger has genesis %x, not %x", status.Genesis, genesis.Hash)
	}
	r.Hash, r.State = hex.EncodeToString(genesis.Hash[:]), hexRoot(genesis.State.Root())
	err := forEachBlock(ctx, api, r.From, status.Height, func(height uint64, res *operatorv1.GetBlockResponse) error {
		txs, err := verifier.block(height, res)
		if bad, ok := errors.AsType[*badBlockError](err); ok {
			r.Bad = &badBlock{Height: height, Hash: hex.EncodeToString(res.GetHash()), Reason: bad.Error()}
			return errStopAtBadBlock
		}
		if err == nil {
			r.addBlock(height, res, txs)
		}
		return err
	})
	if errors.Is(err, errStopAtBadBlock) {
		err = nil
	}
	if err == nil && r.Bad == nil && status.Height >= r.From && (r.Hash != hex.EncodeToString(status.Block) || r.State != hex.EncodeToString(status.State)) {
		r.Bad = &badBlock{Height: status.Height, Hash: hex.EncodeToString(status.Block), Reason: "it differs from the last block that the orchestrator reported earlier"}
	}
	r.Seconds, r.CPUSeconds = time.Since(begin).Seconds(), (cputime.Used() - cpuBefore).Seconds()
	return r, err
}

func hexRoot(h ledger.Hash) string { return hex.EncodeToString(h[:]) }

// addBlock adds a verified block to the report.
func (r *ChainReport) addBlock(height uint64, res *operatorv1.GetBlockResponse, txs []ledger.Checked) {
	b := res.GetBlock()
	r.Height, r.Blocks, r.Transactions = height, r.Blocks+1, r.Transactions+len(txs)
	r.Signatures += len(b.GetCertificate().GetSignatures())
	for _, t := range txs {
		r.Signatures += countSignatures(t.Body())
	}
	r.Bytes += proto.Size(b)
	for _, t := range res.GetReceipts() {
		if t.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
			r.Failed++
		}
	}
	hash := seal.HeaderHash(b.GetBlock().GetHeader())
	r.Hash = hex.EncodeToString(hash[:])
	if h, err := light.ParseHeader("", b.GetBlock().GetHeader()); err == nil { // cannot fail: the header was verified
		r.State = hex.EncodeToString(h.State)
	}
}

// countSignatures returns the number of signatures in a transaction: the sender's, and those in its
// evidence.
func countSignatures(t *ledgerv1.Transaction) int {
	n := 1
	for _, a := range t.GetActions() {
		switch k := a.GetKind().(type) {
		case *ledgerv1.Action_TaskVerified:
			n += len(k.TaskVerified.GetDecision().GetAgreeing())
		case *ledgerv1.Action_ConsensusMismatch:
			n += len(k.ConsensusMismatch.GetDecision().GetAgreeing()) + len(k.ConsensusMismatch.GetDecision().GetContradicted())
		case *ledgerv1.Action_Equivocation:
			n += 2
		case *ledgerv1.Action_LogAnchor:
			n++
		case *ledgerv1.Action_ValidatorSet:
			n += len(k.ValidatorSet.GetApprovals())
		case *ledgerv1.Action_VoidSlash:
			n += len(k.VoidSlash.GetApprovals())
		case *ledgerv1.Action_RulesChange:
			n += len(k.RulesChange.GetApprovals())
		}
	}
	return n
}

var errStopAtBadBlock = errors.New("a bad block was found")

// A badBlockError reports why a block is invalid.
type badBlockError struct{ error }

func (e *badBlockError) Unwrap() error { return e.error }

func badBlockf(format string, args ...any) error { return &badBlockError{fmt.Errorf(format, args...)} }

// A blockVerifier verifies blocks in height order and returns their transactions.
type blockVerifier interface {
	block(height uint64, res *operatorv1.GetBlockResponse) ([]ledger.Checked, error)
}

// executingVerifier verifies blocks as a full node does, by executing each one on the state that
// precedes it.
type executingVerifier struct{ state ledger.State }

func (e *executingVerifier) block(height uint64, res *operatorv1.GetBlockResponse) ([]ledger.Checked, error) {
	b := res.GetBlock().GetBlock()
	if err := light.VerifyCertificate(b.GetHeader(), e.state.Validators(), res.GetBlock().GetCertificate()); err != nil {
		return nil, badBlockf("certificate: %w", err)
	}
	txs, err := checkTransactions(e.state.Chain(), b.GetTransactions())
	if err != nil {
		return nil, err
	}
	next, err := e.state.Verify(b.GetHeader(), txs)
	if err != nil {
		return nil, &badBlockError{err}
	}
	if next.State.Height() != height {
		return nil, badBlockf("its header has height %d", next.State.Height())
	}
	if err := compareReceipts(next.Receipts, res.GetReceipts()); err != nil {
		return nil, err
	}
	e.state = next.State
	return txs, nil
}

// compareReceipts checks that the receipts served with a block (got) equal those that executing it
// produced (want).
func compareReceipts(want, got []*ledgerv1.Receipt) error {
	if len(got) != len(want) {
		return badBlockf("the orchestrator returned %d receipts for %d transactions", len(got), len(want))
	}
	for i := range want {
		if !proto.Equal(want[i], got[i]) {
			return badBlockf("the orchestrator's receipt for transaction %d is %s, but executing it gives %s", i, enumName(got[i].GetCode()), enumName(want[i].GetCode()))
		}
	}
	return nil
}

// lightVerifier verifies blocks without the ledger's state. It checks hashes and signatures, and
// tracks only the validator set.
type lightVerifier struct {
	ctx        context.Context
	api        Source
	client     *light.Client
	prevHeader []byte // header of the previous block; nil before the first
}

func (l *lightVerifier) block(height uint64, res *operatorv1.GetBlockResponse) ([]ledger.Checked, error) {
	b := res.GetBlock().GetBlock()
	h, err := light.ParseHeader(l.client.Chain, b.GetHeader())
	switch {
	case err != nil:
		return nil, &badBlockError{err}
	case h.Height != height:
		return nil, badBlockf("its header has height %d", h.Height)
	}
	if parent := seal.HeaderHash(l.prevHeader); l.prevHeader != nil && !bytes.Equal(parent[:], h.Parent) {
		return nil, badBlockf("its parent is %x, not %x", h.Parent, parent)
	}
	if h.ValidatorsVersion > l.client.Validators.Version {
		if _, err := followValidators(l.ctx, l.api, l.client, h.ValidatorsVersion); err != nil {
			return nil, err
		}
	}
	if _, err := l.client.Block(b.GetHeader(), res.GetBlock().GetCertificate()); err != nil {
		return nil, badBlockf("certificate: %w", err)
	}
	txs, err := checkTransactions(l.client.Chain, b.GetTransactions())
	if err != nil {
		return nil, err
	}
	if got := seal.Root(b.GetTransactions()); !bytes.Equal(got[:], h.Transactions) {
		return nil, badBlockf("root of transactions is %x, want %x", h.Transactions, got)
	}
	if got := seal.Root(ledger.EncodeReceipts(res.GetReceipts())); len(res.GetReceipts()) > 0 && !bytes.Equal(got[:], h.Results) {
		return nil, badBlockf("root of results is %x, want %x", h.Results, got)
	}
	l.prevHeader = b.GetHeader()
	return txs, nil
}

// checkTransactions checks the transactions of a block in parallel, on all CPUs.
func checkTransactions(chain string, encoded [][]byte) ([]ledger.Checked, error) {
	out := make([]ledger.Checked, len(encoded))
	var next atomic.Int64
	var g errgroup.Group
	for range min(runtime.GOMAXPROCS(0), len(encoded)) {
		g.Go(func() error {
			for {
				i := int(next.Add(1)) - 1
				if i >= len(encoded) {
					return nil
				}
				var err error
				if out[i], err = ledger.Check(chain, encoded[i]); err != nil {
					return badBlockf("transaction %d: %w", i, err)
				}
			}
		})
	}
	return out, g.Wait()
}

// forEachBlock calls visit for each block in the inclusive range, in order, while it prefetches the
// next batch.
func forEachBlock(ctx context.Context, c Source, from, to uint64, visit func(height uint64, res *operatorv1.GetBlockResponse) error) error {
	ctx, stop := context.WithCancel(ctx)
	var fetching errgroup.Group
	defer func() { stop(); _ = fetching.Wait() }() // after an early return, the fetch error is irrelevant
	// The channel is unbuffered, so at most one batch is prefetched.
	batches := make(chan []*operatorv1.GetBlockResponse)
	fetching.Go(func() error {
		defer close(batches)
		return fetchBlocks(ctx, c, from, to, batches)
	})
	height := from
	for batch := range batches {
		for _, res := range batch {
			if err := visit(height, res); err != nil {
				return err
			}
			height++
		}
	}
	return fetching.Wait()
}

// maxBlocksPerRequest is the number of blocks that one request asks for. The orchestrator may
// return fewer.
const maxBlocksPerRequest = 256

// fetchBlocks sends the blocks in the inclusive range to batches, in order. It returns early if ctx
// is done.
func fetchBlocks(ctx context.Context, c Source, from, to uint64, batches chan<- []*operatorv1.GetBlockResponse) error {
	for from <= to {
		limit := min(to-from+1, maxBlocksPerRequest)
		res, err := c.GetBlocks(ctx, &operatorv1.GetBlocksRequest{From: from, Limit: uint32(limit)})
		if err != nil {
			return fmt.Errorf("block %d: %w", from, err)
		}
		n := uint64(len(res.Blocks))
		if n == 0 || n > limit {
			return rejectf("the orchestrator returned %d blocks starting at height %d, want 1 to %d", n, from, limit)
		}
		select {
		case batches <- res.Blocks:
			from += n
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
