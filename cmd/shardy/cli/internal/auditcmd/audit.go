package auditcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/audit"
)

func Command(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "audit", Short: "Check an orchestrator's log against the rules it was decided by"}
	c.AddCommand(auditReplay(a), auditExplain(a), auditBundle(a), auditCheck(a), auditWhatIf(a))
	c.AddCommand(treeCommands(a)...)
	return c
}

func auditReplay(a *core.App) *cobra.Command {
	var from logcmd.Flags
	var skip bool
	c := &cobra.Command{
		Use: "replay", Short: "Decide every recorded command again and compare", Args: cobra.NoArgs,
		Long: "Replay folds every stream of a log, decides every recorded command again with the rules that decided it,\n" +
			"compares the facts, and verifies the stored evidence. It also holds the log as a whole to what every run must keep:\n" +
			"a job ends once, a slot is in one worker's hands, a result is paid once, and who lost a shard writes no more.",
		Example: "  shardy audit replay --data-dir /var/lib/shardy --json",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			r, err := replay(ctx, from, skip)
			if err != nil {
				return err
			}
			if a.JSON {
				err = a.PrintJSON(r)
			} else {
				err = showReport(a, r)
			}
			if err == nil && !r.Clean() {
				err = core.Exitf(core.ExitFailed, "%d divergences, %d commands undecidable", r.Divergences, r.Undecidable)
			}
			return err
		}),
	}
	from.AddFlags(c)
	c.Flags().BoolVar(&skip, "skip-evidence", false, "do not verify signatures and content")
	return c
}

// replay audits a whole log. Content is looked at where it is.
func replay(ctx context.Context, from logcmd.Flags, skip bool) (r audit.Report, err error) {
	log, err := openForAudit(ctx, &from)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	_, atomic := log.Log.(events.Atomic)
	opts := audit.Options{SkipEvidence: skip, Unfenced: !atomic}
	if !skip {
		opts.Blobs = log.Blobs
	}
	return audit.Replay(ctx, log, opts)
}

func showReport(a *core.App, r audit.Report) error {
	verdict := "clean: every fact follows from its command"
	if !r.Clean() {
		verdict = fmt.Sprintf("%d divergences, %d commands undecidable", r.Divergences, r.Undecidable)
	}
	e, h := r.Evidence, r.History
	err := a.PrintFields("verdict", verdict, "read", fmt.Sprintf("%d events of %d streams, %d commands", r.Events, r.Streams, r.Commands),
		"speed", fmt.Sprintf("%.0f events/s, %.2f s", r.EventsPerS, r.Seconds),
		"evidence", fmt.Sprintf("%d signatures, %d results without one, %d checksums, %d placements, %d blobs%s",
			e.Attestations, e.Unattested, e.Checksums, e.Placements, e.Blobs, drawsText(e.Draws)),
		"history", fmt.Sprintf("%d jobs accepted: %d ended, %d dead letters, %d open; %d shards taken over, %d late writes",
			h.Jobs, h.Ended, h.Dead, h.Open, h.Takeovers, h.LateWrites))
	for _, d := range r.Found {
		if err == nil {
			err = a.PrintLine("%s", d)
		}
	}
	return err
}

// drawsText tells of draws where there are allowances.
func drawsText(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", %d draws", n)
}
