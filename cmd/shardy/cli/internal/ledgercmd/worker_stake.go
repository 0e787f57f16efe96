package ledgercmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

func workerKeyFlag(c *cobra.Command, to *string) {
	c.Flags().StringVar(to, "key-file", cmdline.WorkerKeyFile(),
		"file with the worker's private key, which is its identity")
}

// addWorkerFlags adds the flags for a transaction that is signed with the worker's key.
func (s *txFlags) addWorkerFlags(c *cobra.Command) {
	workerKeyFlag(c, &s.key)
	s.addCommonFlags(c)
}

// WorkerCommands returns the subcommands of "shardy worker" that use the ledger.
func WorkerCommands(a *core.App) []*cobra.Command {
	return []*cobra.Command{workerStake(a), workerUnstake(a), workerBalance(a), workerReceipts(a)}
}

func workerStake(a *core.App) *cobra.Command {
	return amountCommand(a, &cobra.Command{
		Use: "stake AMOUNT", Short: "Raise this worker's stake to AMOUNT, using funds from its balance",
		Long: "Raise this worker's stake to AMOUNT. A higher stake increases both the worker's rewards and its penalty for a wrong\n" +
			"result. A stake that is already that high is left unchanged.\n\n" +
			core.AmountHelp,
		Example: "  shardy worker stake 50",
	}, (*txFlags).addWorkerFlags, stakeAction)
}

func workerUnstake(a *core.App) *cobra.Command {
	return amountCommand(a, &cobra.Command{
		Use: "unstake AMOUNT", Short: "Withdraw AMOUNT from this worker's stake; it is released after the unbonding period",
		Long: "Withdraw AMOUNT from this worker's stake. " + unstakeHelp, Example: "  shardy worker unstake 12.5",
	}, (*txFlags).addWorkerFlags, unstakeAction)
}

func workerBalance(a *core.App) *cobra.Command {
	var file, genesis string
	c := &cobra.Command{
		Use:     "balance",
		Short:   "Show this worker's account on the ledger",
		Args:    cobra.NoArgs,
		Example: "  shardy worker balance --genesis lab.genesis",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			key, err := core.LoadSigner(file)
			if err != nil {
				return err
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			return showBalance(ctx, a, api, core.PublicKey(key), genesis)
		}),
	}
	workerKeyFlag(c, &file)
	genesisFlag(c, &genesis)
	return c
}
