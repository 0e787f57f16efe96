package dashboard

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/phrase"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	blocksPageSize            = 50
	blockTransactionsPageSize = 100
)

type blocksView struct {
	Blocks table
	Pager  pager
}

func (pg *ledgerPages) blocks(ctx context.Context, q *pageRequest) (any, error) {
	now, err := pg.ledger.status(ctx)
	if err != nil {
		return nil, err
	}
	before, err := parseCursor(q)
	if err != nil {
		return nil, err
	}
	res, err := pg.ledger.ListBlocks(ctx, &operatorv1.ListBlocksRequest{Before: before, PageSize: blocksPageSize})
	if err != nil {
		return nil, err
	}
	v := &blocksView{Blocks: blockTable(res.GetBlocks(), now)}
	next := ""
	if n := res.GetNextBefore(); n > 0 {
		next = strconv.FormatUint(n, 10)
	}
	v.Pager = newPager(q, next)
	return v, nil
}

func blockTable(all []*operatorv1.BlockSummary, now *operatorv1.GetLedgerResponse) table {
	n, set := newValidatorNames(now), now.GetValidators()
	t := table{
		Caption: "Blocks", Compact: true, Columns: columns("Block", "Hash~", "Transactions#", "Signed by#~", "Proposer~", "Size#~", "When"),
		Empty: emptyState{Title: "No blocks", Text: "This node does not store blocks this old."},
	}
	for _, b := range all {
		h := b.GetHeader()
		txs := faintZeroCell(uint64(b.GetTransactions()))
		if b.GetFailed() > 0 {
			txs = txs.withDetail(formatCount(b.GetFailed()) + " rejected")
		}
		signed := countCell(b.GetSignatures())
		if h.GetValidatorsVersion() == set.GetVersion() && h.GetHeight() > 0 {
			signed.Text += " of " + formatCount(len(set.GetValidators()))
		}
		at := linkBlock(h.GetHeight())
		t.add(strconv.FormatUint(h.GetHeight(), 10), cell{Text: formatCount(h.GetHeight()), Href: at}, hexCell(b.GetHash(), at), txs, signed,
			shortAccountCell(h.GetProposer(), n), bytesCell(b.GetBytes()), microsCell(h.GetTimeUs()))
	}
	return t
}

type blockView struct {
	Height       uint64
	Hash         string
	Summary      richText
	Tone         tone
	Prev         string // link to the parent block
	Next         string // link to the next block
	Properties   []property
	Signers      []signer
	Signed       string
	Checked      badge
	Transactions table
	Kinds        string // number of actions of each kind
	Pager        pager
}

// PageTitle returns a title with the block's height.
func (v *blockView) PageTitle() string { return "Block " + formatCount(v.Height) }

// signer is a validator together with whether it signed a block.
type signer struct {
	Name   string
	Href   string
	Signed bool
	Note   string
}

func (pg *ledgerPages) block(ctx context.Context, q *pageRequest) (any, error) {
	now, err := pg.ledger.status(ctx)
	if err != nil {
		return nil, err
	}
	req, err := parseBlockRef(q.Path["which"])
	if err != nil {
		return nil, err
	}
	b, err := pg.ledger.readBlock(ctx, req, now)
	if err != nil {
		return nil, err
	}
	from, err := parseCursor(q)
	if err != nil {
		return nil, err
	}
	names := newValidatorNames(now)
	h := b.header
	v := &blockView{Height: h.GetHeight(), Hash: hex.EncodeToString(b.hash), Properties: blockProperties(b, names)}
	v.Summary, v.Tone = blockSummary(b)
	if parent := h.GetHeight() - 1; h.GetHeight() > 0 && (parent == 0 || parent >= now.GetLowHeight()) {
		v.Prev = linkBlock(parent)
	}
	if h.GetHeight() < now.GetHeight() {
		v.Next = linkBlock(h.GetHeight() + 1)
	}
	v.Signed = signaturesText(h, b.certificate, now.GetValidators())
	v.Signers, v.Checked = signersOf(b, now, names)
	v.Kinds = kindsText(b.txs)
	part, next := b.txs[min(from, uint64(len(b.txs))):], ""
	if len(part) > blockTransactionsPageSize {
		part, next = part[:blockTransactionsPageSize], strconv.FormatUint(from+blockTransactionsPageSize, 10)
	}
	v.Transactions = transactionTable(part, names, true)
	v.Transactions.Empty = emptyState{Title: "No transactions", Text: "An empty block shows that the validators are live and triggers the changes that are due at its height."}
	v.Pager = newPager(q, next)
	return v, nil
}

// parseBlockRef parses a block height or hash.
func parseBlockRef(text string) (*operatorv1.GetBlockRequest, error) {
	if hash, err := hex.DecodeString(text); err == nil && len(hash) == 32 {
		return &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Hash{Hash: hash}}, nil
	}
	height, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return nil, errNotFound
	}
	return &operatorv1.GetBlockRequest{Which: &operatorv1.GetBlockRequest_Height{Height: height}}, nil
}

// fullBlock is a decoded block with its transactions.
type fullBlock struct {
	hash        []byte
	encoded     []byte // encoded header
	header      *ledgerv1.Header
	certificate *ledgerv1.Certificate
	txs         []*operatorv1.TransactionView
	failed      int
}

// decodeTransaction decodes a signed transaction as it is stored in a block.
func decodeTransaction(encoded []byte) (*operatorv1.TransactionView, error) {
	signed, body := &ledgerv1.SignedTransaction{}, &ledgerv1.Transaction{}
	if err := proto.Unmarshal(encoded, signed); err != nil {
		return nil, fmt.Errorf("transaction: %w", err)
	}
	if err := proto.Unmarshal(signed.GetBody(), body); err != nil {
		return nil, fmt.Errorf("transaction: %w", err)
	}
	id := seal.TransactionID(signed.GetBody())
	return &operatorv1.TransactionView{Id: id[:], Encoded: encoded, Body: body}, nil
}

func blockSummary(b fullBlock) (richText, tone) {
	n := phrase.Count(len(b.txs), "transaction")
	switch {
	case b.header.GetHeight() == 0:
		return richText{textf("This is the genesis block. Its parent is the hash of the genesis file.")}, toneQuiet
	case b.failed > 0:
		return richText{textf("Committed with %s, of which %d failed and changed nothing but the fee.", n, b.failed)}, toneVerified
	}
	return richText{textf("Committed with %s.", n)}, toneVerified
}

func blockProperties(b fullBlock, n validatorNames) []property {
	h := b.header
	props := []property{
		{"Block time", exactTimeCell(h.GetTimeUs())},
		{"Proposer", accountCell(h.GetProposer(), n)},
		{"Parent", hexCell(h.GetParent(), "")},
		{"Resulting state root", hexCell(h.GetState(), "")},
		{"Transactions root", hexCell(h.GetTransactions(), "")},
		{"Results root", hexCell(h.GetResults(), "")},
		{"Validators", textCell("version " + formatCount(h.GetValidatorsVersion()))},
	}
	if h.GetHeight() > 0 {
		props = append(props, property{"View", countCell(b.certificate.GetView())})
	}
	return props
}

// signersOf lists the signers of a block. If the current validator set signed the block, it also
// lists the validators that did not sign, and it verifies the certificate.
func signersOf(b fullBlock, now *operatorv1.GetLedgerResponse, n validatorNames) ([]signer, badge) {
	if b.header.GetHeight() == 0 {
		return nil, badge{toneQuiet, "The genesis block is not signed"}
	}
	set := now.GetValidators()
	part := func(key []byte) string {
		if string(key) == string(b.header.GetProposer()) {
			return "proposer"
		}
		return ""
	}
	var out []signer
	if b.header.GetValidatorsVersion() != set.GetVersion() {
		for _, s := range b.certificate.GetSignatures() {
			out = append(out, signer{n.label(s.GetValidator()), linkAccount(s.GetValidator()), true, part(s.GetValidator())})
		}
		return out, badge{toneQuiet, "Signed by validator set version " + formatCount(b.header.GetValidatorsVersion())}
	}
	for _, v := range set.GetValidators() {
		out = append(out, signer{n.label(v.GetKey()), linkAccount(v.GetKey()), signedBy(b.certificate, v.GetKey()), part(v.GetKey())})
	}
	if light.VerifyCertificate(b.encoded, set, b.certificate) != nil {
		return out, badge{toneDead, "Invalid certificate"}
	}
	return out, badge{toneVerified, "Quorum verified"}
}

// kindsText summarises the actions of txs as a count per kind.
func kindsText(txs []*operatorv1.TransactionView) string {
	var all []*ledgerv1.Action
	for _, t := range txs {
		all = append(all, t.GetBody().GetActions()...)
	}
	return kindsOf(all)
}

func kindsOf(actions []*ledgerv1.Action) string {
	counts := map[string]int{}
	for _, a := range actions {
		counts[actionKindName(a)]++
	}
	var kinds []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		kinds = append(kinds, strconv.Itoa(counts[kind])+" × "+strings.ToLower(kind))
	}
	return strings.Join(kinds, ", ")
}
