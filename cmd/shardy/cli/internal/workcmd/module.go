package workcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ModuleCommand returns "shardy module".
func ModuleCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "module", Short: "Admit and list WebAssembly modules"}
	c.AddCommand(moduleAdmit(a), moduleList(a))
	return c
}

func moduleAdmit(a *core.App) *cobra.Command {
	var canary string
	var reviewed bool
	program := submit.ProgramOptions{EmbedAll: true}
	c := &cobra.Command{
		Use:   "admit FILE",
		Short: "Validate, rewrite and test-run a module, and print its name (a hash)",
		Args:  cobra.ExactArgs(1),
		Long: "The orchestrator validates the module, rewrites a copy to be deterministic and to count instructions (fuel), test-runs\n" +
			"it and stores it. The command prints the module's name, which is the hash of the rewritten module.",
		Example: "  shardy module admit primes.wasm --canary one-chunk.bin",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			req := &operatorv1.AdmitModuleRequest{Reviewed: reviewed, Keep: true}
			var err error
			req.Module, err = submit.ReadModule(ctx, a.Workspace(), args[0])
			if err != nil {
				return err
			}
			req.Module, err = submit.BindProgram(a.Workspace(), args[0], req.Module, &program)
			if err != nil {
				return err
			}
			if canary != "" {
				req.Canary, err = a.Workspace().ReadInput(canary, submit.MaxCanary)
				if err != nil {
					return err
				}
			}
			req.Canary = program.WithChunkEnv(req.Canary, submit.InputName(canary), 0)
			req.Canary = req.Canary[:min(len(req.Canary), submit.MaxCanary)]
			api, err := a.Dial()
			if err != nil {
				return err
			}
			m, err := api.Admit(ctx, req)
			if err != nil {
				return err
			}
			if err := submit.CheckRewriter(args[0], req.Module, m.Rewriter); err != nil {
				return err
			}
			if a.JSON {
				return a.PrintMessage(m)
			}
			return a.PrintFields("module", core.Hex(m.Name), "original", core.Hex(m.Original), "class", core.EnumName(m.Class),
				"memory", core.FormatBytes(m.MemoryBytes), "size", core.FormatBytes(m.Size), "canary fuel",
				m.CanaryFuel, "canonical NaN", m.CanonicalNan)
		}),
	}
	c.Flags().StringVar(&canary, "canary", "", "input file for the trial run, at most 64 KiB")
	c.Flags().BoolVar(&reviewed, "reviewed", false,
		"skip NaN canonicalisation; use it only if you have checked that NaN bits cannot affect the run, because honest workers may otherwise disagree (requires the admin role)")
	c.Flags().BoolVar(&program.Resumable, "resumable", false, "let the jobs of a WASI program run in segments (see --segment of shardy job submit)")
	AddProgramFlags(&program, c)
	AddHiddenFlag(c)
	cmdline.GroupFlags(c, cmdline.CommonGroup, "arg", "env", "data", "memory")
	cmdline.GroupFlags(c, "Admission", "canary", "reviewed", "resumable")
	return c
}

func moduleList(a *core.App) *cobra.Command {
	var p core.Paging
	c := &cobra.Command{
		Use: "list", Short: "List admitted modules", Args: cobra.NoArgs, Example: "  shardy module list",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			rows, next, err := core.FetchPages(ctx, p,
				func(ctx context.Context, size uint32, token string) ([]*eventv1.ModuleAdmitted, string, error) {
					res, err := api.ListModules(ctx, &operatorv1.ListModulesRequest{PageSize: size, PageToken: token})
					return res.GetModules(), res.GetNextPageToken(), err
				})
			if err != nil {
				return err
			}
			return core.PrintList(a, "modules", rows, next, "NAME CLASS MEMORY SIZE CANARY-FUEL",
				func(m *eventv1.ModuleAdmitted) []any {
					return []any{
						core.Hex(m.Name), core.EnumName(m.Class), core.FormatBytes(m.MemoryBytes), core.FormatBytes(m.Size), m.CanaryFuel,
					}
				})
		}),
	}
	p.AddFlags(c)
	return c
}
