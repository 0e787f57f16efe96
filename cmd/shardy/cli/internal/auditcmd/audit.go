package auditcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/audit"
)

// Command returns the "shardy audit" command.
func Command(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "audit", Short: "Verify an orchestrator's event log and the verdicts in it"}
	c.AddCommand(auditReplay(a), auditExplain(a), auditBundle(a), auditCheck(a), auditWhatIf(a))
	c.AddCommand(treeCommands(a)...)
	return c
}

func auditReplay(a *core.App) *cobra.Command {
	var from logcmd.Flags
	var skip bool
	c := &cobra.Command{
		Use: "replay", Short: "Replay every recorded command and compare the outcome with the log", Args: cobra.NoArgs,
		Long: "Replay every stream of an event log: decide each recorded command again under the rules that applied at the time,\n" +
			"compare the resulting events with the recorded ones, and verify the stored evidence.\n\n" +
			"Replay also checks invariants across the whole log: a job ends once, a slot is assigned to one worker at a time, a\n" +
			"result is paid once, and a cluster member that has lost a shard no longer writes to it.",
		Example: "  shardy audit replay --data-dir /var/lib/shardy --json\n  shardy audit replay --backup /mnt/backups/shardy",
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
	from.AddBackupFlag(a, c)
	c.Flags().BoolVar(&skip, "skip-evidence", false, "do not verify signatures or stored content")
	return c
}

// replay decides every recorded command of a log again and compares the outcome with the recorded
// events. If skip is set, it verifies neither signatures nor stored content. Content is also left
// unverified if there is no blob store.
func replay(ctx context.Context, from logcmd.Flags, skip bool) (r audit.Report, err error) {
	log, err := openForAudit(ctx, &from, backup.ReplicaConfig{Content: !skip, AllUses: true})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	_, atomic := log.Log.(events.Atomic)
	opts := audit.Options{SkipEvidence: skip, Unfenced: !atomic && log.replica == nil}
	if !skip {
		opts.Blobs = log.Blobs
	}
	return audit.Replay(ctx, log, opts)
}

func showReport(a *core.App, r audit.Report) error {
	verdict := "clean: every event follows from its command"
	if !r.Clean() {
		verdict = fmt.Sprintf("%d divergences, %d commands undecidable", r.Divergences, r.Undecidable)
	}
	if r.UnknownStream != "" {
		verdict += fmt.Sprintf("; the stream %q has Shardy's events, from a newer release or copied by another application", r.UnknownStream)
	}
	e, h := r.Evidence, r.History
	err := a.PrintFields("verdict", verdict, "read", fmt.Sprintf("%d events in %d streams, %d commands", r.Events, r.Streams, r.Commands),
		"horizon", horizonText(r),
		"skipped", foreignText(r.Foreign),
		"speed", fmt.Sprintf("%.0f events/s, %.2f s", r.EventsPerS, r.Seconds),
		"evidence", fmt.Sprintf("%d signatures, %d unsigned results, %d checksums, %d placements, %d blobs%s",
			e.Attestations, e.Unattested, e.Checksums, e.Placements, e.Blobs, drawsText(e.Draws)),
		"samples", samplesText(e.Samples),
		"segments", segmentsText(e.Segments),
		"deleted", deletedText(e),
		"history", fmt.Sprintf("%d jobs accepted: %d ended, %d dead letters, %d open; %d shards taken over, %d late writes",
			h.Jobs, h.Ended, h.Dead, h.Open, h.Takeovers, h.LateWrites))
	if err == nil {
		err = a.PrintLines(retentionLines(r.Retention)...)
	}
	for _, s := range r.Statements {
		if err == nil {
			err = a.PrintLine("pipeline %s states: %s", s.Pipeline, s.Statement)
		}
	}
	for _, d := range r.Found {
		if err == nil {
			err = a.PrintLine("%s", d)
		}
	}
	return err
}

// horizonText says where the history begins, or returns "" if the horizon has never moved.
func horizonText(r audit.Report) string {
	var parts []string
	if r.Horizon != nil {
		parts = append(parts, r.Horizon.String())
	}
	if n := r.Evidence.DroppedJobs; n > 0 {
		parts = append(parts, phrase.Count(int64(n), "reference")+" to dropped jobs not checked")
	}
	if r.VerifiedDrops > 0 {
		parts = append(parts, phrase.Count(int64(r.VerifiedDrops), "drop")+" compared with the dropped events")
	}
	return strings.Join(parts, "; ")
}

// samplesText describes the evidence for the pipelines' statements, or returns "" if none has a sample.
func samplesText(e audit.SampleEvidence) string {
	if e.Pipelines == 0 {
		return ""
	}
	return phrase.Count(int(e.Pipelines), "pipeline") + ": " + e.String()
}

// segmentsText describes the verified segments, or returns "" for zero.
func segmentsText(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("%d compared with their jobs", n)
}

// deletedText describes the references to deleted content, or returns "" for zero.
func deletedText(e audit.Evidence) string {
	if e.Deleted == 0 {
		return ""
	}
	references := phrase.Count(int(e.Deleted), "reference")
	if e.Segments > 0 { // The list of deletions omits the cleanups of states.
		return references + " to states that were erased when they were no longer needed, or to other deleted content"
	}
	return references + " to content that was deleted (see `shardy deletion list`)"
}

// drawsText formats the number of verified draws as a suffix, or returns "" for zero. A draw is the
// random choice of whether the referee checks a job. Only jobs with an allowance (a bound on the
// rate of wrong results) have one.
func drawsText(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf(", %d draws", n)
}
