package auditcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/transparency"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func auditExplain(a *core.App) *cobra.Command {
	var from logcmd.Flags
	c := &cobra.Command{
		Use: "explain JOB|PIPELINE", Short: "Explain a job's verdict, or how well a pipeline was checked", Args: cobra.ExactArgs(1),
		Long: "Explain how a job's verdict was reached: its submitter, the worker and outcome of each attempt, the votes, the rule\n" +
			"that decided, and any contradicted workers. The explanation also states what was verified and what is not proven.\n\n" +
			"For a pipeline, give its statement. With the log, also repeat its draws and compare its claims with its jobs.\n\n" +
			"With --data-dir, --log or --backup, the log is read directly. Otherwise the explanation is requested from the orchestrator.",
		Example: "  shardy audit explain 01k9x2\n  shardy audit explain 01k9x2 --data-dir /var/lib/shardy --json",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			story, err := explain(ctx, a, from, args[0])
			if isUnknownID(err) {
				if other := showPipeline(ctx, a, from, args[0]); !isUnknownID(other) {
					return other
				}
			}
			if err != nil {
				return err
			}
			if a.JSON {
				err = a.PrintMessage(story)
			} else {
				err = a.PrintLines(audit.Tell(story)...)
			}
			if n := story.GetEvidence().GetFaultCount(); err == nil && n > 0 {
				err = core.Exitf(core.ExitFailed, "the job's records have %d faults", n)
			}
			return err
		}),
	}
	from.AddFlags(c)
	from.AddBackupFlag(a, c)
	return c
}

func isUnknownID(err error) bool {
	return errors.Is(err, events.ErrNotFound) || core.ExitCode(err) == core.ExitNotFound
}

// explain returns the history of a job, from the log that the flags select or else from the
// orchestrator.
func explain(ctx context.Context, a *core.App, from logcmd.Flags, text string) (story *auditv1.Story, err error) {
	if !from.IsSet() {
		return fetchExplanation(ctx, a, text)
	}
	log, err := openForAudit(ctx, &from, backup.ReplicaConfig{})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	id, err := log.jobID(ctx, text)
	if err == nil {
		story, err = audit.Explain(ctx, log, id)
	}
	if !isUnknownID(err) {
		return story, err
	}
	if horizon, _ := transparency.ReadHorizon(ctx, log); horizon != nil { // The error is right without the addition.
		err = fmt.Errorf("%w; it may have been dropped, because the history is %s", err, horizon)
	}
	return nil, err
}

// fetchExplanation requests the history of a job from the orchestrator.
func fetchExplanation(ctx context.Context, a *core.App, text string) (*auditv1.Story, error) {
	api, err := a.Dial()
	if err != nil {
		return nil, err
	}
	id, err := api.ResolveJob(ctx, text)
	if err != nil {
		return nil, err
	}
	res, err := api.ExplainVerdict(ctx, &operatorv1.ExplainVerdictRequest{Id: id})
	if err != nil {
		return nil, err
	}
	return res.Story, nil
}
