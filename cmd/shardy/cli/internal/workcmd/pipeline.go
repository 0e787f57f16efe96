package workcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// PipelineCommand returns "shardy pipeline".
func PipelineCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "pipeline", Short: "Submit and manage pipelines",
		Long: "A pipeline processes many chunks in one or more stages. Each stage runs a module, with one job per chunk, and later\n" +
			"stages read the outputs of the previous one. The commands run and infer also submit pipelines.",
	}
	c.AddCommand(pipelineSubmit(a), pipelineList(a), pipelineDescribe(a), pipelineWatch(a), pipelineCancel(a), pipelineOutput(a),
		pipelineTail(a), pipelineTable(a), pipelineFailures(a), pipelineResume(a), pipelineRecheck(a), pipelineDelete(a))
	return c
}

func pipelineList(a *core.App) *cobra.Command {
	var p core.Paging
	var state, tenant string
	c := &cobra.Command{
		Use: "list", Short: "List pipelines", Args: cobra.NoArgs, Example: "  shardy pipeline list --state running",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			s, err := submit.ParseEnum[operatorv1.PipelineState]("state", state)
			if err != nil {
				return err
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p, func(ctx context.Context, size uint32, token string) ([]*operatorv1.Pipeline, string, error) {
				res, err := api.ListPipelines(ctx, &operatorv1.ListPipelinesRequest{State: s, Tenant: tenant, PageSize: size, PageToken: token})
				return res.GetPipelines(), res.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return core.PrintList(a, "pipelines", rows, next, "ID STATE NAME TENANT STAGE DONE FAILED SUBMITTED", func(p *operatorv1.Pipeline) []any {
				return []any{
					p.Id, core.EnumName(p.State), p.Name, p.Tenant, fmt.Sprintf("%d/%d", p.Stage+1, p.Stages),
					fmt.Sprintf("%d/%d", p.Settled, p.Chunks), p.Failed, core.FormatTime(p.SubmittedUs),
				}
			})
		}),
	}
	p.AddFlags(c)
	c.Flags().StringVar(&state, "state", "", "filter by state: running, completed, failed or cancelled")
	c.Flags().StringVar(&tenant, "tenant", "", "filter by tenant")
	return c
}

func pipelineDescribe(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "describe PIPELINE", Short: "Show a pipeline", Args: cobra.ExactArgs(1), Example: "  shardy pipeline describe 01k9x2",
		RunE: core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
			res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id})
			if err != nil {
				return err
			}
			p := res.Pipeline
			if a.JSON {
				return a.PrintMessage(p)
			}
			err = a.PrintFields("pipeline", p.Id, "name", p.Name, "state", core.EnumName(p.State), "note", deletedText(p.Deleted), "tenant", p.Tenant, "pool", p.Pool,
				"stage", fmt.Sprintf("%d of %d", p.Stage+1, p.Stages), "chunks", fmt.Sprintf("%d of %s settled, %d failed", p.Settled, chunkTotal(p), p.Failed),
				"reused", phrase.Count(int(p.Reused), "chunk"), "submitted", core.FormatTime(p.SubmittedUs), "ended", core.FormatTime(p.EndedUs), "output", core.FormatBytes(p.OutputBytes), "detail", p.Detail,
				"bound", boundText(p), "estimate", p.Estimate, "statement", submit.StatementOf(p), "warning", p.SegmentWarning,
				"to resume", submit.ResumeCommand(ctx, a.Workspace(), Remote(a, api), p))
			if err != nil {
				return err
			}
			return printLongChunks(ctx, a, api, p)
		}),
	}
}

func boundText(p *operatorv1.Pipeline) string {
	if p.RequestedMaxWrongPerMillion == 0 {
		return ""
	}
	return fmt.Sprintf("%d wrong chunks per million requested", p.RequestedMaxWrongPerMillion)
}

func pipelineWatch(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "watch PIPELINE", Short: "Follow a pipeline until it ends", Args: cobra.ExactArgs(1),
		Example: "  shardy pipeline watch 01k9x2 --timeout 10m",
		RunE: core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
			advanced, stop := explainPipelineWaits(ctx, a, api, id)
			defer stop()
			var previous, previousVerified string
			var seen *operatorv1.Pipeline
			warned := false
			last, err := api.Wait(ctx, id, func(p *operatorv1.Pipeline) error {
				if a.JSON {
					return a.PrintMessage(p)
				}
				if p.SegmentWarning != "" && !warned {
					warned = true
					a.Workspace().Warn(p.SegmentWarning)
				}
				counts := fmt.Sprintf("%s  stage %d/%d  chunk %d/%s  %d failed",
					core.EnumName(p.State), p.Stage+1, p.Stages, p.Settled, chunkTotal(p), p.Failed)
				// A report does not count as an advance, because another replica may be waiting for a worker.
				if verified := counts + refereeProgress(p); verified != previousVerified || segmentsAdvanced(seen, p) {
					previousVerified = verified
					advanced()
				}
				seen = p
				line := counts + segmentProgress(p) + refereeProgress(p)
				if line == previous {
					return nil
				}
				previous = line
				return a.PrintLine("%s%s", line, latestOutput(ctx, api, p))
			})
			submit.LogStatement(a.Workspace(), last)
			return err
		}),
	}
}

func pipelineCancel(a *core.App) *cobra.Command {
	var reason string
	c := &cobra.Command{
		Use: "cancel PIPELINE", Short: "Cancel a pipeline and its open jobs", Args: cobra.ExactArgs(1),
		Example: "  shardy pipeline cancel 01k9x2 --reason 'wrong model' --yes",
		RunE: core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
			if err := a.Confirm("cancel pipeline %s and its open jobs", id); err != nil {
				return err
			}
			_, err := api.CancelPipeline(ctx, &operatorv1.CancelPipelineRequest{Id: id, Reason: reason})
			return ReportDone(a, err, id, "cancelled")
		}),
	}
	c.Flags().StringVar(&reason, "reason", "", "reason to record in the event log")
	return c
}
