package wasmcmd

import (
	"context"
	"crypto/sha256"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain"
)

// runResult is the --json output of "wasm run".
type runResult struct {
	Status      string                `json:"status"`
	Fuel        uint64                `json:"fuel"`
	Seconds     float64               `json:"seconds"`
	InputBytes  int                   `json:"input_bytes"`
	OutputBytes int                   `json:"output_bytes"`
	Output      string                `json:"output_sha256"`
	Detail      string                `json:"detail,omitempty"`
	Trace       []string              `json:"trace,omitempty"`
	Difference  *toolchain.Difference `json:"difference,omitempty"`
}

// runFlags holds the arguments of "wasm run".
type runFlags struct {
	sandboxFlags
	output, native string
}

func wasmRun(a *core.App) *cobra.Command {
	var r runFlags
	c := &cobra.Command{
		Use: "run [FILE]", Short: "Run a module on one input in a sandbox",
		Args: func(c *cobra.Command, args []string) error {
			if r.job != "" && len(args) == 0 {
				return nil
			}
			if c.ArgsLenAtDash() == 1 && len(args) > 1 {
				return core.Usagef("this command takes no arguments after --: pass each with --arg, as in --arg=%s", args[1])
			}
			return cobra.ExactArgs(1)(c, args)
		},
		Example: "  shardy wasm run primes.wasm --input chunk.bin --output out.bin\n" +
			"  shardy wasm run primes.wasm --input chunk.bin --compare ./primes\n" +
			"  shardy wasm run primes.wasm --job 01k9x2",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if len(args) > 0 {
				r.file = args[0]
			}
			if a.JSON && r.output == "-" {
				r.output = ""
			}
			if err := r.check(); err != nil {
				return err
			}
			return r.run(ctx, a)
		}),
	}
	r.addFlags(c)
	core.OutputFlag(c, &r.output, "output", "o", "-", "output file, or - for stdout")
	c.Flags().StringVar(&r.native, "compare", "",
		"also run this `NATIVE` build of the program, outside the sandbox, and show the first difference")
	c.Flags().StringVar(&r.job, "job", "",
		"repeat this failed `JOB` with its input and limits; without FILE, download its module and data too")
	cmdline.GroupFlags(c, cmdline.CommonGroup, "output", "compare", "job")
	return c
}

// check refuses flags that contradict each other, and makes r.native an absolute path.
func (r *runFlags) check() (err error) {
	switch {
	case r.job != "" && r.changed("input"):
		return core.Usagef("--job and --input both supply the input: omit one of them")
	case r.file == "" && (r.native != "" || len(r.Arguments()) > 0):
		return core.Usagef("--compare and a program's settings need the program's file: name it")
	case !r.changed("compare"):
		return nil
	}
	r.native, err = toolchain.FindNative(r.native)
	if err != nil {
		return core.Usagef("--compare: %w", err)
	}
	return nil
}

func (r *runFlags) run(ctx context.Context, a *core.App) error {
	task, err := r.readTask(ctx, a)
	if err != nil {
		return err
	}
	if r.native != "" && !link.IsProgram(task.original) {
		return core.Usagef("--compare applies only to WASI programs, but %s is not one", r.file)
	}
	box, err := r.openSandbox(ctx, a, task)
	if err != nil {
		return err
	}
	defer box.Close()
	task.KeepErrors = true
	task.Trace = true
	begin := time.Now()
	res, err := box.Run(ctx, task.Task)
	if err != nil {
		return explainTimeout(err)
	}
	sum := sha256.Sum256(res.Output)
	o := runResult{
		Status: res.Status.String(), Fuel: res.FuelUsed, Seconds: time.Since(begin).Seconds(), Detail: res.Detail,
		InputBytes: len(task.Input), OutputBytes: len(res.Output), Output: core.Hex(sum[:]),
	}
	if res.Status == sandbox.OK && r.output != "" {
		out, err := a.Workspace().OpenOutput(ctx, r.output)
		if err != nil {
			return err
		}
		if err := out.Finish(core.WriteAll(out, res.Output)); err != nil {
			return err
		}
	}
	return r.report(ctx, a, task, res, o)
}

// report describes a run, compares it with the native build if there is one, and returns the command's error.
func (r *runFlags) report(ctx context.Context, a *core.App, task *localTask, res sandbox.Result, o runResult) error {
	a.Logf("%s: %d fuel, %.3f s, %d bytes, sha256 %s", o.Status, o.Fuel, o.Seconds, o.OutputBytes, o.Output)
	submit.LogStderr(a.Workspace(), res.Errors)
	trace := newStackTrace(task.original, task.originals, res)
	trace.print(a)
	o.Trace = trace.functions
	// A program that has exceeded a limit might never end without one.
	if r.native != "" && (res.Status == sandbox.OK || res.Status == sandbox.Trap) {
		var err error
		o.Difference, err = r.compare(ctx, a, task, res)
		if err != nil {
			return err
		}
	}
	if a.JSON {
		if err := a.PrintJSON(o); err != nil {
			return err
		}
	}
	switch {
	case res.Status != sandbox.OK:
		return runFailure(res)
	case o.Difference != nil:
		return core.Exitf(core.ExitFailed, "the result differs from that of the native build")
	}
	return nil
}

// runFailure returns the error for a run that did not succeed.
func runFailure(res sandbox.Result) error {
	remedy := ""
	switch {
	case res.Status == sandbox.OutOfFuel:
		remedy = "; raise --fuel"
	case res.Status == sandbox.BadOutput && strings.HasPrefix(res.Detail, "output of "):
		remedy = "; raise --max-output"
	}
	return core.Exitf(core.ExitFailed, "the module ended with %s: %s%s", res.Status, res.Detail, remedy)
}
