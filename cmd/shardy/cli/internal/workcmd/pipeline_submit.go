package workcmd

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/written"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func pipelineSubmit(a *core.App) *cobra.Command {
	var options Options
	var cmd *cobra.Command
	cmd = &cobra.Command{
		Use: "submit FILE", Short: "Submit a pipeline that is defined in a JSON file", Args: cobra.ExactArgs(1),
		Long: "Submit a pipeline and print its ID. FILE is either a pipeline file that names local programs and input, which is\n" +
			"submitted as by \"shardy run FILE --detach\", or a SubmitPipelineRequest in protobuf JSON format (bytes are base64).",
		Example: "  shardy pipeline submit pipeline.json",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			data, err := a.ReadInput(args[0], MaxInput)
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
			f := new(RunFlags)
			c := f.command()
			cmdline.ReadNumbers(c)
			f.detach = true
			file, module, err := f.readStages(a, c, args, data)
			if err != nil {
				return err
			}
			if err := options.overrideStages(f, args[0]); err != nil {
				return err
			}
			f.typed.flags = append(f.typed.flags, f.typedFlags(cmd)...)
			return core.ExplainRepeat(run(ctx, a, file, module, f), func(id string) string {
				return fmt.Sprintf("to repeat it safely, run `%s`", CommandLine(a, "run %s --detach --request-id %s%s",
					args[0], id, shellText(options.overrideArguments())))
			})
		}),
	}
	options.addOverrideFlags(cmd)
	return cmd
}

// submitRequest submits a SubmitPipelineRequest in JSON form.
func submitRequest(ctx context.Context, a *core.App, file string, data []byte, options Options) error {
	req := new(operatorv1.SubmitPipelineRequest)
	if err := written.Message(data, req); err != nil {
		return core.Usagef("%s: %w", file, err)
	}
	if req.Spec != nil {
		if err := options.overrideSpec(req.Spec, file); err != nil {
			return err
		}
	}
	for _, hash := range requestHashes(req) {
		if err := refuseHex(file, hash); err != nil {
			return err
		}
	}
	api, err := a.Dial()
	if err != nil {
		return err
	}
	for i, stage := range req.Spec.GetStages() {
		if stage.GetTemplate().GetSegmentFuel() == 0 {
			continue
		}
		if err := checkResumable(ctx, api, stage.Template.Module); err != nil {
			return core.Exitf(core.ExitRefused, "%s: segment_fuel is impossible for the module of stage %d: %w", file, i+1, err)
		}
	}
	res, err := api.SubmitPipeline(ctx, req)
	if err != nil {
		return core.ExplainRepeat(err, func(id string) string {
			return fmt.Sprintf("to repeat it safely, set spec.request_id to %q in %s", id, file)
		})
	}
	announceBound(ctx, a, api, res.Id, req.Spec)
	if a.JSON {
		return a.PrintMessage(res)
	}
	return a.PrintLine("%s", res.Id)
}

// requestHashes returns the names of the modules and the hashes of the blobs in a request.
func requestHashes(req *operatorv1.SubmitPipelineRequest) [][]byte {
	hashes := [][]byte{req.GetSpec().GetManifest().GetSha256()}
	for _, stage := range req.GetSpec().GetStages() {
		hashes = append(hashes, stage.GetTemplate().GetModule())
		for _, ref := range stage.GetTemplate().GetShared() {
			hashes = append(hashes, ref.GetSha256())
		}
	}
	for _, ref := range req.Chunks {
		hashes = append(hashes, ref.GetSha256())
	}
	for _, in := range req.Inputs {
		hashes = append(hashes, in.GetRef().GetSha256())
	}
	return hashes
}

// refuseHex returns an error if a hash was written in hexadecimal, as other commands print it. Such
// a text is valid base64 too, but of another length.
func refuseHex(file string, hash []byte) error {
	text := base64.RawStdEncoding.EncodeToString(hash)
	if len(hash) == 0 || len(hash) == sha256.Size || strings.Trim(text, "0123456789abcdefABCDEF") != "" {
		return nil
	}
	remedy := "write all 32 bytes in base64"
	if sum, err := hex.DecodeString(text); err == nil && len(sum) == sha256.Size {
		remedy = "write " + base64.StdEncoding.EncodeToString(sum)
	}
	return core.Usagef("%s: the hash %s is hexadecimal, but a SubmitPipelineRequest has bytes in base64: %s, "+
		"or name local files in a pipeline file (see shardy run --help)", file, text, remedy)
}
