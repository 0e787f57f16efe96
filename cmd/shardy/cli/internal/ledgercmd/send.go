package ledgercmd

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/mesh/verify"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	// maxValidityBlocks limits the number of blocks for which a transaction from this program stays valid.
	maxValidityBlocks = 100
	maxWaitPerRequest = 30 * time.Second // stays below the minute after which proxies commonly close an idle connection
)

// txFlags holds the flags of the commands that sign and submit a transaction.
type txFlags struct {
	key     string
	genesis string
	wait    time.Duration
}

func (s *txFlags) addFlags(c *cobra.Command) {
	c.Flags().StringVar(&s.key, "key", "", "signing key: a worker's or orchestrator's key file, or an orchestrator's data directory")
	s.addCommonFlags(c)
	requireFlags(c, "key")
}

func (s *txFlags) addCommonFlags(c *cobra.Command) {
	c.Flags().DurationVar(&s.wait, "wait", 30*time.Second, "how long to wait for the transaction to be included in a block (0: do not wait)")
	genesisFlag(c, &s.genesis)
}

// runAction returns a RunE function that builds one action from the arguments and sends it in a
// transaction.
func runAction(a *core.App, s *txFlags, build func(ctx context.Context, args []string) (*ledgerv1.Action, error)) func(*cobra.Command, []string) error {
	return a.RunE(func(ctx context.Context, args []string) error {
		action, err := build(ctx, args)
		if err != nil {
			return err
		}
		return sendTransaction(ctx, a, s, action)
	})
}

// amountCommand sets up c to take one AMOUNT argument, convert it to a ledger action with action,
// and send that in a transaction. flags adds the flags that select the signing key. It returns c.
func amountCommand(a *core.App, c *cobra.Command, flags func(*txFlags, *cobra.Command), action func(text string) (*ledgerv1.Action, error)) *cobra.Command {
	var s txFlags
	c.Args = cobra.ExactArgs(1)
	c.RunE = runAction(a, &s, func(_ context.Context, args []string) (*ledgerv1.Action, error) { return action(args[0]) })
	flags(&s, c)
	return c
}

// sendTransaction signs a transaction, submits it to the orchestrator, waits for its block and
// prints the result.
func sendTransaction(ctx context.Context, a *core.App, s *txFlags, actions ...*ledgerv1.Action) error {
	key, err := core.LoadSigner(s.key)
	if err != nil {
		return err
	}
	api, err := a.Dial()
	if err != nil {
		return err
	}
	status, err := fetchStatus(ctx, a, api, s.genesis)
	if err != nil {
		return err
	}
	tx, err := signTransaction(status, key, actions)
	if err != nil {
		return err
	}
	res, err := submitTx(ctx, api, tx, s.wait)
	if err != nil {
		return err
	}
	if err := showSent(a, res); err != nil || res.Height != 0 || s.wait <= 0 {
		return err
	}
	return explainPending(core.Exitf(core.ExitTimeout, "the transaction is not in a block after %s", s.wait), tx)
}

// explainPending adds to err that tx may yet be executed. A repeated command would sign another transaction, and the
// ledger would execute both.
func explainPending(err error, tx []byte) error {
	t, decodeErr := verify.DecodeTransaction(tx)
	if decodeErr != nil {
		return errors.Join(err, decodeErr)
	}
	return core.ExplainOutcome(err,
		fmt.Sprintf("transaction %x may still be included and executed, up to block %d", t.ID, t.Body.ValidUntil),
		fmt.Sprintf("before you repeat the command, look it up with: shardy ledger tx %x", t.ID))
}

// isRefusal reports whether err means that the orchestrator has not accepted a transaction.
func isRefusal(err error) bool { return core.ExitCode(err) == core.ExitRefused }

// fetchStatus returns the status of the orchestrator's ledger. If there is a trusted genesis, the
// ledger must match it.
func fetchStatus(ctx context.Context, a *core.App, api *core.Client, genesis string) (*operatorv1.GetLedgerResponse, error) {
	status, err := api.GetLedger(ctx, &operatorv1.GetLedgerRequest{})
	if err != nil {
		return nil, err
	}
	root, err := trustedGenesis(ctx, a, api, genesis)
	if err != nil {
		return nil, err
	}
	if root != nil && (!bytes.Equal(status.Genesis, root.Hash[:]) || status.ChainId != root.State.Chain()) {
		return nil, core.Exitf(core.ExitRefused, "the orchestrator's ledger %s has genesis %x, not %x", status.ChainId, status.Genesis, root.Hash)
	}
	return status, nil
}

// signTransaction returns a signed, encoded transaction that is valid for at most
// maxValidityBlocks.
func signTransaction(status *operatorv1.GetLedgerResponse, key ed25519.PrivateKey, actions []*ledgerv1.Action) ([]byte, error) {
	salt := make([]byte, 16)
	rand.Read(salt) // never fails
	tx := ledger.Sign(&ledgerv1.Transaction{
		ChainId: status.ChainId, Sender: core.PublicKey(key), Salt: salt,
		ValidUntil: status.Height + min(max(status.GetParams().GetWindowBlocks(), 1), maxValidityBlocks), Actions: actions,
	}, key)
	if _, err := ledger.Check(status.ChainId, tx); err != nil {
		return nil, core.Usagef("%w", err)
	}
	return tx, nil
}

// submitTx submits tx repeatedly until it is in a block or wait has elapsed. Submitting is
// idempotent.
func submitTx(ctx context.Context, c *core.Client, tx []byte, wait time.Duration) (*operatorv1.SubmitTransactionResponse, error) {
	end := time.Now().Add(wait)
	for accepted := false; ; accepted = true {
		left := max(time.Until(end), 0)
		res, err := c.SubmitTransaction(ctx, &operatorv1.SubmitTransactionRequest{
			Transaction: tx, WaitMs: uint32(min(left, maxWaitPerRequest).Milliseconds()),
		})
		if err != nil && (accepted || !isRefusal(err)) {
			return nil, explainPending(err, tx)
		}
		if err != nil || res.Height != 0 || left <= maxWaitPerRequest {
			return res, err
		}
	}
}

// A receiptError reports that a transaction was included in a block but failed.
type receiptError struct{ receipt *ledgerv1.Receipt }

// FailureReason returns the receipt's code, for example INSUFFICIENT_BALANCE.
func (e *receiptError) FailureReason() string {
	return strings.ToUpper(core.EnumName(e.receipt.GetCode()))
}

func (e *receiptError) Error() string {
	text := "transaction failed: " + e.FailureReason()
	if d := e.receipt.GetDetail(); d != "" {
		text += ": " + d
	}
	if n := e.receipt.GetAction(); n > 0 {
		text += fmt.Sprintf(" (action %d)", n)
	}
	return text
}

// receiptFailure returns the error for a failed receipt, or nil for a successful one.
func receiptFailure(r *ledgerv1.Receipt) error {
	if r.GetCode() == ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
		return nil
	}
	return core.Exitf(core.ExitRefused, "%w", &receiptError{r})
}

func showSent(a *core.App, res *operatorv1.SubmitTransactionResponse) (err error) {
	block := "none yet"
	if res.Height != 0 {
		block = fmt.Sprint(res.Height)
	}
	result := ""
	if res.Receipt != nil {
		result = core.EnumName(res.Receipt.Code)
	}
	if a.JSON {
		err = a.PrintMessage(res)
	} else {
		err = a.PrintFields("transaction", core.Hex(res.Id), "block", block, "result", result)
	}
	if err != nil || res.Height == 0 {
		return err
	}
	return receiptFailure(res.Receipt)
}

func ledgerStake(a *core.App) *cobra.Command {
	return amountCommand(a, &cobra.Command{
		Use: "stake AMOUNT", Short: "Raise your stake to AMOUNT, using funds from your balance",
		Long: "Raise the stake of the signing key to AMOUNT, using funds from its balance. A stake that is already that high is left\n" +
			"unchanged, so the command is safe to repeat.\n\n" +
			core.AmountHelp,
		Example: "  shardy ledger stake 20000 --key /var/lib/shardy",
	}, (*txFlags).addFlags, stakeAction)
}

func stakeAction(text string) (*ledgerv1.Action, error) {
	n, err := core.ParsePositiveAmount("stake", text)
	return &ledgerv1.Action{Kind: &ledgerv1.Action_StakeSet{StakeSet: &ledgerv1.StakeSet{Stake: n}}}, err
}

func unstakeAction(text string) (*ledgerv1.Action, error) {
	n, err := core.ParsePositiveAmount("amount", text)
	return &ledgerv1.Action{Kind: &ledgerv1.Action_Unstake{Unstake: &ledgerv1.Unstake{Amount: n}}}, err
}

// unstakeHelp is the part of the help text that both unstake commands share.
const unstakeHelp = "Unlike in stake, AMOUNT is a difference, not the new total. It returns to the\n" +
	"balance after the unbonding period, which is 604,800 blocks (a week or more) by default.\n\n" + core.AmountHelp

func ledgerUnstake(a *core.App) *cobra.Command {
	return amountCommand(a, &cobra.Command{
		Use: "unstake AMOUNT", Short: "Withdraw AMOUNT from your stake; it is released after the unbonding period",
		Long: "Withdraw AMOUNT from your stake. " + unstakeHelp, Example: "  shardy ledger unstake 12.5 --key /var/lib/shardy",
	}, (*txFlags).addFlags, unstakeAction)
}

func ledgerTransfer(a *core.App) *cobra.Command {
	var s txFlags
	c := &cobra.Command{
		Use: "transfer TO AMOUNT", Short: "Transfer funds to another account", Args: cobra.ExactArgs(2),
		Long: "Transfer funds to another account. TO is a full public key in hex or base64, a key file or a data directory. A key\n" +
			"prefix is not accepted.\n\n" +
			core.AmountHelp,
		Example: "  shardy ledger transfer 9f3c8a51e07d44b2c6a90b1f5e7d3c28aa41f06be9d25c7780134e5f6a7b8c9d 12.5 --key /var/lib/shardy",
		RunE: runAction(a, &s, func(_ context.Context, args []string) (*ledgerv1.Action, error) {
			to, err := core.LoadPublicKey("recipient", args[0])
			if err != nil {
				return nil, err
			}
			n, err := core.ParsePositiveAmount("amount", args[1])
			return &ledgerv1.Action{Kind: &ledgerv1.Action_Transfer{Transfer: &ledgerv1.Transfer{To: to, Amount: n}}}, err
		}),
	}
	s.addFlags(c)
	return c
}

func ledgerUnjail(a *core.App) *cobra.Command {
	var s txFlags
	c := &cobra.Command{
		Use: "unjail", Short: "Release your account from the jail that repeated wrong results lead to", Args: cobra.NoArgs, Example: "  shardy ledger unjail --key worker.key",
		Long: "Release your account from jail. By default, an account is jailed when a penalty for a wrong result leaves its\n" +
			"reputation below 25%. A jailed account earns no bonus for its stake and, if it is an orchestrator, cannot impose\n" +
			"penalties. It can be released after the jail period, which is 86,400 blocks (a day or more) by default.",
		RunE: runAction(a, &s, func(context.Context, []string) (*ledgerv1.Action, error) {
			return &ledgerv1.Action{Kind: &ledgerv1.Action_Unjail{Unjail: &ledgerv1.Unjail{}}}, nil
		}),
	}
	s.addFlags(c)
	return c
}
