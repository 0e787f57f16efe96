package ledgercmd

import (
	"bytes"
	"context"
	"fmt"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/mesh/verify"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// compareLedgers compares the blocks of several orchestrators at the greatest height that all of
// them have reached.
func compareLedgers(ctx context.Context, a *core.App, addresses []string, genesis string) error {
	if len(addresses) < 2 {
		return core.Usagef("--at: give at least two orchestrators")
	}
	peers := make([]verify.Peer, len(addresses))
	c := verify.Comparison{Agree: true}
	for i, text := range addresses {
		clean, err := cmdline.CleanAddress(text)
		if err != nil {
			return err
		}
		// Send no token. The configured token is for one orchestrator and must not leak to the
		// others, and the ledger API is public.
		api := core.DialAt("", clean)
		p := verify.Peer{Address: clean, Source: api}
		p.Status, err = api.GetLedger(ctx, &operatorv1.GetLedgerRequest{})
		if err != nil {
			return fmt.Errorf("%s: %w", clean, err)
		}
		p.Genesis, c.Trusted, err = trustedOrFetchedGenesis(ctx, a, api, genesis)
		if err != nil {
			return fmt.Errorf("%s: %w", clean, err)
		}
		peers[i] = p
		if root := peers[0].Genesis; root.Hash != p.Genesis.Hash || !bytes.Equal(p.Status.Genesis, root.Hash[:]) {
			return core.Exitf(core.ExitRefused, "%s serves a different ledger: it has genesis %x, not %x",
				p.Address, p.Status.Genesis, root.Hash)
		}
		if i == 0 || p.Status.Height < c.Height {
			c.Height = p.Status.Height
		}
	}
	root := peers[0].Genesis
	c.ChainID, c.Genesis = root.State.Chain(), core.Hex(root.Hash[:])
	err := c.Compare(ctx, peers)
	if err != nil {
		return err
	}
	if a.JSON {
		err = a.PrintJSON(c)
	} else {
		err = showComparison(a, c)
	}
	if err == nil && !c.Agree {
		err = core.Exitf(core.ExitFailed, "the orchestrators do not agree")
	}
	return err
}

func showComparison(a *core.App, c verify.Comparison) error {
	verdict := fmt.Sprintf("the orchestrators agree on block %d", c.Height)
	switch {
	case c.Fork != nil:
		verdict = fmt.Sprintf("FORK at block %d: two different blocks at the same height", c.Fork.Height)
	case !c.Agree:
		verdict = "an orchestrator served a block that fails verification"
	}
	err := a.PrintFields("verdict", verdict, "chain", c.ChainID, "genesis", c.Genesis)
	if err != nil {
		return err
	}
	a.PrintBlankLine()
	err = a.PrintTable("ORCHESTRATOR LAST BLOCK STATE SIGNED PROBLEM", func(row func(...any)) {
		for _, p := range c.Peers {
			row(p.At, p.Last, p.Hash[:16], p.State[:16], fmt.Sprintf("%d/%d", len(p.Signers), p.Validators), p.Problem)
		}
	})
	if err != nil || c.Fork == nil {
		return err
	}
	for _, s := range c.Fork.Sides {
		a.PrintBlankLine()
		pairs := []any{"at", s.At, "block", s.Hash, "proposer", s.Proposer, "time", core.FormatTime(s.TimeUs)}
		for _, key := range s.Signers {
			pairs = append(pairs, "signed by", key)
		}
		if err := a.PrintFields(append(pairs, "problem", s.Problem, "header", s.Header,
			"certificate", s.Certificate)...); err != nil {
			return err
		}
	}
	pairs := []any{}
	for _, key := range c.Fork.SignedBoth {
		pairs = append(pairs, "signed both", key)
	}
	if c.Fork.SameView && len(c.Fork.SignedBoth) > 0 {
		pairs = append(pairs, "offence", "equivocation: two votes for the same height and view")
	}
	a.PrintBlankLine()
	return a.PrintFields(pairs...)
}
