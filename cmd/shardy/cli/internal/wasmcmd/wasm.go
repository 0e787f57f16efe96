package wasmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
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
	ctx context.Context, a *core.App, file string, p *submit.ProgramOptions,
) (original []byte, form link.Form, l lintResult, err error) {
	original, err = submit.ReadModule(ctx, a.Workspace(), file)
	noteOperatorSize(a, original)
	if err != nil {
		return nil, form, l, err
	}
	if original, err = submit.BindProgram(a.Workspace(), file, original, p); err != nil {
		return nil, form, l, err
	}
	form, err = link.Prepare(original, false)
	if err != nil {
		return nil, form, l, core.Exitf(core.ExitRefused, "%s: %w", file, err)
	}
	info, rewritten := form.Info, form.Metered
	first := wasm.Name(original)
	second := wasm.Name(rewritten)
	return original, form, lintResult{
		Original: core.Hex(first[:]), Name: core.Hex(second[:]), Class: classNames[info.Class],
		MemoryBytes: uint64(info.MemoryPages) << 16, Functions: info.Functions, Loops: info.Loops,
		Instructions: info.Instructions, CallDepth: info.CallDepth, SIMD: info.SIMD,
		Size: len(original), Rewritten: len(rewritten), Rewriter: wasm.RewriterVersion,
	}, nil
}

var classNames = map[wasm.Class]string{wasm.Integer: "integer", wasm.Float: "float", wasm.FloatVector: "vector"}

func wasmLint(a *core.App) *cobra.Command {
	var program submit.ProgramOptions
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
	workcmd.AddLenientFlag(&program, c)
	return c
}

// sandboxFlags holds the arguments of the commands that run a module in a local sandbox process.
type sandboxFlags struct {
	submit.ProgramOptions
	file, input     string
	fuel, maxOutput uint64
	timeout         time.Duration
	interpreter     bool
	engine          string
	cacheDir        string
	job             string // the dead letter that replaces input
	changed         func(flag string) bool
}

func (r *sandboxFlags) addFlags(c *cobra.Command) {
	r.changed = c.Flags().Changed
	workcmd.AddProgramFlags(&r.ProgramOptions, c)
	workcmd.AddHiddenFlag(c)
	c.Flags().StringVar(&r.input, "input", "-", "input file, or - for stdin")
	c.Flags().Uint64Var(&r.fuel, "fuel", 1_000_000_000_000, "maximum fuel per run; one unit is about one instruction")
	c.Flags().Uint64Var(&r.maxOutput, "max-output", sandbox.DefaultMaxOutput,
		"maximum size of the output, in bytes; if it is not given, an output may also fill the module's memory")
	addSandboxFlags(c, &r.engine, &r.cacheDir, &r.timeout)
	c.Flags().BoolVar(&r.interpreter, "interpreter", false, "use the interpreter, which is about 300 times slower")
	workcmd.AddTimeLimitFlag(c.Flags())
	cmdline.GroupFlags(c, cmdline.CommonGroup, "input", "fuel", "time-limit", "arg")
	cmdline.GroupFlags(c, "Sandbox", "max-output", "interpreter")
}

// addSandboxFlags adds the flags that configure a local sandbox.
func addSandboxFlags(c *cobra.Command, engine, cacheDir *string, timeout *time.Duration) {
	c.Flags().DurationVar(timeout, "run-timeout", 0,
		"kill the sandbox if a run takes longer than this (default: only the fuel limits a run)")
	daemon.EngineFlag(c, engine)
	c.Flags().StringVar(cacheDir, "cache-dir", "",
		"directory for compiled code, up to 1 GiB; the value none disables the cache (default: the user's cache directory)")
	cmdline.GroupFlags(c, "Sandbox", "run-timeout", "engine", "cache-dir")
}

// The limits of a local sandbox, in bytes. An input and an output lie in the module's memory.
const (
	maxInput  = link.MaxMemory
	maxOutput = link.MaxMemory
)

// explainTimeout adds the remedy to the error of a run that has exceeded its time limit.
func explainTimeout(err error) error {
	if errors.Is(err, sandbox.ErrTimeout) {
		return fmt.Errorf("%w; raise or omit --run-timeout", err)
	}
	return err
}

// openSandbox starts a sandbox, and loads the task's module into it.
func (r *sandboxFlags) openSandbox(ctx context.Context, a *core.App, t *localTask) (*sandbox.Sandbox, error) {
	box, err := sandbox.New(sandbox.Config{
		Engine: r.engine, RunTimeout: cmp.Or(r.timeout, sandbox.NoTimeout), MaxModuleMemory: max(t.memory, 1<<26),
		MaxPayload: max(uint64(len(t.Input)), t.memory, 1<<26),
		CacheDir:   cmdline.CacheDir(r.cacheDir, "compiled"), // not a worker's cache, whose size limit may be higher
	})
	if err != nil {
		return nil, core.Usage(err)
	}
	defer a.Waiting("the module to compile")()
	if err := box.Load(ctx, t.Module, t.rewritten); err != nil {
		box.Close()
		return nil, core.Exitf(core.ExitRefused, "%s: %w", cmp.Or(r.file, "the job's module"), err)
	}
	return box, nil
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
			task, err := r.readTask(ctx, a)
			if err != nil {
				return err
			}
			box, err := r.openSandbox(ctx, a, task)
			if err != nil {
				return err
			}
			defer box.Close()
			m, err := bench(ctx, box, task.Task, runs)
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
	cmdline.GroupFlags(c, cmdline.CommonGroup, "runs")
	return c
}

func bench(ctx context.Context, box *sandbox.Sandbox, task sandbox.Task, runs int) (benchResult, error) {
	m := benchResult{Runs: runs}
	took := make([]float64, 0, runs)
	for i := range runs + 1 {
		begin := time.Now()
		res, err := box.Run(ctx, task)
		if err != nil {
			return m, explainTimeout(err)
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
		a.Workspace().AddNotes(fmt.Sprintf("the program has more than %s, so only an operator can admit it",
			core.FormatBytes(link.MaxProgram)))
	}
}
