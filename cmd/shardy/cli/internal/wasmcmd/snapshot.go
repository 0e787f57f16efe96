package wasmcmd

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/prepare"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// snapshotResult is the --json output of "wasm snapshot".
type snapshotResult struct {
	Output      string `json:"output"`
	OutputBytes int    `json:"output_bytes"`
	Fuel        uint64 `json:"fuel"`
}

func wasmSnapshot(a *core.App) *cobra.Command {
	var program submit.ProgramOptions
	var to, engine, cacheDir string
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "snapshot FILE",
		Short: "Run a program's initialiser once, and write a program that starts after it",
		Args:  cobra.ExactArgs(1),
		Long: "The program must export the function shardy_init. It sees the arguments, variables and files of this command. The result\n" +
			"is an ordinary program without settings, so give the flags that its tasks need to the command that runs it.",
		Example: "  shardy wasm snapshot search.wasm --data index=index.bin -o ready.wasm",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if a.JSON && to == "-" {
				return core.Usagef("--json uses stdout: specify a file for the program with --output")
			}
			module, err := submit.ReadModule(ctx, a.Workspace(), args[0])
			if err != nil {
				return err
			}
			if module, err = submit.BindProgram(a.Workspace(), args[0], module, &program); err != nil {
				return err
			}
			box := sandbox.Config{
				Engine: engine, RunTimeout: cmp.Or(timeout, sandbox.NoTimeout), CacheDir: cmdline.CacheDir(cacheDir, "compiled"),
			}
			defer a.Waiting("the program to compile and run its initialiser")()
			taken, err := prepare.TakeSnapshot(ctx, box, module, submit.SharedData(&program.SharedData))
			if refusal, ok := errors.AsType[*prepare.Refusal](err); ok {
				submit.LogStderr(a.Workspace(), refusal.Stderr)
				return core.Exitf(core.ExitRefused, "%s: %w", args[0], err)
			} else if err != nil {
				return err
			}
			submit.LogStderr(a.Workspace(), taken.Stderr)
			noteOperatorSize(a, taken.Program)
			out, err := a.Workspace().OpenOutput(ctx, to)
			if err != nil {
				return err
			}
			if err := out.Finish(core.WriteAll(out, taken.Program)); err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(snapshotResult{Output: to, OutputBytes: len(taken.Program), Fuel: taken.Fuel})
			}
			a.Logf("the snapshot has %s, and saves each task %d fuel", core.FormatBytes(uint64(len(taken.Program))), taken.Fuel)
			return nil
		}),
	}
	workcmd.AddStartFlags(&program, c)
	workcmd.AddHiddenFlag(c)
	addSandboxFlags(c, &engine, &cacheDir, &timeout)
	core.OutputFlag(c, &to, "output", "o", "-", "file for the new program, or - for stdout")
	cmdline.GroupFlags(c, cmdline.CommonGroup, "output")
	return c
}
