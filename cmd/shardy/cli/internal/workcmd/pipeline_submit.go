package workcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/written"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func pipelineSubmit(a *core.App) *cobra.Command {
	var options submit.Options
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use: "submit FILE", Short: "Submit a pipeline that is defined in a JSON file", Args: cobra.ExactArgs(1),
		Long: "Submit a pipeline and print its ID. FILE is either a pipeline file that names local programs and input, which is\n" +
			"submitted as by \"shardy run FILE --detach\", or a SubmitPipelineRequest in protobuf JSON format (bytes are base64).",
		Example: "  shardy pipeline submit pipeline.json",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			data, err := a.Workspace().ReadInput(args[0], submit.MaxInput)
			if err != nil {
				return err
			}
			fields, err := written.Fields(data)
			if err != nil {
				return core.Usagef("%s: %w", args[0], err)
			}
			hasPipelineKeys := fields["stages"].Value != nil || fields["input"].Value != nil
			if fields["spec"].Value != nil || !hasPipelineKeys {
				return submitRequest(ctx, a, args[0], data, options)
			}
			f := new(runFlags)
			c := f.command()
			cmdline.ReadNumbers(c)
			f.Detach = true
			file, module, err := f.readStages(a, c, args, data)
			if err != nil {
				return err
			}
			if err := options.OverrideStages(&f.Request, args[0]); err != nil {
				return err
			}
			f.Typed.Flags = append(f.Typed.Flags, typedFlags(cmd)...)
			return core.ExplainRepeat(run(ctx, a, file, module, &f.Request), func(id string) string {
				command := a.Workspace().CommandLine("run %s --detach --request-id %s", args[0], id)
				return fmt.Sprintf("to repeat it safely, run `%s%s`", command, overrideArguments(&options))
			})
		}),
	}
	addOverrideFlags(&options, cmd)
	return cmd
}

// submitRequest submits a SubmitPipelineRequest in JSON form.
func submitRequest(ctx context.Context, a *core.App, file string, data []byte, options submit.Options) error {
	req := new(operatorv1.SubmitPipelineRequest)
	if err := written.Message(data, req); err != nil {
		return core.Usagef("%s: %w", file, err)
	}
	if req.Spec != nil {
		if err := options.OverrideSpec(req.Spec, file); err != nil {
			return err
		}
	}
	if err := submit.CheckHashes(file, req); err != nil {
		return err
	}
	api, err := a.Dial()
	if err != nil {
		return err
	}
	for i, stage := range req.Spec.GetStages() {
		if stage.GetTemplate().GetSegmentFuel() == 0 {
			continue
		}
		if err := submit.CheckResumable(ctx, Remote(a, api), stage.Template.Module); err != nil {
			return core.Exitf(core.ExitRefused, "%s: segment_fuel is impossible for the module of stage %d: %w", file, i+1, err)
		}
	}
	res, err := api.SubmitPipeline(ctx, req)
	if err != nil {
		return core.ExplainRepeat(err, func(id string) string {
			return fmt.Sprintf("to repeat it safely, set spec.request_id to %q in %s", id, file)
		})
	}
	submit.AnnounceBound(ctx, a.Workspace(), Remote(a, api), res.Id, req.Spec)
	if a.JSON {
		return a.PrintMessage(res)
	}
	return a.PrintLine("%s", res.Id)
}
