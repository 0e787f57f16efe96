package ledgercmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/ledgerverify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func LedgerCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "ledger", Short: "Look at the ledger that orchestrators share, act on it, and verify it",
		Long: "The ledger says who earned what. An orchestrator's answers need not be believed: with --genesis they are held\n" +
			"against a genesis that you trust, by the signatures of the validators that follow from it.\n" + core.AmountHelp,
	}
	c.AddCommand(ledgerStatus(a), ledgerBalance(a), ledgerAccounts(a), ledgerTx(a), ledgerTxs(a), ledgerBlock(a), ledgerBlocks(a),
		ledgerTransfer(a), ledgerStake(a), ledgerUnstake(a), ledgerUnjail(a), ledgerProof(a), ledgerVerify(a),
		ledgerAccuse(a), ledgerValidators(a), ledgerVoid(a))
	return c
}

func ledgerStatus(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Say how the ledger stands, as the orchestrator has it", Args: cobra.NoArgs, Example: "  shardy ledger status --json",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			s, err := api.GetLedger(ctx, &operatorv1.GetLedgerRequest{})
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintMessage(s)
			}
			return a.PrintFields(statusFields(s)...)
		}),
	}
}

func statusFields(s *operatorv1.GetLedgerResponse) []any {
	c, p := s.GetConsensus(), s.GetSupply()
	role := c.GetRole()
	if len(c.GetLeader()) > 0 {
		role += ", " + core.ShortID(c.Leader) + " leads"
	}
	pairs := []any{
		"chain", s.ChainId, "genesis", core.Hex(s.Genesis), "height", fmt.Sprintf("%d, %s", s.Height, core.FormatTime(s.TimeUs)),
		"block", core.Hex(s.Block), "state", core.Hex(s.State), "kept", retentionText(s),
		"validators", fmt.Sprintf("%d, version %d", len(s.GetValidators().GetValidators()), s.GetValidators().GetVersion()),
		"accounts", s.Accounts, "money", core.FormatMoney(p.GetTotal()),
		"of it", fmt.Sprintf("%s balances, %s stakes, %s escrows, %s frozen, %s treasury, %s burned", core.FormatUnits(p.GetBalances()),
			core.FormatUnits(p.GetStakes()), core.FormatUnits(p.GetEscrows()), core.FormatUnits(p.GetPenalties()), core.FormatUnits(p.GetTreasury()), core.FormatUnits(p.GetBurned())),
		"fee", core.FormatMoney(s.GetParams().GetFee()),
		"this one", role, "key", core.Hex(c.GetKey()),
		"pending", fmt.Sprintf("%d transactions, %d restarts of the ordering", c.GetPending(), c.GetRestarts()), "failure", c.GetFailure(),
	}
	if t := s.Settlement; t != nil {
		pairs = append(pairs,
			"settlement", fmt.Sprintf("%d of %d events heard, %d jobs paid, %d unpaid, %d refused", t.Position, t.LogHead, t.Paid, t.Unpaid, t.Refused),
			"to settle", fmt.Sprintf("%d open, %d waiting, %d sent, %d in doubt", t.Open, t.Waiting, t.Sent, t.Doubts), "refused last", t.LastRefusal, "trouble", t.Trouble, "not anchored", t.Unanchored)
	}
	return pairs
}

func retentionText(s *operatorv1.GetLedgerResponse) string {
	text := fmt.Sprintf("blocks from %d", s.LowHeight)
	if s.SnapshotHeight > 0 {
		text += fmt.Sprintf(", snapshot of %d", s.SnapshotHeight)
	}
	return text
}

func ledgerAccounts(a *core.App) *cobra.Command {
	var p core.Paging
	c := &cobra.Command{
		Use: "accounts", Short: "List accounts, as the orchestrator has them", Args: cobra.NoArgs, Example: "  shardy ledger accounts --limit 20",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p, func(ctx context.Context, size uint32, token string) ([]*ledgerv1.Account, string, error) {
				res, err := api.ListAccounts(ctx, &operatorv1.ListAccountsRequest{PageSize: size, PageToken: token})
				return res.GetAccounts(), res.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return core.PrintList(a, "accounts", rows, next, "ACCOUNT BALANCE STAKE EARNED REPUTATION SETTLED CONTRADICTED STATE", func(c *ledgerv1.Account) []any {
				return []any{
					core.ShortID(c.Key), core.FormatUnits(c.Balance), core.FormatUnits(c.Stake), core.FormatUnits(c.Earned), core.FormatPercent(c.ReputationPpm), c.Settled, c.Contradicted,
					accountState(c),
				}
			})
		}),
	}
	p.AddFlags(c)
	return c
}

// accountState is what keeps an account from being judged or rewarded like others.
func accountState(c *ledgerv1.Account) string {
	switch {
	case c.GetTombstoned():
		return "tombstoned"
	case c.GetJailedUntil() > 0:
		return fmt.Sprintf("jailed until %d", c.JailedUntil)
	case len(c.GetUnbonding()) > 0:
		return "unbonding " + core.FormatUnits(unbondingSum(c))
	}
	return ""
}

func unbondingSum(c *ledgerv1.Account) (sum uint64) {
	for _, u := range c.GetUnbonding() {
		sum += u.Amount
	}
	return sum
}

func ledgerBalance(a *core.App) *cobra.Command {
	var genesis string
	c := &cobra.Command{
		Use: "balance KEY", Short: "Show an account, verified when there is a genesis to verify it with", Args: cobra.ExactArgs(1),
		Long: "KEY is a public key (or its first characters), a key file, or the data folder of an orchestrator.\n" +
			"With --genesis the account is verified: by its place in the state of a block, the signatures under that block, and\n" +
			"the changes that led from the validators of genesis to those who signed. Without it, it is what the orchestrator says.",
		Example: "  shardy ledger balance 9f3c8a51 --genesis lab.genesis",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			key, err := api.ResolveAccount(ctx, args[0])
			if err != nil {
				return err
			}
			return showBalance(ctx, a, api, key, genesis)
		}),
	}
	genesisFlag(c, &genesis)
	return c
}

// balance is what ledger balance prints with --json, beside the account.
type balanceResult struct {
	Key      string                     `json:"key"`
	Known    bool                       `json:"known"`
	Account  any                        `json:"account,omitempty"`
	Height   uint64                     `json:"height"`
	Verified *ledgerverify.Verification `json:"verified,omitempty"`
}

func showBalance(ctx context.Context, a *core.App, api *core.Client, key []byte, genesis string) error {
	root, err := trustedGenesis(ctx, a, api, genesis)
	if err != nil {
		return err
	}
	entry, err := ledgerverify.FetchValue(ctx, api, root, ledgerverify.AccountRequest(key))
	if err != nil {
		return err
	}
	b := balanceResult{Key: core.Hex(key), Known: entry.Value != nil, Height: entry.Header.Height, Verified: entry.Verification}
	account, _ := entry.Value.(*ledgerv1.Account)
	if a.JSON {
		if account != nil {
			b.Account = core.MessageToMap(account.ProtoReflect())
		}
		return a.PrintJSON(b)
	}
	verified := "not verified: this is what the orchestrator says (--genesis FILE verifies it)"
	if b.Verified != nil {
		verified = b.Verified.String()
	}
	pairs := []any{"account", b.Key}
	if account == nil {
		pairs = append(pairs, "state", "there is no such account")
	} else {
		pairs = append(pairs, accountFields(account)...)
	}
	return a.PrintFields(append(pairs, "height", b.Height, "verified", verified)...)
}

func accountFields(c *ledgerv1.Account) []any {
	pairs := []any{"balance", core.FormatMoney(c.Balance), "stake", core.FormatMoney(c.Stake)}
	for _, u := range c.Unbonding {
		pairs = append(pairs, "unbonding", fmt.Sprintf("%s, free at height %d", core.FormatMoney(u.Amount), u.Release))
	}
	return append(pairs, "earned", core.FormatMoney(c.Earned), "slashed", core.FormatMoney(c.Slashed),
		"reputation", fmt.Sprintf("%s, %d settled, %d contradicted", core.FormatPercent(c.ReputationPpm), c.Settled, c.Contradicted), "state", accountState(c))
}
