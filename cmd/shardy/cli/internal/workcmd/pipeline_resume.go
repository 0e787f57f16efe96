package workcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func pipelineResume(a *core.App) *cobra.Command {
	var output submit.OutputOptions
	var memory uint64
	var failures uint32
	var detach bool
	req := new(operatorv1.ResumePipelineRequest)
	c := &cobra.Command{
		Use: "resume PIPELINE", Short: "Finish a pipeline that has failed or was cancelled", Args: cobra.ExactArgs(1),
		Long: "Keep the verified outputs of the pipeline's current stage, compute its other chunks again, and continue with the later\n" +
			"stages. --fuel, --memory and --max-output change the limits of the current stage. The pipeline keeps its ID.\n" +
			"A pipeline that has completed without some chunks of its last stage retries those.\n" +
			"A chunk that runs in segments continues from its last state, unless it has crashed. With more --memory, it\n" +
			"continues from its last state before it came close to the old limit, also after running out of memory.",
		Example: "  shardy pipeline resume 01k9x2 --fuel 1e12 --output counts.txt\n  shardy pipeline resume 01k9x2 --max-failures 10 --detach",
	}
	c.RunE = core.RunWithID(a, (*core.Client).ResolvePipeline,
		func(ctx context.Context, api *core.Client, id string) error {
			if err := checkResumeFlags(a, output, memory, detach); err != nil {
				return err
			}
			req.Id = id
			req.MemoryBytes = memory << 20
			if c.Flags().Changed("max-failures") {
				req.MaxFailures = &failures
			}
			if c.Flags().Changed("time-limit") {
				submit.WarnIfResumedWhole(ctx, a.Workspace(), Remote(a, api), req)
			}
			res, err := api.ResumePipeline(ctx, req)
			if err != nil {
				return err
			}
			p := res.Pipeline
			if !detach {
				p, err = submit.AwaitResumed(ctx, a.Workspace(), Remote(a, api), id, output)
			}
			if err != nil || !a.JSON {
				return err
			}
			return a.PrintMessage(p)
		})
	addOutputFlags(&output, c, "", "file to write when the pipeline has completed, - for stdout (default: no download)")
	c.Flags().Uint64Var(&req.FuelLimit, "fuel", 0, "maximum fuel per chunk, for example 2e11 (default: unchanged)")
	AddTimeLimitFlag(c.Flags())
	c.Flags().Uint64Var(&memory, "memory", 0, "memory of a WASI program, in MiB (default: unchanged)")
	c.Flags().Uint64Var(&req.MaxOutputBytes, "max-output", 0,
		"maximum size of a chunk's output, in bytes (default: unchanged)")
	c.Flags().Uint32Var(&failures, "max-failures", 0,
		"maximum number of chunks that may fail and be omitted from the output (default: unchanged)")
	c.Flags().BoolVar(&detach, "detach", false, "exit without waiting")
	cmdline.GroupFlags(c, cmdline.CommonGroup, "fuel", "time-limit", "memory", "max-output", "max-failures", "detach")
	cmdline.GroupFlags(c, "Output", "output", "header-once", "files", "output-files")
	return c
}

func checkResumeFlags(a *core.App, output submit.OutputOptions, memory uint64, detach bool) error {
	switch {
	case memory > link.MaxMemory>>20:
		return core.Usagef("--memory %d exceeds the maximum of %d MiB", memory, link.MaxMemory>>20)
	case detach && output != submit.OutputOptions{}:
		return core.Usagef("--detach downloads nothing: omit the flags for the output, and use shardy pipeline output later")
	case a.JSON && output.To == "-":
		return core.Usagef("--json uses stdout: specify a file for the output with --output")
	}
	return output.Check()
}
