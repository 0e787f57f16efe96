package ledgercmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// LedgerCommand returns the "shardy ledger" command.
func LedgerCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "ledger", Short: "Query, verify and send transactions to the ledger that orchestrators share",
		Long: "The ledger records the earnings and stakes of workers and orchestrators. You do not have to trust an orchestrator's\n" +
			"answers: with --genesis, they are verified against a genesis that you trust, using the validators' signatures.\n\n" +
			core.AmountHelp,
	}
	c.AddCommand(ledgerStatus(a), ledgerBalance(a), ledgerAccounts(a), ledgerTx(a), ledgerTxs(a), ledgerBlock(a),
		ledgerBlocks(a),
		ledgerTransfer(a), ledgerStake(a), ledgerUnstake(a), ledgerUnjail(a), ledgerProof(a), ledgerVerify(a),
		ledgerAccuse(a), ledgerValidators(a), ledgerVoid(a), ledgerRules(a), ledgerAddress(a))
	return c
}

func ledgerStatus(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show the status of the ledger, as the orchestrator reports it",
		Args:    cobra.NoArgs,
		Example: "  shardy ledger status --json",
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
		role += ", " + core.ShortID(c.Leader) + " is the leader"
	}
	pairs := []any{
		"chain", s.ChainId, "genesis", core.Hex(s.Genesis), "height",
		fmt.Sprintf("%d, %s", s.Height, core.FormatTime(s.TimeUs)),
		"block", core.Hex(s.Block), "state", core.Hex(s.State), "kept", retentionText(s),
		"validators", fmt.Sprintf("%d, version %d", len(s.GetValidators().GetValidators()), s.GetValidators().GetVersion()),
		"rules", fmt.Sprintf("version %d", max(s.Rules, 1)),
		"accounts", s.Accounts, "money", core.FormatMoney(p.GetTotal()),
		"breakdown", fmt.Sprintf("%s balances, %s stakes, %s escrows, %s frozen, %s treasury, %s burned",
			core.FormatUnits(p.GetBalances()),
			core.FormatUnits(p.GetStakes()), core.FormatUnits(p.GetEscrows()), core.FormatUnits(p.GetPenalties()),
			core.FormatUnits(p.GetTreasury()), core.FormatUnits(p.GetBurned())),
		"fee", core.FormatMoney(s.GetParams().GetFee()),
		"this node", role, "key", core.Hex(c.GetKey()),
		"pending", fmt.Sprintf("%s, %s",
			phrase.Count(int64(c.GetPending()), "transaction"), phrase.Count(int64(c.GetRestarts()), "consensus restart")), "failure",
		c.GetFailure(),
		"oldest pending", pendingText(c), "awaiting", awaitedText(s), "not voting", c.GetNotVoting(),
	}
	if t := s.Settlement; t != nil {
		progress := core.FormatLag(t.Position < t.LogHead, t.LagSeconds)
		if t.Trouble != "" {
			progress = "blocked"
		}
		if c.GetStalled() || c.GetNotVoting() != "" && t.Waiting+t.Sent > 0 {
			progress = "waiting for the ledger"
		}
		pairs = append(pairs,
			"settlement", fmt.Sprintf("%s, %d jobs paid, %d unpaid, %d refused",
				progress, t.Paid, t.Unpaid, t.Refused),
			"to settle", fmt.Sprintf("%d open, %d waiting, %s sent, %d awaiting the referee", t.Open, t.Waiting,
				phrase.Count(int64(t.Sent), "transaction"), t.Doubts), "last refusal", t.LastRefusal, "payments blocked", t.Trouble, "not anchored", t.Unanchored)
		if t.Held > 0 || t.Forfeited > 0 {
			pairs = append(pairs, "runs with a bound",
				fmt.Sprintf("%d payments held, %d results forfeited", t.Held, t.Forfeited))
		}
		if t.Uncertain > 0 {
			pairs = append(pairs, "possibly unpaid", fmt.Sprintf("%d jobs", t.Uncertain))
		}
	}
	return pairs
}

// pendingText describes the age of the oldest pending transaction. It is empty below a second.
func pendingText(c *operatorv1.ConsensusStatus) string {
	age := time.Duration(c.GetPendingSeconds()) * time.Second
	switch {
	case c.GetStalled():
		return fmt.Sprintf("%s; the ledger has STALLED. Check with `shardy mesh status` that a quorum of validators is connected", age)
	case age > 0:
		return age.String()
	}
	return ""
}

// awaitedText names the validators whose upgrade the ledger waits for. It is empty if there are none.
func awaitedText(s *operatorv1.GetLedgerResponse) string {
	names := map[string]string{}
	for _, v := range s.GetValidators().GetValidators() {
		names[string(v.Key)] = v.Name
	}
	var all []string
	for _, key := range s.GetConsensus().GetAwaited() {
		all = append(all, strings.TrimSpace(core.ShortID(key)+" "+names[string(key)]))
	}
	if len(all) == 0 {
		return ""
	}
	return "the upgrade of " + strings.Join(all, ", ")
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
		Use:     "accounts",
		Short:   "List accounts, as the orchestrator reports them",
		Args:    cobra.NoArgs,
		Example: "  shardy ledger accounts --limit 20",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p,
				func(ctx context.Context, size uint32, token string) ([]*ledgerv1.Account, string, error) {
					res, err := api.ListAccounts(ctx, &operatorv1.ListAccountsRequest{PageSize: size, PageToken: token})
					return res.GetAccounts(), res.GetNextPageToken(), err
				})
			if err != nil {
				return err
			}
			return core.PrintList(a, "accounts", rows, next,
				"ACCOUNT BALANCE STAKE EARNED REPUTATION SETTLED CONTRADICTED STATE", func(c *ledgerv1.Account) []any {
					return []any{
						core.ShortID(c.Key), core.FormatUnits(c.Balance), core.FormatUnits(c.Stake), core.FormatUnits(c.Earned),
						core.FormatPercent(c.ReputationPpm), c.Settled, c.Contradicted,
						accountState(c),
					}
				})
		}),
	}
	p.AddFlags(c)
	return c
}

// accountState describes an account that is tombstoned (permanently barred from being a validator),
// is jailed, or has unstaked funds that are not yet released. It returns "" for any other account.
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
		Use: "balance KEY", Short: "Show an account, and verify it if a genesis is given", Args: cobra.ExactArgs(1),
		Long: "Show an account. KEY is a public key or a prefix of one, a key file, or an orchestrator's data directory.\n\n" +
			"With --genesis, the account is verified using its proof in the state of a block, the signatures on that block, and the\n" +
			"changes of the validator set since the genesis. Without a genesis, the orchestrator's answer is shown unverified.",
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

// balanceResult is the --json output of "ledger balance".
type balanceResult struct {
	Key      string               `json:"key"`
	Known    bool                 `json:"known"`
	Account  any                  `json:"account,omitempty"`
	Height   uint64               `json:"height"`
	Verified *verify.Verification `json:"verified,omitempty"`
}

func showBalance(ctx context.Context, a *core.App, api *core.Client, key []byte, genesis string) error {
	root, err := trustedGenesis(ctx, a, api, genesis)
	if err != nil {
		return err
	}
	entry, err := verify.FetchValue(ctx, api, root, verify.AccountRequest(key))
	if err != nil {
		return err
	}
	b := balanceResult{
		Key:      core.Hex(key),
		Known:    entry.Value != nil,
		Height:   entry.Header.Height,
		Verified: entry.Verification,
	}
	account, _ := entry.Value.(*ledgerv1.Account)
	if a.JSON {
		if account != nil {
			b.Account = core.MessageToMap(account.ProtoReflect())
		}
		return a.PrintJSON(b)
	}
	verified := "not verified: as reported by the orchestrator (use --genesis FILE to verify)"
	if b.Verified != nil {
		verified = b.Verified.String()
	}
	pairs := []any{"account", b.Key}
	if account == nil {
		pairs = append(pairs, "state", "no such account")
	} else {
		pairs = append(pairs, accountFields(account)...)
	}
	return a.PrintFields(append(pairs, "height", b.Height, "verified", verified)...)
}

func accountFields(c *ledgerv1.Account) []any {
	pairs := []any{"balance", core.FormatMoney(c.Balance), "stake", core.FormatMoney(c.Stake)}
	for _, u := range c.Unbonding {
		pairs = append(pairs, "unbonding", fmt.Sprintf("%s, released at height %d", core.FormatMoney(u.Amount), u.Release))
	}
	return append(pairs, "earned", core.FormatMoney(c.Earned), "slashed", core.FormatMoney(c.Slashed),
		"reputation", fmt.Sprintf("%s, %d settled, %d contradicted",
			core.FormatPercent(c.ReputationPpm), c.Settled, c.Contradicted), "state", accountState(c))
}
