package workcmd

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox/prepare"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// RuntimeCommand returns "shardy runtime".
func RuntimeCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "runtime", Short: "Register and list the interpreters that run scripts"}
	c.AddCommand(runtimeAdd(a), runtimeList(a))
	return c
}

func runtimeAdd(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use:   "add [DIRECTORY]",
		Short: "Register a built interpreter for all tenants, or replace the one of its name",
		Args:  cobra.MaximumNArgs(1),
		Long: "The directory is one that cmd/python-runtime/build.sh has written. The default is that script's: python below\n" +
			"$SHARDY_RUNTIMES, or below ~/.cache/shardy/runtimes. If that is missing, it is the runtime of the Debian package.\n" +
			"The command needs the operator or admin role.",
		Example: "  shardy runtime add\n  shardy runtime add /opt/shardy/python",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			built, err := readRuntime(args)
			if err != nil {
				return err
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			// This call finds an orchestrator that is unreachable or has no runtimes before the slow steps do.
			if _, err := api.ListRuntimes(ctx, &operatorv1.ListRuntimesRequest{}); err != nil {
				return submit.ExplainNoRuntimes(err)
			}
			a.Logf("compiling and testing the interpreter, which may take a minute")
			defer a.Waiting("this machine to compile and initialise the interpreter")()
			r, err := built.Register(ctx, api, sandbox.Config{CacheDir: cmdline.CacheDir("", "compiled")})
			if refusal, ok := errors.AsType[*prepare.Refusal](err); ok {
				submit.LogStderr(a.Workspace(), refusal.Stderr)
				return core.Exitf(core.ExitRefused, "%w", err)
			} else if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintMessage(r)
			}
			return a.PrintFields("runtime", r.Name, "version", r.Version, "module", core.Hex(r.Module),
				"memory", core.FormatBytes(r.MemoryBytes))
		}),
	}
}

// readRuntime reads the runtime in the directory that args holds, or in the default one.
func readRuntime(args []string) (*pythonjob.Built, error) {
	var dir string
	if len(args) > 0 {
		dir = args[0]
	} else {
		root, err := pythonjob.DefaultDir("")
		if err != nil {
			return nil, err
		}
		dir = pythonjob.FindBuilt(root, pythonjob.Runtime)
	}
	built, err := pythonjob.ReadBuilt(dir)
	if errors.Is(err, pythonjob.ErrNotBuilt) {
		name := filepath.Base(dir)
		if !pythonjob.IsRuntime(name) {
			name = pythonjob.Runtime
		}
		return nil, core.Exitf(core.ExitNotFound, "%w: %s", err, pythonjob.Remedy(name, dir))
	}
	return built, err
}

func runtimeList(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the registered interpreters", Args: cobra.NoArgs, Example: "  shardy runtime list",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			res, err := api.ListRuntimes(ctx, &operatorv1.ListRuntimesRequest{})
			if err != nil {
				return submit.ExplainNoRuntimes(err)
			}
			return core.PrintList(a, "runtimes", res.Runtimes, "", "NAME VERSION MODULE MEMORY FUEL ADDED-BY",
				func(r *eventv1.Runtime) []any {
					return []any{r.Name, r.Version, core.Hex(r.Module), core.FormatBytes(r.MemoryBytes), r.FuelLimit, r.AddedBy}
				})
		}),
	}
}
