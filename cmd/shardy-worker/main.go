// Command shardy-worker is the worker alone, for the computers of contributors. It has the flags of "shardy worker".
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/cmd/internal/workercmd"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/agent/service"
)

func main() {
	os.Exit(daemon.Main(func(ctx context.Context) int { return run(ctx, os.Args[1:], os.Stdout, os.Stderr) }))
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	root := newRoot()
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmdline.FitHelp(root, cmdline.TerminalWidth(stdout))
	if err := root.ExecuteContext(ctx); err != nil {
		return report(stderr, cmdline.ClassifyCobraError(err))
	}
	return cmdline.ExitOK
}

func newRoot() *cobra.Command {
	root := workercmd.Standalone(leaveService)
	root.Use = "shardy-worker"
	root.Short = "Run a worker"
	root.Long = "Run a worker. It connects to an orchestrator, passes a benchmark, runs tasks and returns signed results."
	root.Example = "  shardy-worker --server https://shardy.example.org"
	root.Version = strings.TrimPrefix(cmdline.ReadBuildInfo().String(), "shardy ")
	root.SilenceErrors = true
	root.SilenceUsage = true
	root.SetFlagErrorFunc(cmdline.FlagError)
	for _, c := range root.Commands() {
		c.Example = strings.ReplaceAll(c.Example, "shardy worker", root.Use)
	}
	root.AddCommand(serviceCommand(), versionCommand())
	cmdline.WrapUsageErrors(root)
	cmdline.ReadNumbers(root)
	cmdline.ShowGroupsInHelp(root)
	return root
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of this build",
		Args:  cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(c.OutOrStdout(), cmdline.ReadBuildInfo())
			return err
		},
	}
}

// report prints err and returns its exit code.
func report(stderr io.Writer, err error) int {
	for _, line := range cmdline.ErrorLines(err) {
		fmt.Fprintln(stderr, "shardy-worker:", safetext.OneLine(safetext.RedactText(line)))
	}
	if e, ok := errors.AsType[*cmdline.ExitError](err); ok {
		if e.Code == cmdline.ExitRefused && service.IsLaunchdAgent() { // A banned worker must not be restarted.
			return cmdline.ExitOK
		}
		return e.Code
	}
	if errors.Is(err, fs.ErrNotExist) {
		return cmdline.ExitNotFound
	}
	return cmdline.ExitFailed
}
