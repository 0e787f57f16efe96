package workcmd

import (
	"context"
	"encoding/json"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func addOutputFlags(f *submit.OutputOptions, c *cobra.Command, defaultTo, usage string) {
	core.OutputOrDirFlag(c, &f.To, "output", "o", defaultTo, usage, func() bool { return f.ToDir() })
	addHeaderOnceFlag(c, &f.HeaderOnce)
	c.Flags().BoolVar(&f.Files, "files", false, "write each output into the directory --output, under the name of its input file, as run --split files does")
	c.Flags().BoolVar(&f.Archives, "output-files", false, "unpack each output of a program that ran with --output-files into a subdirectory of --output")
}

func pipelineOutput(a *core.App) *cobra.Command {
	var output submit.OutputOptions
	var follow, partial, waitForCheck bool
	c := &cobra.Command{
		Use: "output PIPELINE", Short: "Download the outputs of the last stage", Args: cobra.ExactArgs(1),
		Example: "  shardy pipeline output 01k9x2 --output image.raw\n  shardy pipeline output 01k9x2 --partial --output verified.txt",
		RunE: core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
			if err := output.Check(); err != nil {
				return err
			}
			if res, _ := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id}); res.GetPipeline().GetHasTable() {
				a.Logf("these outputs lack their parameters; for the sweep's table: %s", submit.TableCommand(a.Workspace(), id))
			}
			if follow || waitForCheck {
				_, stop := explainPipelineWaits(ctx, a, api, id)
				defer stop()
			}
			defer a.Waiting("the rest of the pipeline's output")()
			download := submit.Download{Pipeline: id, Output: output, Follow: follow, Partial: partial, WaitForCheck: waitForCheck}
			checks, err := download.Write(ctx, a.Workspace(), Remote(a, api))
			if partial && err == nil || !partial && core.Reason(err) == "UNENDED" {
				explainIncomplete(ctx, a, api, id, partial)
			}
			if err != nil || !a.JSON || checks.Statement == "" {
				return err
			}
			if output.To != "-" && output.To != "" {
				return a.PrintJSON(checks)
			}
			line, _ := json.Marshal(checks) // It has only strings, a time and valid JSON.
			a.LogLine(string(line))         // The output has taken stdout.
			return nil
		}),
	}
	addOutputFlags(&output, c, "-", "file to write, - for stdout")
	c.Flags().BoolVar(&follow, "follow", false, "if the pipeline is still running, write its output as it is verified")
	c.Flags().BoolVar(&waitForCheck, "wait-for-check", false, "like --follow, but wait for the referee's first check even if that needs hours more")
	c.Flags().BoolVar(&partial, "partial", false, "if the pipeline has failed or was cancelled, write the verified outputs of the stage that it reached")
	return c
}

// explainIncomplete says what a download has of a pipeline that has not completed, or which flag it lacks.
func explainIncomplete(ctx context.Context, a *core.App, api *core.Client, id string, partial bool) {
	res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: id})
	switch p := res.GetPipeline(); {
	case err != nil || p.State == operatorv1.PipelineState_PIPELINE_STATE_COMPLETED || submit.IsUnchecked(p):
	case partial:
		a.Logf("the output is incomplete: it has the verified chunks of stage %d of %d", p.Stage+1, p.Stages)
	case p.State == operatorv1.PipelineState_PIPELINE_STATE_RUNNING:
		a.Logf("--follow waits for the output of a running pipeline")
	default:
		a.Logf("--partial downloads the verified outputs of a pipeline that has failed or was cancelled")
	}
}

func addHeaderOnceFlag(c *cobra.Command, to *bool) {
	c.Flags().BoolVar(to, "header-once", false, "treat the first line (CSV record) of each chunk's output as a header, and write it only once; fails if the headers differ")
}
