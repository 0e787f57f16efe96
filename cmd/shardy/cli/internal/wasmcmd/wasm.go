package wasmcmd

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/cmd/internal/cachedir"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/cmd/internal/flaggroup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// WasmCommand returns the "shardy wasm" command.
func WasmCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "wasm", Short: "Validate, run, benchmark and snapshot WebAssembly modules on this machine"}
	c.AddCommand(wasmLint(a), wasmRun(a), wasmBench(a), wasmSnapshot(a))
	return c
}

// lintResult is the --json output of "wasm lint".
type lintResult struct {
	Original     string `json:"original"`
	Name         string `json:"name"`
	Class        string `json:"class"`
	MemoryBytes  uint64 `json:"memory_bytes"`
	Functions    int    `json:"functions"`
	Loops        int    `json:"loops"`
	Instructions int    `json:"instructions"`
	CallDepth    int    `json:"call_depth"`
	SIMD         bool   `json:"simd"`
	Size         int    `json:"size"`
	Rewritten    int    `json:"rewritten"`
	Rewriter     uint32 `json:"rewriter"`
}

// prepareModule reads a module, then validates and rewrites it as an orchestrator does on upload.
func prepareModule(
	ctx context.Context, a *core.App, file string, p *workcmd.ProgramFlags,
) (original, rewritten []byte, l lintResult, err error) {
	original, err = workcmd.ReadModule(ctx, a, file)
	noteOperatorSize(a, original)
	if err != nil {
		return nil, nil, l, err
	}
	if original, err = workcmd.BindProgram(a, file, original, p); err != nil {
		return nil, nil, l, err
	}
	form, err := link.Prepare(original, false)
	if err != nil {
		return nil, nil, l, core.Exitf(core.ExitRefused, "%s: %w", file, err)
	}
	info, rewritten := form.Info, form.Metered
	first := wasm.Name(original)
	second := wasm.Name(rewritten)
	return original, rewritten, lintResult{
		Original: core.Hex(first[:]), Name: core.Hex(second[:]), Class: classNames[info.Class],
		MemoryBytes: uint64(info.MemoryPages) << 16, Functions: info.Functions, Loops: info.Loops,
		Instructions: info.Instructions, CallDepth: info.CallDepth, SIMD: info.SIMD,
		Size: len(original), Rewritten: len(rewritten), Rewriter: wasm.RewriterVersion,
	}, nil
}

var classNames = map[wasm.Class]string{wasm.Integer: "integer", wasm.Float: "float", wasm.FloatVector: "vector"}

func wasmLint(a *core.App) *cobra.Command {
	var program workcmd.ProgramFlags
	c := &cobra.Command{
		Use:     "lint FILE",
		Short:   "Validate a module and show its resource needs and whether it uses floating point",
		Args:    cobra.ExactArgs(1),
		Example: "  shardy wasm lint primes.wasm",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			_, _, l, err := prepareModule(ctx, a, args[0], &program)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(l)
			}
			return a.PrintFields("name", l.Name, "original", l.Original, "class", l.Class,
				"memory", core.FormatBytes(l.MemoryBytes),
				"functions", l.Functions, "loops", l.Loops, "instructions", l.Instructions, "call depth", l.CallDepth,
				"size", fmt.Sprintf("%s, rewritten %s", core.FormatBytes(uint64(l.Size)), core.FormatBytes(uint64(l.Rewritten))))
		}),
	}
	program.AddLenientFlag(c)
	return c
}

// sandboxFlags holds the arguments of the commands that run a module in a local sandbox process.
type sandboxFlags struct {
	workcmd.ProgramFlags
	file, input     string
	fuel, maxOutput uint64
	timeout         time.Duration
	interpreter     bool
	engine          string
	cacheDir        string
}

func (r *sandboxFlags) addFlags(c *cobra.Command) {
	r.ProgramFlags.AddFlags(c)
	workcmd.AddHiddenFlag(c)
	c.Flags().StringVar(&r.input, "input", "-", "input file, or - for stdin")
	c.Flags().Uint64Var(&r.fuel, "fuel", 1_000_000_000_000, "maximum fuel per run; one unit is about one instruction")
	c.Flags().Uint64Var(&r.maxOutput, "max-output", sandbox.DefaultMaxOutput, "maximum size of the output, in bytes")
	addSandboxFlags(c, &r.engine, &r.cacheDir, &r.timeout)
	c.Flags().BoolVar(&r.interpreter, "interpreter", false, "use the interpreter, which is about 300 times slower")
	flaggroup.Add(c, flaggroup.Common, "input", "fuel", "arg")
	flaggroup.Add(c, "Sandbox", "max-output", "interpreter")
}

// addSandboxFlags adds the flags that configure a local sandbox.
func addSandboxFlags(c *cobra.Command, engine, cacheDir *string, timeout *time.Duration) {
	c.Flags().DurationVar(timeout, "run-timeout", time.Minute, "kill the sandbox if a run takes longer than this")
	daemon.EngineFlag(c, engine)
	c.Flags().StringVar(cacheDir, "cache-dir", "",
		"directory for compiled code, up to 1 GiB; the value none disables the cache (default: the user's cache directory)")
	flaggroup.Add(c, "Sandbox", "run-timeout", "engine", "cache-dir")
}

// The limits of a local sandbox, in bytes.
const (
	maxInput  = 64 << 20
	maxOutput = 1 << 30
)

// openSandbox starts a sandbox, loads the module into it, and returns the task to run.
func openSandbox(ctx context.Context, a *core.App, r *sandboxFlags) (*sandbox.Sandbox, sandbox.Task, error) {
	if r.maxOutput > maxOutput {
		return nil, sandbox.Task{}, core.Usagef("--max-output %d exceeds the maximum of %d", r.maxOutput, maxOutput)
	}
	if info, err := os.Stat(r.input); r.input != "-" && err == nil && info.IsDir() {
		return nil, sandbox.Task{}, core.Usagef("--input %s is a directory: name one file in it, or process all of them with `shardy run --split files`", r.input)
	}
	_, rewritten, l, err := prepareModule(ctx, a, r.file, &r.ProgramFlags)
	if err != nil {
		return nil, sandbox.Task{}, err
	}
	input, err := a.ReadInput(r.input, maxInput)
	if err != nil {
		return nil, sandbox.Task{}, err
	}
	input = r.WithChunkEnv(input, workcmd.InputName(r.input), 0)
	box, err := sandbox.New(sandbox.Config{
		Engine: r.engine, RunTimeout: r.timeout, MaxModuleMemory: max(l.MemoryBytes, 1<<26),
		MaxPayload: max(uint64(len(input)), r.maxOutput, sandbox.DefaultMaxOutput),
		CacheDir:   cachedir.Resolve(r.cacheDir, "compiled"), // not a worker's cache, whose size limit may be higher
	})
	if err != nil {
		return nil, sandbox.Task{}, core.Usage(err)
	}
	name := sha256.Sum256(rewritten)
	defer a.Waiting("the module to compile")()
	if err := box.Load(ctx, name, rewritten); err != nil {
		box.Close()
		return nil, sandbox.Task{}, core.Exitf(core.ExitRefused, "%s: %w", r.file, err)
	}
	return box, sandbox.Task{
		Module: name, Shared: workcmd.SharedData(&r.SharedData), Input: input, FuelLimit: r.fuel, MaxOutput: r.maxOutput,
		Timeout: r.timeout, Interpreter: r.interpreter,
	}, nil
}

// runResult is the --json output of "wasm run".
type runResult struct {
	Status      string  `json:"status"`
	Fuel        uint64  `json:"fuel"`
	Seconds     float64 `json:"seconds"`
	InputBytes  int     `json:"input_bytes"`
	OutputBytes int     `json:"output_bytes"`
	Output      string  `json:"output_sha256"`
	Detail      string  `json:"detail,omitempty"`
}

func wasmRun(a *core.App) *cobra.Command {
	var r sandboxFlags
	var outputFile string
	c := &cobra.Command{
		Use: "run FILE", Short: "Run a module on one input in a sandbox", Args: cobra.ExactArgs(1),
		Example: "  shardy wasm run primes.wasm --input chunk.bin --output out.bin",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			r.file = args[0]
			if a.JSON && outputFile == "-" {
				outputFile = ""
			}
			box, task, err := openSandbox(ctx, a, &r)
			if err != nil {
				return err
			}
			defer box.Close()
			task.KeepErrors = true
			begin := time.Now()
			res, err := box.Run(ctx, task)
			if err != nil {
				return err
			}
			sum := sha256.Sum256(res.Output)
			o := runResult{
				Status: res.Status.String(), Fuel: res.FuelUsed, Seconds: time.Since(begin).Seconds(), Detail: res.Detail,
				InputBytes: len(task.Input), OutputBytes: len(res.Output), Output: core.Hex(sum[:]),
			}
			return reportRun(ctx, a, o, res, outputFile)
		}),
	}
	r.addFlags(c)
	core.OutputFlag(c, &outputFile, "output", "o", "-", "output file, or - for stdout")
	flaggroup.Add(c, flaggroup.Common, "output")
	return c
}

func reportRun(ctx context.Context, a *core.App, o runResult, res sandbox.Result, to string) error {
	if res.Status == sandbox.OK && to != "" {
		out, err := a.OpenOutput(ctx, to)
		if err != nil {
			return err
		}
		if err := out.Finish(core.WriteAll(out, res.Output)); err != nil {
			return err
		}
	}
	if a.JSON {
		if err := a.PrintJSON(o); err != nil {
			return err
		}
	}
	a.Logf("%s: %d fuel, %.3f s, %d bytes, sha256 %s", o.Status, o.Fuel, o.Seconds, o.OutputBytes, o.Output)
	workcmd.PrintStderr(a, res.Errors)
	if res.Status != sandbox.OK {
		return runFailure(res)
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

// benchResult is the --json output of "wasm bench".
type benchResult struct {
	Runs       int     `json:"runs"`
	Fuel       uint64  `json:"fuel"`
	MedianMs   float64 `json:"median_ms"`
	FastestMs  float64 `json:"fastest_ms"`
	SlowestMs  float64 `json:"slowest_ms"`
	FuelPerMs  float64 `json:"fuel_per_ms"`
	OutputSize int     `json:"output_bytes"`
}

func wasmBench(a *core.App) *cobra.Command {
	var r sandboxFlags
	var runs int
	c := &cobra.Command{
		Use: "bench FILE", Short: "Benchmark a module on one input in a sandbox", Args: cobra.ExactArgs(1),
		Example: "  shardy wasm bench primes.wasm --input chunk.bin --runs 20",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if runs < 1 || runs > 100_000 {
				return core.Usagef("--runs %d: want 1 to 100,000", runs)
			}
			r.file = args[0]
			box, task, err := openSandbox(ctx, a, &r)
			if err != nil {
				return err
			}
			defer box.Close()
			m, err := bench(ctx, box, task, runs)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(m)
			}
			return a.PrintFields("runs", m.Runs, "fuel", m.Fuel, "median", fmt.Sprintf("%.3f ms", m.MedianMs),
				"fastest", fmt.Sprintf("%.3f ms", m.FastestMs), "slowest", fmt.Sprintf("%.3f ms", m.SlowestMs),
				"rate", fmt.Sprintf("%.0f fuel/ms", m.FuelPerMs))
		}),
	}
	r.addFlags(c)
	c.Flags().IntVar(&runs, "runs", 10, "number of measured runs, after one warm-up run")
	flaggroup.Add(c, flaggroup.Common, "runs")
	return c
}

func bench(ctx context.Context, box *sandbox.Sandbox, task sandbox.Task, runs int) (benchResult, error) {
	m := benchResult{Runs: runs}
	took := make([]float64, 0, runs)
	for i := range runs + 1 {
		begin := time.Now()
		res, err := box.Run(ctx, task)
		if err != nil {
			return m, err
		}
		if res.Status != sandbox.OK {
			return m, runFailure(res)
		}
		if i > 0 {
			took = append(took, float64(time.Since(begin).Microseconds())/1000)
		}
		m.Fuel = res.FuelUsed
		m.OutputSize = len(res.Output)
	}
	slices.Sort(took)
	m.FastestMs = took[0]
	m.MedianMs = took[len(took)/2]
	m.SlowestMs = took[len(took)-1]
	m.FuelPerMs = float64(m.Fuel) / max(m.MedianMs, 0.001)
	return m, nil
}

// noteOperatorSize warns about a program that works locally, but that a client's token cannot admit.
func noteOperatorSize(a *core.App, program []byte) {
	if len(program) > link.MaxProgram {
		a.AddNotes(fmt.Sprintf("the program has more than %s, so only an operator can admit it",
			core.FormatBytes(link.MaxProgram)))
	}
}
