package wasmcmd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/gateway/agent/gpu"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/browser/card"
	"github.com/shardy-network/orchestrator/gateway/browser/headless"
)

// Browser is what --gpu says for an installed Chromium. Anything else is a library.
const Browser = "browser"

// openedCard is this machine's graphics card, whatever reaches it.
type localGPU struct {
	card.Runner
	name  string
	close func()
}

// gpuFlag adds the flag that says what reaches the card.
func gpuFlag(c *cobra.Command, backend *string) {
	c.Flags().StringVar(backend, "gpu", Browser, "what reaches the card: browser (an installed Chromium), or the file of wgpu-native's library")
}

func openGPU(ctx context.Context, backend string) (*localGPU, error) {
	if backend != Browser {
		c, err := gpu.Open(ctx, gpu.Config{Library: backend})
		if err != nil {
			return nil, fmt.Errorf("--gpu: %w", err)
		}
		return &localGPU{c, c.Name.String(), c.Close}, nil
	}
	if err := headless.Sandboxed(); err != nil {
		return nil, core.Usagef("%w, or name a library with --gpu", err)
	}
	c, err := card.Open(ctx)
	if err != nil {
		return nil, err
	}
	return &localGPU{c, c.Name, c.Close}, nil
}

// ranKernel is what gpu run prints with --json.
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
		Use: "run FILE", Short: "Compute a kernel over one input on this machine's graphics card", Args: cobra.ExactArgs(1),
		Long: "Compute a kernel over one input on this machine's graphics card, which an installed Chromium reaches, or the library\n" +
			"that --gpu names. With --check the processor computes it too, and the command fails if the results differ. With\n" +
			"--spot-check it computes only the workgroups that write so many words of the result, drawn at random: of a kernel with\n" +
			"one pass that uses no atomics on its result.",
		Example: "  shardy gpu run primes.wgsl --input first.bin --output out.bin --check",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if a.JSON && outputFile == "-" {
				outputFile = ""
			}
			text, err := a.ReadInput(args[0], kernel.MaxBytes+1)
			if err != nil {
				return err
			}
			k, err := workcmd.ParseKernel(args[0], text)
			if err != nil {
				return err
			}
			input, err := a.ReadInput(inputFile, kernel.MaxMemory)
			if err != nil {
				return err
			}
			if len(input) != k.Input() {
				return core.Usagef("--input has %d bytes, and %s takes %d at a time", len(input), args[0], k.Input())
			}
			if _, ok := k.Writers(0); spotWords != 0 && (!ok || spotWords < 0 || spotWords > maxSpotCheckWords) {
				return core.Usagef("--spot-check takes 1 to %d words, of a kernel with one pass and no atomics on its result; --check takes every kernel", maxSpotCheckWords)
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
				Card: c.name, Seconds: took.Seconds(), Fuel: k.Cost(), InputBytes: len(input), OutputBytes: len(output), Output: core.Hex(sum[:]),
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
				r.Groups, r.Agrees = &groups, &same
			}
			return reportKernelRun(ctx, a, r, output, outputFile)
		}),
	}
	c.Flags().StringVar(&inputFile, "input", "-", "file with the input, - for stdin")
	c.Flags().BoolVar(&check, "check", false, "compare with what the processor computes")
	c.Flags().IntVar(&spotWords, "spot-check", 0, "compare so many random words, and what their workgroups write besides")
	c.MarkFlagsMutuallyExclusive("check", "spot-check")
	gpuFlag(c, &backend)
	core.OutputFlag(c, &outputFile, "output", "o", "-", "file to write, - for stdout")
	return c
}

func reportKernelRun(ctx context.Context, a *core.App, r kernelRunResult, output []byte, to string) error {
	if to != "" {
		if err := a.WriteOutput(ctx, to, output); err != nil {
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
		return core.Exitf(core.ExitFailed, "the processor computes something else: do not give kernels to this card")
	case r.Groups != nil:
		a.Logf("the processor computes the same in %d workgroups", *r.Groups)
	default:
		a.Logf("the processor computes the same")
	}
	return nil
}

// runTwin computes a kernel on the processor.
func runOnCPU(ctx context.Context, k *kernel.Kernel, input []byte) ([]byte, error) {
	_, module, _ := k.Twin()
	return runKernelModule(ctx, k, module, k.Cost(), input)
}

const maxSpotCheckWords = 1000

// spotCheck computes the workgroups that write some words of a card's result, drawn at random, and says how many they were.
func spotCheck(ctx context.Context, k *kernel.Kernel, input, output []byte, words int) (count int, agrees bool, err error) {
	sampled := make([]int, words)
	var groups [][3]uint32
	for i := range sampled {
		word := rand.IntN(len(output) / 4)
		sampled[i] = word
		writers, ok := k.Writers(word)
		if !ok {
			return 0, false, core.Exitf(core.ExitFailed, "too many workgroups may write word %d of the result: use --check", word)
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
	return len(groups), kernel.Fits(part, output, sampled), nil
}

// runOnce runs a module that was made of a kernel.
func runKernelModule(ctx context.Context, k *kernel.Kernel, module []byte, fuel uint64, input []byte) ([]byte, error) {
	box, err := sandbox.New(sandbox.Config{MaxModuleMemory: max(k.Memory(), 1<<26), MaxPayload: max(uint64(len(input)), 1<<26)})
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
		err = fmt.Errorf("the processor: %s: %s", r.Status, r.Detail)
	}
	return r.Output, err
}

// measuredCard is what gpu bench prints with --json.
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
		Use: "bench", Short: "Measure this machine's graphics card as an orchestrator does", Args: cobra.NoArgs,
		Long: "Multiply matrices of int8 on this machine's graphics card, which an installed Chromium reaches, or the library that\n" +
			"--gpu names, and compute some of their rows again on the processor.",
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
			m := gpuBenchResult{Card: c.name, GOPS: float64(s.Mops) / 1000, Side: s.Side, Ms: float64(s.Took.Microseconds()) / 1000, Agrees: s.Agrees}
			if a.JSON {
				err = a.PrintJSON(m)
			} else {
				err = a.PrintFields("card", m.Card, "speed", fmt.Sprintf("%.1f GOPS", m.GOPS), "product", fmt.Sprintf("%d x %d in %.1f ms", m.Side, m.Side, m.Ms))
			}
			if err == nil && !m.Agrees {
				err = core.Exitf(core.ExitFailed, "the card computes something else than the processor: it would get no kernels")
			}
			return err
		}),
	}
	gpuFlag(c, &backend)
	return c
}
