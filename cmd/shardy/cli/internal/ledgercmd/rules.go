package ledgercmd

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// switchWarning is shown whenever a switch of the rules is proposed, approved or submitted.
const switchWarning = "Upgrade every orchestrator of the ledger first. One that does not know these rules refuses the block with the\n" +
	"switch, and neither votes nor pays until it is upgraded. Workers and clients keep working. A switch cannot be undone."

func ledgerRules(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "rules", Short: "Switch the ledger to the latest rules with the approval of a quorum of validators",
		Long: "Version 1 of the rules pays each job separately. Version 2 pays each worker once for many jobs. New ledgers start with\n" +
			"version 2, and shardy ledger status shows the version in force. To switch, write a proposal file with propose, have a\n" +
			"quorum of the current validators sign it with approve, and send it to the ledger with submit.\n\n" + switchWarning,
	}
	c.AddCommand(rulesPropose(a), petitionApprove(a, "rules", isRules), petitionSubmit(a, "rules", isRules))
	return c
}

func isRules(p *operatorv1.Petition) bool { return p.GetRules() != nil }

func rulesPropose(a *core.App) *cobra.Command {
	var to, genesis string
	c := &cobra.Command{
		Use: "propose", Short: "Write a proposal to switch to the latest rules", Args: cobra.NoArgs,
		Example: "  shardy ledger rules propose -o switch.pb",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			status, err := fetchStatus(ctx, a, api, genesis)
			if err != nil {
				return err
			}
			switch {
			case status.Rules == 0:
				return core.Exitf(core.ExitRefused, "the orchestrator does not know version %d of the rules; upgrade it first", ledger.LatestRules)
			case ledger.Rules(status.Rules) >= ledger.LatestRules:
				return core.Exitf(core.ExitRefused, "the ledger already has version %d of the rules", status.Rules)
			}
			body, err := proto.Marshal(&ledgerv1.RulesChangeBody{Version: uint32(ledger.LatestRules)})
			if err != nil {
				return err
			}
			return writePetition(ctx, a, to, &operatorv1.Petition{
				ChainId: status.ChainId, What: &operatorv1.Petition_Rules{Rules: &ledgerv1.RulesChange{Body: body}},
			})
		}),
	}
	core.OutputFlag(c, &to, "output", "o", "", "output file, or - for stdout")
	genesisFlag(c, &genesis)
	requireFlags(c, "output")
	return c
}
