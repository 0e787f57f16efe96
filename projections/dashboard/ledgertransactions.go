package dashboard

import (
	"context"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const transactionsPageSize = 50

type transactionsView struct {
	Filter       filterForm
	Transactions table
	Pager        pager
	Note         string
}

func (pg *ledgerPages) transactions(ctx context.Context, q *pageRequest) (any, error) {
	now, err := pg.ledger.status(ctx)
	if err != nil {
		return nil, err
	}
	account, job := strings.ToLower(strings.TrimSpace(q.Query.Get("account"))), strings.TrimSpace(q.Query.Get("job"))
	names := newValidatorNames(now)
	v := &transactionsView{Filter: filterForm{
		Path: q.URL.Path, Hidden: map[string]string{},
		Fields: []field{{Name: "account", Label: "Account", Value: account, Max: 64}, {Name: "job", Label: "Job", Value: job, Max: 128}},
	}}
	v.Transactions = transactionTable(nil, names, false)
	key, err := hex.DecodeString(account)
	if err != nil || len(key) != 0 && len(key) != 32 {
		v.Filter.Error = "An account key must be 64 hexadecimal digits."
		return v, nil
	}
	all, next, err := pg.ledger.recentTransactions(ctx, &operatorv1.ListTransactionsRequest{
		Account: key, Job: job, PageSize: transactionsPageSize, PageToken: q.Query.Get("after"),
	})
	if err != nil {
		return nil, err
	}
	v.Transactions = transactionTable(all, names, false)
	v.Transactions.Empty = emptyState{Title: "No transactions", Text: "The blocks stored on this node contain no transactions yet."}
	v.Pager = newPager(q, next)
	switch {
	case next != "" && len(all) == 0:
		v.Transactions.Empty = emptyState{Title: "No transactions in these blocks", Text: "Older blocks may contain some."}
	case account != "" || job != "":
		v.Transactions.Empty = emptyState{Title: "No matching transactions", Text: "The blocks stored on this node contain no transaction that matches the filter."}
	}
	return v, nil
}

// maxTransactionQueries is the maximum number of queries made to fill one page of transactions.
// Each query scans about 256 blocks, and on a quiet chain most blocks are empty.
const maxTransactionQueries = 4

// transactionTable lists transactions. If within is true, they all belong to one block, and the
// table shows each transaction's index instead of its block.
func transactionTable(all []*operatorv1.TransactionView, n validatorNames, within bool) table {
	t := table{Caption: "Transactions", Compact: true, Columns: columns("Actions", "Transaction~", "Sender~", "Block#~", "Result", "When~")}
	if within {
		t.Columns = columns("No.#~", "Actions", "Transaction~", "Sender~", "Result")
	}
	for _, v := range all {
		at := linkTransaction(v.GetId(), v.GetHeight())
		actions, id, sender := actionsCell(v.GetBody().GetActions(), n), hexCell(v.GetId(), at), shortAccountCell(v.GetBody().GetSender(), n)
		actions.Href = at
		if within {
			t.add(hex.EncodeToString(v.GetId()), countCell(v.GetIndex()+1), actions, id, sender, receiptCell(v.GetReceipt()))
			continue
		}
		t.add(hex.EncodeToString(v.GetId()), actions, id, sender, cell{Text: formatCount(v.GetHeight()), Href: linkBlock(v.GetHeight())},
			receiptCell(v.GetReceipt()), microsCell(v.GetTimeUs()))
	}
	return t
}

// actionsCell summarises the actions of a transaction.
func actionsCell(actions []*ledgerv1.Action, n validatorNames) cell {
	switch len(actions) {
	case 0:
		return emptyCell()
	case 1:
		return textCell(describeAction(actions[0], n).String())
	case 2:
		return textCell(describeAction(actions[0], n).String()).withDetail(describeAction(actions[1], n).String())
	}
	return batchCell(actions)
}

// batchCell summarises a transaction with many actions. Orchestrators settle many jobs in one
// transaction, usually together with the escrows that fund them.
func batchCell(actions []*ledgerv1.Action) cell {
	paid, punished, refunded, locked, others := 0, 0, 0, 0, 0
	for _, a := range actions {
		switch a.GetKind().(type) {
		case *ledgerv1.Action_TaskVerified:
			paid++
		case *ledgerv1.Action_ConsensusMismatch:
			punished++
		case *ledgerv1.Action_Refund:
			refunded++
		case *ledgerv1.Action_JobEscrow:
			locked++
		default:
			others++
		}
	}
	var parts []string
	add := func(n int, format string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf(format, phrase.Count(n, "job")))
		}
	}
	add(paid, "pays for %s")
	add(punished, "slashes workers for %s")
	add(refunded, "reclaims the escrows of %s")
	if locked > paid {
		add(locked-paid, "locks money for %s")
	}
	if len(parts) == 0 {
		return textCell(sentenceCase(kindsOf(actions)))
	}
	if others > 0 {
		parts = append(parts, "and more")
	}
	return textCell(capitalize(strings.Join(parts, ", "))).withDetail(kindsOf(actions))
}

// receiptCell displays the outcome of a transaction.
func receiptCell(r *ledgerv1.Receipt) cell {
	switch r.GetCode() {
	case ledgerv1.ReceiptCode_RECEIPT_CODE_OK:
		return badgeCell(toneVerified, "Done")
	case ledgerv1.ReceiptCode_RECEIPT_CODE_UNSPECIFIED:
		c := badgeCell(toneQuiet, "Unknown")
		c.Title = "The block was received with a snapshot, so this node does not have its receipts"
		return c
	}
	return badgeCell(toneDead, sentenceCase(phrase.Of(r.GetCode()))).withDetail(r.GetDetail())
}

// maxExpandedActions is the largest number of actions that a page shows expanded. If a transaction
// has more, all are collapsed.
const maxExpandedActions = 4

type transactionView struct {
	ID         string
	Tone       tone
	State      badge
	Summary    richText
	Properties []property
	Actions    []actionView
	JSON       string
}

// Many reports whether the actions are collapsed.
func (v *transactionView) Many() bool { return len(v.Actions) > maxExpandedActions }

// PageTitle returns a title with the transaction's ID.
func (v *transactionView) PageTitle() string { return "Transaction " + shortID(v.ID) }

func (pg *ledgerPages) transaction(ctx context.Context, q *pageRequest) (any, error) {
	now, err := pg.ledger.status(ctx)
	if err != nil {
		return nil, err
	}
	id, err := hex.DecodeString(q.Path["id"])
	if err != nil || len(id) != 32 {
		return nil, errNotFound
	}
	t, err := pg.ledger.findTransaction(ctx, id, q.Query.Get("block"), now)
	if err != nil {
		return nil, err
	}
	names := newValidatorNames(now)
	v := &transactionView{ID: hex.EncodeToString(id), Properties: transactionProperties(t, names), JSON: transactionJSON(t)}
	v.State, v.Summary = receiptSummary(t)
	v.Tone = v.State.Tone
	known := actionDescriber{names: names, job: func(id string) textSpan { return pg.visibleJobSpan(ctx, q, id) }, module: func(hash []byte) cell { return pg.modules.cell(ctx, hash) }}
	for i, a := range t.GetBody().GetActions() {
		action := known.view(i, a, t, now.GetParams())
		if slash := a.GetConsensusMismatch(); slash != nil && t.GetReceipt().GetCode() == ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
			if action.Penalties, err = pg.ledger.penalties(ctx, t, slash.GetDecision(), now, names); err != nil {
				return nil, err
			}
		}
		action.Folded = len(t.GetBody().GetActions()) > maxExpandedActions
		v.Actions = append(v.Actions, action)
	}
	return v, nil
}

func receiptSummary(t *operatorv1.TransactionView) (badge, richText) {
	r, block := t.GetReceipt(), textSpan{"block " + formatCount(t.GetHeight()), linkBlock(t.GetHeight())}
	how := "."
	if n := len(t.GetBody().GetActions()); n > 1 {
		how = fmt.Sprintf(", all %d actions atomically.", n)
	}
	switch r.GetCode() {
	case ledgerv1.ReceiptCode_RECEIPT_CODE_OK:
		return badge{toneVerified, "Done"}, richText{textf("Executed in "), block, textf("%s", how)}
	case ledgerv1.ReceiptCode_RECEIPT_CODE_UNSPECIFIED:
		return badge{toneQuiet, "Unknown"}, richText{textf("Included in "), block, textf(", whose receipts this node does not have.")}
	case ledgerv1.ReceiptCode_RECEIPT_CODE_REPLAYED, ledgerv1.ReceiptCode_RECEIPT_CODE_EXPIRED, ledgerv1.ReceiptCode_RECEIPT_CODE_OUT_OF_RANGE:
		return refusedBadge(r), richText{textf("Rejected in "), block, textf("%s. ", prefixed(": ", phrase.Clip(sanitize(r.GetDetail()), 300))), textf("It changed nothing.")}
	}
	return refusedBadge(r), richText{
		textf("Rejected in "), block, textf(" at action %d of %d%s. ", r.GetAction()+1, len(t.GetBody().GetActions()), prefixed(": ", phrase.Clip(sanitize(r.GetDetail()), 300))),
		textf("It changed nothing but the fee."),
	}
}

func refusedBadge(r *ledgerv1.Receipt) badge {
	return badge{toneDead, sentenceCase(phrase.Of(r.GetCode()))}
}

func transactionProperties(t *operatorv1.TransactionView, n validatorNames) []property {
	body := t.GetBody()
	return []property{
		{"Sender", accountCell(body.GetSender(), n)},
		{"Block", linkCell(formatCount(t.GetHeight()), linkBlock(t.GetHeight())).withDetail(fmt.Sprintf("transaction %d of the block", t.GetIndex()+1))},
		{"Block time", exactTimeCell(t.GetTimeUs())},
		{"Valid until", textCell("block " + formatCount(body.GetValidUntil()))},
		{"Size", bytesCell(uint64(len(t.GetEncoded())))},
		{"Salt", hexCell(body.GetSalt(), "")},
	}
}
