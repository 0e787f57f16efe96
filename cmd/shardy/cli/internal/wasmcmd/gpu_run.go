package wasmcmd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/agent/gpu"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/browser/card"
	"github.com/shardy-network/orchestrator/gateway/browser/headless"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// localGPU is this machine's GPU, accessed through either a browser or a library.
type localGPU struct {
	card.Runner
	name  string
	close func()
}

// gpuFlag adds the --gpu flag, which selects how the GPU is accessed.
func gpuFlag(c *cobra.Command, backend *string) {
	c.Flags().StringVar(backend, "gpu", cmdline.Browser,
		"how to access the GPU: browser (an installed Chromium), or the path of the wgpu-native library")
}

func openGPU(ctx context.Context, backend string) (*localGPU, error) {
	if backend != cmdline.Browser {
		c, err := gpu.Open(ctx, gpu.Config{Library: backend})
		if err != nil {
			return nil, fmt.Errorf("--gpu: %w", err)
		}
		return &localGPU{Runner: c, name: c.Name.String(), close: c.Close}, nil
	}
	if err := headless.Sandboxed(); err != nil {
		return nil, core.Usagef("%w, or give the path of a wgpu-native library with --gpu", err)
	}
	c, err := card.Open(ctx)
	if err != nil {
		return nil, err
	}
	return &localGPU{Runner: c, name: c.Name, close: c.Close}, nil
}

// kernelRunResult is the --json output of "gpu run".
type kernelRunResult struct {
	Card        string  `json:"card"`
	Seconds     float64 `json:"seconds"`
	Fuel        uint64  `json:"fuel"`
	InputBytes  int     `json:"input_bytes"`
	OutputBytes int     `json:"output_bytes"`
	Output      string  `json:"output_sha256"`
	Agrees      *bool   `json:"agrees,omitempty"`
	Groups      *int    `json:"checked_workgroups,omitempty"`
}

func gpuRun(a *core.App) *cobra.Command {
	var inputFile, outputFile, backend string
	var check bool
	var spotWords int
	c := &cobra.Command{
		Use: "run FILE", Short: "Run a kernel on one input on this machine's GPU", Args: cobra.ExactArgs(1),
		Long: "Run a kernel on one input on this machine's GPU. The GPU is accessed through an installed Chromium, or through the\n" +
			"library given with --gpu.\n\n" +
			"With --check, the CPU also computes the result, and the command fails if the two differ. With --spot-check N, the CPU\n" +
			"computes only the workgroups that write N randomly chosen words of the result. This requires a kernel that has one\n" +
			"pass and uses no atomics on its result.",
		Example: "  shardy gpu run primes.wgsl --input first.bin --output out.bin --check",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if a.JSON && outputFile == "-" {
				outputFile = ""
			}
			text, err := a.Workspace().ReadInput(args[0], wgsl.MaxBytes+1)
			if err != nil {
				return err
			}
			k, err := submit.ParseKernel(args[0], text)
			if err != nil {
				return err
			}
			input, err := a.Workspace().ReadInput(inputFile, wgsl.MaxMemory)
			if err != nil {
				return err
			}
			if len(input) != k.Input() {
				return core.Usagef("--input has %d bytes, but %s requires exactly %d", len(input), args[0], k.Input())
			}
			if _, ok := k.Writers(0); spotWords != 0 && (!ok || spotWords < 0 || spotWords > maxSpotCheckWords) {
				return core.Usagef("--spot-check takes 1 to %d words and requires a kernel with one pass and no atomics on its result; --check works with any kernel", maxSpotCheckWords)
			}
			c, err := openGPU(ctx, backend)
			if err != nil {
				return err
			}
			defer c.close()
			output, took, err := c.Run(ctx, k, input)
			if err != nil {
				return err
			}
			sum := sha256.Sum256(output)
			r := kernelRunResult{
				Card:        c.name,
				Seconds:     took.Seconds(),
				Fuel:        k.Cost(),
				InputBytes:  len(input),
				OutputBytes: len(output),
				Output:      core.Hex(sum[:]),
			}
			switch {
			case check:
				twin, err := runOnCPU(ctx, k, input)
				if err != nil {
					return err
				}
				agrees := bytes.Equal(twin, output)
				r.Agrees = &agrees
			case spotWords > 0:
				groups, same, err := spotCheck(ctx, k, input, output, spotWords)
				if err != nil {
					return err
				}
				r.Groups = &groups
				r.Agrees = &same
			}
			return reportKernelRun(ctx, a, r, output, outputFile)
		}),
	}
	c.Flags().StringVar(&inputFile, "input", "-", "input file, or - for stdin")
	c.Flags().BoolVar(&check, "check", false, "compute the result on the CPU too, and compare")
	c.Flags().IntVar(&spotWords, "spot-check", 0,
		"recompute on the CPU the workgroups that write this many random words of the result, and compare")
	c.MarkFlagsMutuallyExclusive("check", "spot-check")
	gpuFlag(c, &backend)
	core.OutputFlag(c, &outputFile, "output", "o", "-", "output file, or - for stdout")
	return c
}

func reportKernelRun(ctx context.Context, a *core.App, r kernelRunResult, output []byte, to string) error {
	if to != "" {
		if err := a.Workspace().WriteOutput(ctx, to, output); err != nil {
			return err
		}
	}
	if a.JSON {
		if err := a.PrintJSON(r); err != nil {
			return err
		}
	}
	a.Logf("%s: %.3f s, %d bytes, sha256 %s", r.Card, r.Seconds, r.OutputBytes, r.Output)
	switch {
	case r.Agrees == nil:
	case !*r.Agrees:
		return core.Exitf(core.ExitFailed, "the CPU computes a different result: do not use this GPU for kernels")
	case r.Groups != nil:
		a.Logf("the CPU computes the same result in %d workgroups", *r.Groups)
	default:
		a.Logf("the CPU computes the same result")
	}
	return nil
}

// runOnCPU runs the kernel's twin, the equivalent WebAssembly module, on the CPU.
func runOnCPU(ctx context.Context, k *wgsl.Kernel, input []byte) ([]byte, error) {
	_, module, _ := k.Twin()
	return runKernelModule(ctx, k, module, k.Cost(), input)
}

const maxSpotCheckWords = 1000

// spotCheck picks random words of a GPU's output, recomputes on the CPU the workgroups that write
// them, and compares the results. count is the number of recomputed workgroups.
func spotCheck(
	ctx context.Context, k *wgsl.Kernel, input, output []byte, words int,
) (count int, agrees bool, err error) {
	sampled := make([]int, words)
	var groups [][3]uint32
	for i := range sampled {
		word := rand.IntN(len(output) / 4)
		sampled[i] = word
		writers, ok := k.Writers(word)
		if !ok {
			return 0, false, core.Exitf(core.ExitFailed, "too many workgroups may write word %d of the result: use --check",
				word)
		}
		for _, g := range writers {
			if !slices.Contains(groups, g) {
				groups = append(groups, g)
			}
		}
	}
	module, fuel := k.Part(groups)
	part, err := runKernelModule(ctx, k, module, fuel, input)
	if err != nil {
		return 0, false, err
	}
	return len(groups), wgsl.Fits(part, output, sampled), nil
}

// runKernelModule runs a WebAssembly module that was generated from k, in a new sandbox.
func runKernelModule(ctx context.Context, k *wgsl.Kernel, module []byte, fuel uint64, input []byte) ([]byte, error) {
	box, err := sandbox.New(sandbox.Config{
		MaxModuleMemory: max(k.Memory(), 1<<26),
		MaxPayload:      max(uint64(len(input)), 1<<26),
		RunTimeout:      sandbox.NoTimeout,
	})
	if err != nil {
		return nil, err
	}
	defer box.Close()
	name := wasm.Name(module)
	if err := box.Load(ctx, name, module); err != nil {
		return nil, err
	}
	r, err := box.Run(ctx, sandbox.Task{Module: name, Input: input, FuelLimit: fuel})
	if err == nil && r.Status != sandbox.OK {
		err = fmt.Errorf("run on the CPU ended with %s: %s", r.Status, r.Detail)
	}
	return r.Output, err
}

// gpuBenchResult is the --json output of "gpu bench".
type gpuBenchResult struct {
	Card   string  `json:"card"`
	GOPS   float64 `json:"gops"`
	Side   int     `json:"side"`
	Ms     float64 `json:"milliseconds"`
	Agrees bool    `json:"agrees"`
}

func gpuBench(a *core.App) *cobra.Command {
	var backend string
	c := &cobra.Command{
		Use: "bench", Short: "Benchmark this machine's GPU as an orchestrator would", Args: cobra.NoArgs,
		Long: "Multiply int8 matrices on this machine's GPU, and check some rows of the result on the CPU. The GPU is accessed\n" +
			"through an installed Chromium, or through the library given with --gpu.",
		Example: "  shardy gpu bench",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			c, err := openGPU(ctx, backend)
			if err != nil {
				return err
			}
			defer c.close()
			s, err := card.Measure(ctx, c)
			if err != nil {
				return err
			}
			m := gpuBenchResult{
				Card:   c.name,
				GOPS:   float64(s.Mops) / 1000,
				Side:   s.Side,
				Ms:     float64(s.Took.Microseconds()) / 1000,
				Agrees: s.Agrees,
			}
			if a.JSON {
				err = a.PrintJSON(m)
			} else {
				err = a.PrintFields("gpu", m.Card, "speed", fmt.Sprintf("%.1f GOPS", m.GOPS),
					"product", fmt.Sprintf("%d x %d in %.1f ms", m.Side, m.Side, m.Ms))
			}
			if err == nil && !m.Agrees {
				err = core.Exitf(core.ExitFailed,
					"the GPU's result differs from the CPU's: an orchestrator would not send kernels to it")
			}
			return err
		}),
	}
	gpuFlag(c, &backend)
	return c
}
