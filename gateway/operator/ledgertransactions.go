package operator

import (
	"context"
	"encoding/binary"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Limits of ListTransactions.
const (
	maxTransactions     = 256
	defaultTransactions = 20
	maxScanned          = 256     // blocks that one call scans
	maxPageBytes        = 4 << 20 // size of the transactions on one page
)

// GetTransaction returns a recent transaction and its receipt.
func (svc *ledgerService) GetTransaction(
	ctx context.Context, req *operatorv1.GetTransactionRequest,
) (*operatorv1.GetTransactionResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	if len(req.Id) != len(ledger.Hash{}) {
		return nil, invalidField("id", "must be 32 bytes long")
	}
	at, err := l.Find(ledger.Hash(req.Id))
	if err != nil {
		return nil, err
	}
	anonymousClientOf(ctx).charge(lookupUnits)
	b, err := svc.readBlock(ctx, l, at.Height)
	if err != nil {
		return nil, err
	}
	view, err := transactionView(at.Height, b, at.Index)
	if err != nil {
		return nil, err
	}
	return &operatorv1.GetTransactionResponse{Transaction: view}, nil
}

// transactionView decodes the transaction at an index of a block.
func transactionView(height uint64, b LedgerBlock, index int) (*operatorv1.TransactionView, error) {
	h := new(ledgerv1.Header)
	signed := new(ledgerv1.SignedTransaction)
	body := new(ledgerv1.Transaction)
	txs := b.Block.GetBlock().GetTransactions()
	if index < 0 || index >= len(txs) {
		return nil, fmt.Errorf("block %d has no transaction %d", height, index)
	}
	err := proto.Unmarshal(b.Block.Block.Header, h)
	if err == nil {
		err = proto.Unmarshal(txs[index], signed)
	}
	if err == nil {
		err = proto.Unmarshal(signed.Body, body)
	}
	if err != nil {
		return nil, fmt.Errorf("transaction %d of block %d: %w", index, height, err)
	}
	id := transactionID(signed)
	v := &operatorv1.TransactionView{
		Id: id[:], Encoded: txs[index], Body: body, Height: height, Index: uint32(index), TimeUs: h.TimeUs,
	}
	if index < len(b.Receipts) {
		v.Receipt = b.Receipts[index]
	}
	return v, nil
}

// transactionPosition is the position at which a page starts. The list runs backwards, so the
// remaining transactions are those up to index in this block and all in lower blocks.
type transactionPosition struct {
	height uint64
	index  uint32
}

func (p transactionPosition) token() string {
	return string(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, p.height), p.index))
}

func parseTransactionPosition(s string) (p transactionPosition, err error) {
	if len(s) != 12 {
		return p, readmodel.ErrPage
	}
	p = transactionPosition{height: binary.BigEndian.Uint64([]byte(s)), index: binary.BigEndian.Uint32([]byte(s[8:]))}
	if p.height > ledger.MaxHeight || p.index >= ledger.MaxBlockTransactions {
		return p, readmodel.ErrPage
	}
	return p, nil
}

// ListTransactions lists transactions, newest first.
func (svc *ledgerService) ListTransactions(
	ctx context.Context, req *operatorv1.ListTransactionsRequest,
) (*operatorv1.ListTransactionsResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	scan, cursor, err := openScan(req, l.State().Height())
	if err != nil {
		return nil, err
	}
	if err := svc.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.scans.release()
	next, read, err := eachBlock(ctx, l, scan.from.height+1, maxScanned, scan.scanBlock)
	anonymousClientOf(ctx).charge(read / readBytesPerUnit)
	if err != nil {
		return nil, err
	}
	res := &operatorv1.ListTransactionsResponse{Transactions: scan.found}
	switch {
	case scan.full:
		res.NextPageToken = cursor.token(scan.next.token())
	case next > 0:
		res.NextPageToken = cursor.token(transactionPosition{
			height: next - 1,
			index:  ledger.MaxBlockTransactions - 1,
		}.token())
	}
	return res, nil
}

// transactionScan collects the transactions of a page.
type transactionScan struct {
	want  transactionFilter
	from  transactionPosition
	limit int

	found []*operatorv1.TransactionView
	size  int // approximate size of found, in bytes
	full  bool
	next  transactionPosition // start of the next page; set if full
}

func openScan(req *operatorv1.ListTransactionsRequest, top uint64) (*transactionScan, cursor, error) {
	s := &transactionScan{
		want:  transactionFilter{account: req.Account, job: req.Job},
		from:  transactionPosition{height: top, index: ledger.MaxBlockTransactions - 1},
		limit: int(min(req.PageSize, maxTransactions)),
	}
	if s.limit == 0 {
		s.limit = defaultTransactions
	}
	if err := s.want.check(); err != nil {
		return nil, cursor{}, err
	}
	c, page, err := openPage(req.PageSize, req.PageToken, "transactions", req.Account, req.Job)
	if err != nil || page.After == "" {
		return s, c, err
	}
	at, err := parseTransactionPosition(page.After)
	// A token's height can exceed that of the last block (top) only if the chain has been
	// restarted. The list then starts at the last block.
	if err == nil && at.height <= top {
		s.from = at
	}
	return s, c, err
}

// scanBlock collects a block's matching transactions. It returns false when the page is full.
func (s *transactionScan) scanBlock(height uint64, b LedgerBlock) (bool, error) {
	txs := b.Block.GetBlock().GetTransactions()
	last := len(txs) - 1
	if height == s.from.height {
		last = min(last, int(s.from.index))
	}
	for i := last; i >= 0; i-- {
		if !s.want.mayMatch(txs[i]) {
			continue
		}
		if len(s.found) >= s.limit || s.size >= maxPageBytes {
			s.full = true
			s.next = transactionPosition{height: height, index: uint32(i)}
			return false, nil
		}
		v, err := transactionView(height, b, i)
		if err != nil {
			return false, err
		}
		if s.want.matches(v.Body) {
			s.found = append(s.found, v)
			s.size += 2 * len(v.Encoded)
		}
	}
	return true, nil
}
