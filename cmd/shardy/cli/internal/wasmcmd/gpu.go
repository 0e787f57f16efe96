package wasmcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// GPUCommand returns the "shardy gpu" command.
func GPUCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "gpu", Short: "Validate, run and benchmark GPU kernels on this machine"}
	c.AddCommand(gpuLint(a), gpuRun(a), gpuBench(a))
	return c
}

// kernelLintResult is the --json output of "gpu lint".
type kernelLintResult struct {
	Name        string      `json:"name"`
	Cost        uint64      `json:"cost"`
	InputBytes  int         `json:"input_bytes"`
	OutputBytes int         `json:"output_bytes"`
	MemoryBytes uint64      `json:"memory_bytes"`
	Passes      []wgsl.Pass `json:"passes"`
	Shader      string      `json:"shader"`
}

func gpuLint(a *core.App) *cobra.Command {
	var shader bool
	c := &cobra.Command{
		Use: "lint FILE", Short: "Validate a kernel and show its cost in fuel (instructions)", Args: cobra.ExactArgs(1),
		Example: "  shardy gpu lint primes.wgsl",
		RunE: a.RunE(func(_ context.Context, args []string) error {
			text, err := a.Workspace().ReadInput(args[0], wgsl.MaxBytes+1)
			if err != nil {
				return err
			}
			k, err := submit.ParseKernel(args[0], text)
			if err != nil {
				return err
			}
			_, twin, _ := k.Twin()
			name, plan := wasm.Name(twin), k.Plan()
			l := kernelLintResult{
				Name: core.Hex(name[:]), Cost: k.Cost(), InputBytes: k.Input(), OutputBytes: k.Output(), MemoryBytes: k.Memory(),
				Passes: plan.Passes, Shader: plan.Shader,
			}
			if a.JSON {
				return a.PrintJSON(l)
			}
			if shader {
				return a.PrintLines(strings.Split(strings.TrimSuffix(l.Shader, "\n"), "\n")...)
			}
			fields := []any{
				"name", l.Name, "cost", fmt.Sprintf("%d fuel", l.Cost), "input", core.FormatBytes(uint64(l.InputBytes)),
				"output", core.FormatBytes(uint64(l.OutputBytes)), "memory", core.FormatBytes(l.MemoryBytes),
			}
			for i, p := range l.Passes {
				fields = append(fields, fmt.Sprintf("pass %d", i+1), fmt.Sprintf("%d x %d x %d workgroups", p.Groups[0], p.Groups[1], p.Groups[2]))
			}
			return a.PrintFields(fields...)
		}),
	}
	c.Flags().BoolVar(&shader, "shader", false, "print the shader that is sent to GPUs")
	return c
}
