package dashboard

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/projections/readmodel"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	accountsPageSize = 50
	// maxAccountsScanned is the maximum number of accounts that a search by key prefix scans, in
	// pages of accountScanPageSize.
	maxAccountsScanned  = 2_000
	accountScanPageSize = 500
)

type accountsView struct {
	Search   string
	Accounts table
	Pager    pager
	Note     string
}

func (pg *ledgerPages) accounts(ctx context.Context, q *pageRequest) (any, error) {
	now, err := pg.ledger.status(ctx)
	if err != nil {
		return nil, err
	}
	v := &accountsView{Search: strings.ToLower(strings.TrimSpace(q.Query.Get("key"))), Accounts: table{
		Caption: "Accounts", Compact: true, Columns: columns("Account", "Balance#", "Stake#", "Reputation#~", "Record~", "Earned#~", "Slashed#~"),
		Empty: emptyState{Title: "No matching accounts", Text: "No account on this ledger has a key with this prefix."},
	}}
	if len(v.Search) > 64 || strings.Trim(v.Search, "0123456789abcdef") != "" {
		v.Accounts.Empty = emptyState{Title: "Invalid key", Text: "Enter an account key (64 hexadecimal digits) or a prefix of one."}
		return v, nil
	}
	var all []*ledgerv1.Account
	switch {
	case len(v.Search) == 64:
		key, err := hex.DecodeString(v.Search)
		if err != nil {
			return nil, err
		}
		a, _, err := pg.ledger.accountProof(ctx, key, now)
		if err != nil {
			return nil, err
		}
		if a != nil {
			all = append(all, a)
		}
	case v.Search != "":
		if all, v.Note, err = pg.ledger.findAccounts(ctx, v.Search); err != nil {
			return nil, err
		}
	default:
		res, err := pg.ledger.ListAccounts(ctx, &operatorv1.ListAccountsRequest{PageSize: accountsPageSize, PageToken: q.Query.Get("after")})
		if err != nil {
			return nil, err
		}
		all, v.Pager = res.GetAccounts(), newPager(q, res.GetNextPageToken())
	}
	names := newValidatorNames(now)
	for _, a := range all {
		v.Accounts.add(hex.EncodeToString(a.GetKey()), accountRow(a, now.GetHeight(), names)...)
	}
	return v, nil
}

func accountRow(a *ledgerv1.Account, height uint64, n validatorNames) []cell {
	name := accountCell(a.GetKey(), n)
	if name.More == "" {
		name.More = strings.ToLower(standingText(a, height))
	}
	stake := moneyCell(a.GetStake())
	if sum := unbondingSum(a); sum > 0 {
		stake = stake.withDetail(formatMoney(sum) + " unbonding")
	}
	rep := cell{Text: reputation(a), Faint: a.GetSettled()+a.GetContradicted() == 0}
	return []cell{
		name, moneyCell(a.GetBalance()), stake, rep, accountRecordCell(a), moneyCell(a.GetEarned()), moneyCell(a.GetSlashed()),
	}
}

// accountRecordCell displays how many of an account's results were paid and contradicted.
func accountRecordCell(a *ledgerv1.Account) cell {
	switch {
	case a.GetSettled() == 0 && a.GetContradicted() == 0:
		return cell{Text: "–", Faint: true}
	case a.GetContradicted() == 0:
		return cell{Text: formatCount(a.GetSettled()) + " paid"}
	}
	return cell{Text: formatCount(a.GetSettled()) + " paid"}.withDetail(formatCount(a.GetContradicted()) + " contradicted")
}

// reputation formats an account's reputation as a percentage.
func reputation(a *ledgerv1.Account) string {
	return strconv.FormatFloat(float64(a.GetReputationPpm())/10_000, 'f', 1, 64) + " %"
}

func unbondingSum(a *ledgerv1.Account) (sum uint64) {
	for _, u := range a.GetUnbonding() {
		sum += u.GetAmount()
	}
	return sum
}

// standingText describes the restriction on an account, or returns "" if there is none.
func standingText(a *ledgerv1.Account, height uint64) string {
	switch {
	case a.GetTombstoned():
		return "Tombstoned"
	case a.GetJailedUntil() > height:
		return "Jailed until block " + formatCount(a.GetJailedUntil())
	case a.GetJailedUntil() > 0:
		return "Jailed until it requests release"
	}
	return ""
}

type accountView struct {
	Key          string
	Name         string
	Account      *ledgerv1.Account
	Standing     badge
	Summary      richText
	Properties   []property
	Record       []property
	Shares       []barSegment
	Unbonding    table
	Transactions table
	More         string // link to all transactions of the account
	Worker       string // link to the worker with this key
	Proof        proofView
}

// PageTitle returns a title with the account's name or key.
func (v *accountView) PageTitle() string {
	if v.Name != "" {
		return "Account " + v.Name
	}
	return "Account " + shortID(v.Key)
}

func accountKey(q *pageRequest) ([]byte, error) {
	key, err := hex.DecodeString(q.Path["key"])
	if err != nil || len(key) != 32 {
		return nil, errNotFound
	}
	return key, nil
}

// accountTransactions is the number of transactions shown on an account's page.
const accountTransactions = 10

func (pg *ledgerPages) account(ctx context.Context, q *pageRequest) (any, error) {
	now, err := pg.ledger.status(ctx)
	if err != nil {
		return nil, err
	}
	key, err := accountKey(q)
	if err != nil {
		return nil, err
	}
	a, proved, err := pg.ledger.accountProof(ctx, key, now)
	if err != nil {
		return nil, err
	}
	last, _, err := pg.ledger.recentTransactions(ctx, &operatorv1.ListTransactionsRequest{Account: key, PageSize: accountTransactions})
	if err != nil {
		return nil, err
	}
	names := newValidatorNames(now)
	v := &accountView{Key: hex.EncodeToString(key), Name: names[string(key)], Account: a}
	v.Transactions = transactionTable(last, names, false)
	if len(last) == 0 {
		v.Transactions.Empty = emptyState{Title: "No recent transactions", Text: "The latest blocks contain no transaction that involves this account."}
	}
	v.More = withQuery(linkTransactions(), "account", v.Key)
	v.Proof = newProofView(proved, now, key)
	if v.Worker, err = pg.workerLink(ctx, q, key); err != nil {
		return nil, err
	}
	v.Standing, v.Summary = accountSummary(a, now, key)
	if a == nil {
		return v, nil
	}
	v.Properties = []property{
		{"Balance", moneyCell(a.GetBalance())},
		{"Stake", moneyCell(a.GetStake())},
		{"Unbonding", moneyCell(unbondingSum(a))},
		{"Reputation", textCell(reputation(a)).withDetail("new accounts start at 50 %")},
		{"Earned", moneyCell(a.GetEarned())},
		{"Slashed", moneyCell(a.GetSlashed())},
	}
	v.Record = []property{{"Results paid", countCell(a.GetSettled())}, {"Results contradicted", countCell(a.GetContradicted())}}
	v.Shares = barSegments(map[tone]uint64{toneVerified: a.GetSettled(), toneMismatch: a.GetContradicted()}, toneVerified, toneMismatch)
	v.Unbonding = unbondingTable(a, now.GetHeight())
	return v, nil
}

// workerLink returns the link to the worker with an account's key. It returns "" if there is no
// such worker or the viewer may not see workers.
func (pg *ledgerPages) workerLink(ctx context.Context, q *pageRequest, key []byte) (string, error) {
	if !q.Viewer.Staff() {
		return "", nil
	}
	_, err := pg.model.Worker(ctx, key)
	switch {
	case err == nil:
		return linkWorker(key), nil
	case errors.Is(err, readmodel.ErrNotFound), errors.Is(err, readmodel.ErrRebuilding):
		return "", nil
	}
	return "", err
}

func accountSummary(a *ledgerv1.Account, now *operatorv1.GetLedgerResponse, key []byte) (badge, richText) {
	height := now.GetHeight()
	part := ""
	for _, v := range now.GetValidators().GetValidators() {
		if slices.Equal(v.GetKey(), key) {
			part = " It is a validator."
		}
	}
	if slices.Equal(now.GetConsensus().GetKey(), key) {
		part += " It is this orchestrator's account."
	}
	switch {
	case a == nil:
		return badge{toneWaiting, "No account"}, richText{textf("Nothing has ever been sent to this key, as the proof below shows.")}
	case a.GetTombstoned():
		return badge{toneDead, "Tombstoned"}, richText{textf("This key signed two conflicting statements. It is permanently barred from staking, settling and validating.%s", part)}
	case a.GetJailedUntil() > height:
		return badge{toneMismatch, "Jailed"}, richText{textf("The account's reputation fell too low. It earns no stake bonus until it requests release, which it can do from block %s.%s", formatCount(a.GetJailedUntil()), part)}
	case a.GetJailedUntil() > 0:
		return badge{toneMismatch, "Jailed"}, richText{textf("The account's jail term ended at block %s, so it can request release.%s", formatCount(a.GetJailedUntil()), part)}
	}
	return badge{toneVerified, "In good standing"}, richText{textf("As of block "), {formatCount(height), linkBlock(height)}, textf(".%s", part)}
}

func unbondingTable(a *ledgerv1.Account, height uint64) table {
	t := table{Caption: "Unbonding", Compact: true, Columns: columns("Amount#", "Released at block#", "Blocks remaining#")}
	for _, u := range a.GetUnbonding() {
		t.add("", moneyCell(u.GetAmount()), countCell(u.GetRelease()), countCell(u.GetRelease()-min(height, u.GetRelease())))
	}
	return t
}
