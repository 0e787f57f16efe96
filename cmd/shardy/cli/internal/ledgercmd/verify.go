package ledgercmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/mesh/verify"
)

func ledgerVerify(a *core.App) *cobra.Command {
	var genesis string
	var from uint64
	var at []string
	c := &cobra.Command{
		Use: "verify", Short: "Download and verify the whole ledger, or compare several orchestrators", Args: cobra.NoArgs,
		Long: "Download every block and verify it as a full node does: check its link to the previous block, the validators'\n" +
			"signatures, and the root and signatures of its transactions, then execute the transactions and check the roots of the\n" +
			"results and the state.\n\n" +
			"If the first blocks have been pruned, or with --from-height, transactions cannot be executed. Only links, certificates,\n" +
			"transactions and the root of the results are then verified, and the output says so.\n\n" +
			"With two or more --at flags, compare the orchestrators' blocks at a common height instead. If they have forked, both\n" +
			"certificates are shown.",
		Example: "  shardy ledger verify --genesis lab.genesis\n  shardy ledger verify --at http://a.example:7420 --at http://b.example:7420",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			if len(at) > 0 {
				return compareLedgers(ctx, a, at, genesis)
			}
			return verifyLedger(ctx, a, genesis, from)
		}),
	}
	genesisFlag(c, &genesis)
	c.Flags().Uint64Var(&from, "from-height", 0, "start at this block height, without executing transactions")
	c.Flags().StringArrayVar(&at, "at", nil, "API address of an orchestrator to compare (give it at least twice)")
	return c
}

func verifyLedger(ctx context.Context, a *core.App, genesis string, from uint64) error {
	api, err := a.Dial()
	if err != nil {
		return err
	}
	status, err := fetchStatus(ctx, a, api, genesis)
	if err != nil {
		return err
	}
	root, trusted, err := trustedOrFetchedGenesis(ctx, a, api, genesis)
	if err != nil {
		return err
	}
	r, err := verify.VerifyChain(ctx, api, root, status, from)
	r.Trusted = trusted
	if err != nil {
		return err
	}
	if a.JSON {
		err = a.PrintJSON(r)
	} else {
		err = showChain(a, r)
	}
	if err == nil && r.Bad != nil {
		err = core.Exitf(core.ExitFailed, "block %d is invalid: %s", r.Bad.Height, r.Bad.Reason)
	}
	return err
}

func showChain(a *core.App, r verify.ChainReport) error {
	verdict := "good: every block is linked and certified, and was re-executed"
	switch {
	case r.Bad != nil:
		verdict = fmt.Sprintf("BAD from block %d %s: %s", r.Bad.Height, r.Bad.Hash, r.Bad.Reason)
	case r.Pruned && r.From == r.LowHeight:
		verdict = fmt.Sprintf("good from block %d: links, certificates, transactions and results verified; earlier blocks are pruned, so nothing was executed", r.From)
	case !r.Executed:
		verdict = fmt.Sprintf("good from block %d: links, certificates, transactions and results verified; not executed", r.From)
	}
	genesis := r.Genesis
	if !r.Trusted {
		genesis += " (as reported by the orchestrator: use --genesis to give one that you trust)"
	}
	return a.PrintFields("verdict", verdict, "chain", r.ChainID, "genesis", genesis,
		"blocks", fmt.Sprintf("%d, from %d to %d", r.Blocks, r.From, r.Height),
		"transactions", fmt.Sprintf("%d, %d of them failed", r.Transactions, r.Failed),
		"signatures", r.Signatures, "read", core.FormatBytes(uint64(r.Bytes)), "last block", r.Hash, "state", r.State,
		"took", fmt.Sprintf("%.2f s, %.2f s of CPU time", r.Seconds, r.CPUSeconds))
}
