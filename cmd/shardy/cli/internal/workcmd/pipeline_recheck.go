package workcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func pipelineRecheck(a *core.App) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use:   "recheck [PIPELINE]",
		Short: "Repair completed pipelines that rest on workers which were caught or banned later",
		Long: "Have other workers compute the chunks of those workers again, repeat the later stages if an output changes, and take\n" +
			"a new sample. Without an argument, do that for every such pipeline. Download the outputs again afterwards.",
		Example: "  shardy pipeline recheck --dry-run\n  shardy pipeline recheck 01k9x2",
		Args:    cobra.MaximumNArgs(1),
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false, "only list the pipelines")
	c.RunE = a.RunE(func(ctx context.Context, args []string) error {
		api, err := a.Dial()
		if err != nil {
			return err
		}
		pipelines, err := pipelinesToRecheck(ctx, api, args)
		if err != nil {
			return err
		}
		if !dryRun {
			err = recheck(ctx, a, api, pipelines, len(args) > 0)
		}
		row := func(p *operatorv1.Pipeline) []any {
			return []any{p.Id, p.Name, p.Tenant, p.SuspectChunks, submit.StatementOf(p)}
		}
		return errors.Join(err, core.PrintList(a, "pipelines", pipelines, "", "ID NAME TENANT SUSPECT STATEMENT", row))
	})
	return c
}

// pipelinesToRecheck returns the named pipeline, or all that have suspect chunks.
func pipelinesToRecheck(ctx context.Context, api *core.Client, args []string) (found []*operatorv1.Pipeline, err error) {
	if len(args) > 0 {
		id, err := api.ResolvePipeline(ctx, args[0])
		if err != nil {
			return nil, err
		}
		res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id})
		return []*operatorv1.Pipeline{res.GetPipeline()}, err
	}
	req := &operatorv1.ListPipelinesRequest{State: operatorv1.PipelineState_PIPELINE_STATE_COMPLETED}
	for more := true; more; more = req.PageToken != "" {
		page, err := api.ListPipelines(ctx, req)
		if err != nil {
			return nil, err
		}
		req.PageToken = page.NextPageToken
		for _, p := range page.Pipelines {
			res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: p.Id})
			if err != nil {
				return nil, err
			}
			if res.Pipeline.GetSuspectChunks() > 0 {
				found = append(found, res.Pipeline)
			}
		}
	}
	return found, nil
}

// recheck runs all the pipelines at once, and replaces each by its last state.
func recheck(ctx context.Context, a *core.App, api *core.Client, pipelines []*operatorv1.Pipeline, named bool) error {
	errs := make([]error, len(pipelines))
	for i, p := range pipelines {
		if p.Deleted != nil && !named { // It stays on the list for ever, so it must not fail every later call.
			a.Workspace().Warn("pipeline " + p.Id + " is deleted and cannot be repaired: submit it again if you use its output")
			continue
		}
		_, errs[i] = api.ResumePipeline(ctx, &operatorv1.ResumePipelineRequest{Id: p.Id, Recheck: true})
	}
	for i, before := range pipelines {
		var after *operatorv1.Pipeline
		if errs[i] == nil && before.Deleted == nil {
			after, errs[i] = Remote(a, api).Progress.Pipeline(before.Id, 0, "").Wait(ctx)
		}
		pipelines[i] = cmp.Or(after, before)
		if n := int(after.GetSample().GetWrong()) - int(before.Sample.GetWrong()); n > 0 {
			a.Workspace().Warn(fmt.Sprintf("pipeline %s had %s: repeat its command, or run %s", before.Id,
				phrase.Count(n, "wrong result"), a.Workspace().CommandLine("pipeline output %s -o FILE", before.Id)))
		}
	}
	return errors.Join(errs...)
}
