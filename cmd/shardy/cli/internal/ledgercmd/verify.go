package ledgercmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/ledgerverify"
)

func ledgerVerify(a *core.App) *cobra.Command {
	var genesis string
	var from uint64
	var at []string
	c := &cobra.Command{
		Use: "verify", Short: "Fetch the whole ledger and verify it like a node does; or hold several orchestrators against each other", Args: cobra.NoArgs,
		Long: "Verify fetches every block and checks its link to the one before, the validators' signatures, the root and every\n" +
			"signature of its transactions, what comes out when they are executed, and the roots of results and state. Where the\n" +
			"first blocks are no longer kept, or with --from-height, it cannot execute: it then verifies links, certificates,\n" +
			"transactions and the root of the results, and says so.\n" +
			"With several --at it compares what orchestrators say of one height, and shows a fork with both certificates.",
		Example: "  shardy ledger verify --genesis lab.genesis\n  shardy ledger verify --at http://a.example:7420 --at http://b.example:7420",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			if len(at) > 0 {
				return compareLedgers(ctx, a, at, genesis)
			}
			return verifyLedger(ctx, a, genesis, from)
		}),
	}
	genesisFlag(c, &genesis)
	c.Flags().Uint64Var(&from, "from-height", 0, "begin with this block, without executing")
	c.Flags().StringArrayVar(&at, "at", nil, "API of an orchestrator to compare (twice or more)")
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
	r, err := ledgerverify.VerifyChain(ctx, api, root, status, from)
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
		err = core.Exitf(core.ExitFailed, "block %d is bad: %s", r.Bad.Height, r.Bad.Reason)
	}
	return err
}

func showChain(a *core.App, r ledgerverify.ChainReport) error {
	verdict := "good: every block follows, is agreed on, and was executed again"
	switch {
	case r.Bad != nil:
		verdict = fmt.Sprintf("BAD from block %d %s: %s", r.Bad.Height, r.Bad.Hash, r.Bad.Reason)
	case r.Pruned && r.From == r.LowHeight:
		verdict = fmt.Sprintf("good from block %d: links, certificates, transactions and results; blocks before it are pruned, so nothing was executed", r.From)
	case !r.Executed:
		verdict = fmt.Sprintf("good from block %d: links, certificates, transactions and results; not executed", r.From)
	}
	genesis := r.Genesis
	if !r.Trusted {
		genesis += " (as the orchestrator says: --genesis names one that you trust)"
	}
	return a.PrintFields("verdict", verdict, "chain", r.ChainID, "genesis", genesis,
		"blocks", fmt.Sprintf("%d, from %d to %d", r.Blocks, r.From, r.Height),
		"transactions", fmt.Sprintf("%d, %d of them failed", r.Transactions, r.Failed),
		"signatures", r.Signatures, "read", core.FormatBytes(uint64(r.Bytes)), "last block", r.Hash, "state", r.State,
		"took", fmt.Sprintf("%.2f s, %.2f s of processors", r.Seconds, r.CPUSeconds))
}
