package dashboard

import (
	"bytes"
	"context"
	"encoding/hex"
	"strconv"
	"strings"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ledgerReader wraps a Ledger and adds the queries that several pages share. The Ledger is nil if
// the orchestrator has none. In that case status returns errNoMesh, so pages call status first.
type ledgerReader struct {
	Ledger
	self atomic.Pointer[[]byte] // key of this orchestrator's account, once known
}

// status returns the ledger's status as of the latest block, or errNoMesh if there is no ledger.
func (lr *ledgerReader) status(ctx context.Context) (*operatorv1.GetLedgerResponse, error) {
	if lr.Ledger == nil {
		return nil, errNoMesh
	}
	return lr.GetLedger(ctx, &operatorv1.GetLedgerRequest{})
}

// ownKey returns the key of this orchestrator's account, or nil if it is unknown. The key never
// changes, so it is cached.
func (lr *ledgerReader) ownKey(ctx context.Context) []byte {
	if key := lr.self.Load(); key != nil {
		return *key
	}
	now, err := lr.status(ctx)
	if err != nil || len(now.GetConsensus().GetKey()) == 0 {
		return nil
	}
	key := now.GetConsensus().GetKey()
	lr.self.Store(&key)
	return key
}

// prove requests a state proof and decodes the header and certificate that accompany it.
func (lr *ledgerReader) prove(ctx context.Context, req *operatorv1.GetProofRequest, now *operatorv1.GetLedgerResponse) (certifiedProof, error) {
	res, err := lr.GetProof(ctx, req)
	if err != nil {
		return certifiedProof{}, err
	}
	c := certifiedProof{encoded: res.GetHeader(), proof: res.GetProof(), certificate: &ledgerv1.Certificate{}, set: now.GetValidators()}
	if c.header, err = light.ParseHeader(now.GetChainId(), res.GetHeader()); err != nil {
		return certifiedProof{}, err
	}
	if err := proto.Unmarshal(res.GetCertificate(), c.certificate); err != nil {
		return certifiedProof{}, err
	}
	c.hash, c.currentSet = headerHash(res.GetHeader()), c.header.GetValidatorsVersion() == c.set.GetVersion()
	return c, nil
}

// accountProof returns an account and its proof. The account is nil if the proof shows that it does
// not exist.
func (lr *ledgerReader) accountProof(ctx context.Context, key []byte, now *operatorv1.GetLedgerResponse) (*ledgerv1.Account, certifiedProof, error) {
	c, err := lr.prove(ctx, &operatorv1.GetProofRequest{Place: &operatorv1.GetProofRequest_Account{Account: key}}, now)
	if err != nil || len(c.proof.GetValue()) == 0 {
		return nil, c, err
	}
	a := &ledgerv1.Account{}
	if err := proto.Unmarshal(c.proof.GetValue(), a); err != nil {
		return nil, c, err
	}
	return a, c, nil
}

// readValue reads the ledger state value that req selects and decodes it into the given message. It
// reports whether the value exists and could be decoded.
func (lr *ledgerReader) readValue(ctx context.Context, req *operatorv1.GetProofRequest, into proto.Message) bool {
	res, err := lr.GetProof(ctx, req)
	return err == nil && len(res.GetProof().GetValue()) > 0 && proto.Unmarshal(res.GetProof().GetValue(), into) == nil
}

// findAccounts returns the accounts whose key, in hex, starts with the given prefix. If the result
// may be incomplete, note explains why.
func (lr *ledgerReader) findAccounts(ctx context.Context, begin string) (found []*ledgerv1.Account, note string, err error) {
	token := ""
	for range maxAccountsScanned / accountScanPageSize {
		res, err := lr.ListAccounts(ctx, &operatorv1.ListAccountsRequest{PageSize: accountScanPageSize, PageToken: token})
		if err != nil {
			return nil, "", err
		}
		for _, a := range res.GetAccounts() {
			if strings.HasPrefix(hex.EncodeToString(a.GetKey()), begin) {
				found = append(found, a)
			}
		}
		if token = res.GetNextPageToken(); token == "" {
			break
		}
	}
	if len(found) > accountsPageSize {
		return found[:accountsPageSize], "More accounts match. Enter a longer prefix.", nil
	}
	if token != "" {
		return found, "Only the first " + formatCount(maxAccountsScanned) + " accounts were searched. Enter the full key to find any account.", nil
	}
	return found, "", nil
}

func (lr *ledgerReader) readBlock(ctx context.Context, req *operatorv1.GetBlockRequest, now *operatorv1.GetLedgerResponse) (fullBlock, error) {
	res, err := lr.GetBlock(ctx, req)
	if err != nil {
		return fullBlock{}, err
	}
	b := fullBlock{encoded: res.GetBlock().GetBlock().GetHeader(), certificate: res.GetBlock().GetCertificate()}
	if b.header, err = light.ParseHeader(now.GetChainId(), b.encoded); err != nil {
		return fullBlock{}, err
	}
	b.hash = headerHash(b.encoded)
	for i, encoded := range res.GetBlock().GetBlock().GetTransactions() {
		v, err := decodeTransaction(encoded)
		if err != nil {
			return fullBlock{}, err
		}
		v.Height, v.Index, v.TimeUs = b.header.GetHeight(), uint32(i), b.header.GetTimeUs()
		if i < len(res.GetReceipts()) {
			v.Receipt = res.Receipts[i]
			if v.Receipt.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
				b.failed++
			}
		}
		b.txs = append(b.txs, v)
	}
	return b, nil
}

// recentTransactions returns one page of transactions, newest first, and the token of the next
// page.
func (lr *ledgerReader) recentTransactions(ctx context.Context, req *operatorv1.ListTransactionsRequest) (all []*operatorv1.TransactionView, next string, err error) {
	size := int(req.GetPageSize())
	for range maxTransactionQueries {
		res, err := lr.ListTransactions(ctx, req)
		if err != nil {
			return nil, "", err
		}
		all, next = append(all, res.GetTransactions()...), res.GetNextPageToken()
		if next == "" || len(all) >= size {
			break
		}
		req.PageToken, req.PageSize = next, uint32(size-len(all))
	}
	return all, next, nil
}

// findTransaction looks for a transaction in the block at the given decimal height, or in the
// recent blocks if block is empty.
func (lr *ledgerReader) findTransaction(ctx context.Context, id []byte, block string, now *operatorv1.GetLedgerResponse) (*operatorv1.TransactionView, error) {
	if block == "" {
		res, err := lr.GetTransaction(ctx, &operatorv1.GetTransactionRequest{Id: id})
		if err != nil {
			return nil, err
		}
		t := res.GetTransaction()
		if t.GetBody() == nil {
			read, err := decodeTransaction(t.GetEncoded())
			if err != nil {
				return nil, err
			}
			read.Height, read.Index, read.TimeUs, read.Receipt = t.GetHeight(), t.GetIndex(), t.GetTimeUs(), t.GetReceipt()
			t = read
		}
		return t, nil
	}
	height, err := strconv.ParseUint(block, 10, 64)
	if err != nil {
		return nil, badRequest("the block parameter in the URL is not a number")
	}
	b, err := lr.readBlock(ctx, &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: height}}, now)
	if err != nil {
		return nil, err
	}
	for _, t := range b.txs {
		if bytes.Equal(t.GetId(), id) {
			return t, nil
		}
	}
	return nil, errNotFound
}
