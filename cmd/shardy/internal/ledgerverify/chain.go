package ledgerverify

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
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// chainReport is what ledger verify prints with --json.
type ChainReport struct {
	ChainID      string    `json:"chain_id"`
	Genesis      string    `json:"genesis"`
	Trusted      bool      `json:"genesis_trusted"` // it was given, not taken from the orchestrator
	From         uint64    `json:"from"`
	Height       uint64    `json:"height"` // of the last block that is good
	Hash         string    `json:"hash"`   // of it
	State        string    `json:"state"`  // after it
	LowHeight    uint64    `json:"low_height"`
	Pruned       bool      `json:"pruned"`
	Executed     bool      `json:"executed"`
	Blocks       int       `json:"blocks"`
	Transactions int       `json:"transactions"`
	Failed       int       `json:"failed"`     // of them
	Signatures   int       `json:"signatures"` // of transactions, of the evidence in them, and of certificates
	Bytes        int       `json:"bytes"`
	Seconds      float64   `json:"seconds"`
	CPUSeconds   float64   `json:"cpu_seconds"`
	Bad          *badBlock `json:"bad,omitempty"`
}

// badBlock is the first block that does not hold.
type badBlock struct {
	Height uint64 `json:"height"`
	Hash   string `json:"hash"`
	Reason string `json:"reason"`
}

// verifyChain verifies all blocks up to the height at which the ledger stood. It returns an error only when it cannot go
// on; a bad block is in the report.
func VerifyChain(ctx context.Context, api Source, genesis *Genesis, status *operatorv1.GetLedgerResponse, from uint64) (ChainReport, error) {
	begin, cpuBefore := time.Now(), cpuTime()
	r := ChainReport{
		ChainID: genesis.State.Chain(), Genesis: hex.EncodeToString(genesis.Hash[:]), From: max(from, 1), LowHeight: status.LowHeight, Pruned: status.LowHeight > 1,
	}
	r.From = max(r.From, status.LowHeight)
	var verifier blockVerifier = &executingVerifier{state: genesis.State}
	if r.Executed = r.From == 1; !r.Executed {
		verifier = &lightVerifier{ctx: ctx, api: api, client: genesis.LightClient()}
	}
	if !bytes.Equal(status.Genesis, genesis.Hash[:]) {
		return r, rejectf("the orchestrator's ledger begins with %x, not with %x", status.Genesis, genesis.Hash)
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
		r.Bad = &badBlock{Height: status.Height, Hash: hex.EncodeToString(status.Block), Reason: "it is not the last block that the orchestrator named before"}
	}
	r.Seconds, r.CPUSeconds = time.Since(begin).Seconds(), (cpuTime() - cpuBefore).Seconds()
	return r, err
}

func hexRoot(h ledger.Hash) string { return hex.EncodeToString(h[:]) }

// count adds a good block to the report.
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
	if h, err := light.ParseHeader("", b.GetBlock().GetHeader()); err == nil { // it was verified
		r.State = hex.EncodeToString(h.State)
	}
}

// signaturesOf is how many signatures a transaction holds: its own, and those of its evidence.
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
		}
	}
	return n
}

var errStopAtBadBlock = errors.New("a bad block was found")

// badError is what is wrong with a block.
type badBlockError struct{ error }

func (e *badBlockError) Unwrap() error { return e.error }

func badBlockf(format string, args ...any) error { return &badBlockError{fmt.Errorf(format, args...)} }

// checker verifies blocks in order, and returns their transactions.
type blockVerifier interface {
	block(height uint64, res *operatorv1.GetBlockResponse) ([]ledger.Checked, error)
}

// executing verifies like a node: it has the state before each block.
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
		return nil, badBlockf("it is block %d", next.State.Height())
	}
	if err := compareReceipts(next.Receipts, res.GetReceipts()); err != nil {
		return nil, err
	}
	e.state = next.State
	return txs, nil
}

// sameReceipts holds the receipts that came with a block against those that come out.
func compareReceipts(want, got []*ledgerv1.Receipt) error {
	if len(got) != len(want) {
		return badBlockf("the orchestrator has %d receipts for %d transactions", len(got), len(want))
	}
	for i := range want {
		if !proto.Equal(want[i], got[i]) {
			return badBlockf("the orchestrator's receipt of transaction %d says %s, what comes out is %s", i, enumName(got[i].GetCode()), enumName(want[i].GetCode()))
		}
	}
	return nil
}

// linking verifies without a state: it follows the validators alone.
type lightVerifier struct {
	ctx        context.Context
	api        Source
	client     *light.Client
	prevHeader []byte // header of the block before; nil at first
}

func (l *lightVerifier) block(height uint64, res *operatorv1.GetBlockResponse) ([]ledger.Checked, error) {
	b := res.GetBlock().GetBlock()
	h, err := light.ParseHeader(l.client.Chain, b.GetHeader())
	switch {
	case err != nil:
		return nil, &badBlockError{err}
	case h.Height != height:
		return nil, badBlockf("it is block %d", h.Height)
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

// checkAll checks the transactions of a block, on all processors.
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

// eachBlock hands out blocks in order, and fetches the next ones meanwhile.
func forEachBlock(ctx context.Context, c Source, from, to uint64, visit func(height uint64, res *operatorv1.GetBlockResponse) error) error {
	ctx, stop := context.WithCancel(ctx)
	var fetching errgroup.Group
	defer func() { stop(); _ = fetching.Wait() }()       // whoever has enough need not know how it ended
	batches := make(chan []*operatorv1.GetBlockResponse) // without room: one is looked at, and the next one waits here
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

// maxRun is how many blocks are asked for at once. They come in fewer answers or more, as large as the orchestrator likes.
const maxBlocksPerRequest = 256

// fetchBlocks sends blocks on in order, until it has all or the context ends.
func fetchBlocks(ctx context.Context, c Source, from, to uint64, batches chan<- []*operatorv1.GetBlockResponse) error {
	for from <= to {
		limit := min(to-from+1, maxBlocksPerRequest)
		res, err := c.GetBlocks(ctx, &operatorv1.GetBlocksRequest{From: from, Limit: uint32(limit)})
		if err != nil {
			return fmt.Errorf("block %d: %w", from, err)
		}
		n := uint64(len(res.Blocks))
		if n == 0 || n > limit {
			return rejectf("the orchestrator answers %d blocks from %d on, want 1 to %d", n, from, limit)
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
