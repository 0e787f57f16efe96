package cli

import (
	"context"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/admincmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/auditcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/examplecmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/infercmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/ledgercmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/wasmcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
)

// NewRoot returns the root command with all client commands and the given extra ones.
func NewRoot(extra ...*cobra.Command) *cobra.Command {
	root, _ := newRoot(os.Stdin, os.Stdout, os.Stderr, os.Getenv, extra)
	return root
}

func newRoot(
	in io.Reader, out, errOut io.Writer, env func(string) string, extra []*cobra.Command,
) (*cobra.Command, *core.App) {
	a := &core.App{In: in, Out: out, Err: errOut, Env: env}
	root := &cobra.Command{
		Use:     "shardy",
		Short:   "Run verified computations on untrusted machines",
		Long:    "Shardy distributes work to untrusted machines, verifies their results, and records every step in an event log.\n\n" + "Exit codes: 0 ok, 1 failed, 2 usage, 3 not found, 4 refused, 5 unavailable, 6 timeout.",
		Version: cmdline.ReadBuildInfo().String(), SilenceErrors: true, SilenceUsage: true,
		CompletionOptions: cobra.CompletionOptions{HiddenDefaultCmd: false},
	}
	root.SetVersionTemplate("{{.Version}}\n")
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errOut)
	root.SetFlagErrorFunc(cmdline.FlagError)
	p := root.PersistentFlags()
	p.StringVar(&a.Flags.Address,
		"address", "", "URL of the orchestrator's API, for example http://127.0.0.1:7420, or a comma-separated list for a cluster (env SHARDY_ADDRESS)")
	p.StringVar(&a.Flags.Token,
		"token", "", "bearer token for the API (prefer env SHARDY_TOKEN, because other users can see command lines)")
	p.StringVar(&a.Flags.Context, "context", "", "saved context to use (env SHARDY_CONTEXT)")
	p.BoolVar(&a.JSON, "json", false, "print JSON, one document per line")
	p.BoolVar(&a.Yes, "yes", false, "do not ask for confirmation before irreversible actions")
	p.DurationVar(&a.Timeout, "timeout", 0, "time limit for the command, for example 30s (0 for no limit)")
	root.AddGroup(
		&cobra.Group{ID: groupWork, Title: "Work:"}, &cobra.Group{ID: groupOperate, Title: "Operate:"},
		&cobra.Group{ID: groupInspect, Title: "Inspect:"}, &cobra.Group{ID: groupLedger, Title: "Ledger:"},
		&cobra.Group{ID: groupSelf, Title: "Settings and version:"},
	)
	add := func(group string, cmds ...*cobra.Command) {
		for _, c := range cmds {
			c.GroupID = group
			root.AddCommand(c)
		}
	}
	add(groupWork, workcmd.RunCommand(a), infercmd.Command(a), infercmd.GenerateCommand(a), examplecmd.Command(a),
		workcmd.JobCommand(a), workcmd.PipelineCommand(a), workcmd.ModuleCommand(a), workcmd.RuntimeCommand(a),
		wasmcmd.WasmCommand(a), wasmcmd.GPUCommand(a))
	add(groupWork, wasmcmd.CompilerCommands(a)...)
	add(groupOperate, admincmd.WorkerCommand(a, ledgercmd.WorkerCommands(a)...), workcmd.DLQCommand(a),
		admincmd.PolicyCommand(a), admincmd.StatusCommand(a), admincmd.ClusterCommand(a))
	add(groupOperate, admincmd.TokenCommand(a), admincmd.TenantCommand(a, workcmd.TenantDeleteCommand(a)),
		admincmd.UsageCommand(a))
	add(groupOperate, admincmd.PoolCommand(a), admincmd.SetupCommand(a))
	add(groupOperate, logcmd.BackupCommand(a), logcmd.RestoreCommand(a))
	add(groupInspect, workcmd.DeletionCommand(a), admincmd.AssignmentCommand(a), admincmd.EventCommand(a),
		logcmd.Command(a), auditcmd.Command(a), auditcmd.VerifyCommand(a))
	add(groupLedger, ledgercmd.LedgerCommand(a), ledgercmd.GenesisCommand(a), admincmd.MeshCommand(a))
	add(groupSelf, admincmd.ContextCommand(a), admincmd.VersionCommand(a))
	core.TrackInputFlags(root)
	addExtraCommands(root, extra)
	cmdline.WrapUsageErrors(root)
	cmdline.ReadNumbers(root)
	addCompletions(a, root)
	cmdline.ShowGroupsInHelp(root)
	cmdline.FitHelp(root, cmdline.TerminalWidth(out))
	return root, a
}

// addExtraCommands adds commands that are defined outside this package. An extra command replaces
// an existing one of the same name and adopts its subcommands. For example, "shardy worker" runs a
// worker while "shardy worker list" lists workers.
func addExtraCommands(root *cobra.Command, extra []*cobra.Command) {
	for _, c := range extra {
		for _, existing := range root.Commands() {
			if existing.Name() != c.Name() {
				continue
			}
			subcommands := existing.Commands()
			existing.RemoveCommand(subcommands...)
			c.AddCommand(subcommands...)
			root.RemoveCommand(existing)
		}
		if c.GroupID == "" {
			c.GroupID = groupOperate
		}
		root.AddCommand(c)
	}
}

// These are the IDs of the command groups in the help.
const (
	groupWork    = "work"
	groupOperate = "operate"
	groupInspect = "look"
	groupSelf    = "self"

	groupLedger = "ledger"
)

// Main runs the command line of this process and returns the exit code. If the process was started
// as a sandbox or GPU child, Main runs that child instead.
func Main(extra ...*cobra.Command) int {
	return daemon.Main(func(ctx context.Context) int {
		return run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, os.Getenv, extra...)
	})
}

func run(
	ctx context.Context, args []string, in io.Reader, out, errOut io.Writer, env func(string) string,
	extra ...*cobra.Command,
) int {
	root, a := newRoot(in, out, errOut, env, extra)
	root.SetArgs(args)
	command, err := root.ExecuteContextC(ctx)
	repairOwners(a, command)
	if err == nil {
		return core.ExitOK
	}
	return a.ReportError(cmdline.ClassifyCobraError(err))
}
