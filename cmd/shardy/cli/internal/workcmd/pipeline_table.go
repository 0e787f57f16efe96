package workcmd

import (
	"context"
	"os"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

func pipelineTable(a *core.App) *cobra.Command {
	f := new(submit.Request)
	var follow bool
	c := &cobra.Command{
		Use: "table PIPELINE", Short: "Download the table of a sweep, also while it runs", Args: cobra.ExactArgs(1),
		Long: "Write the table that shardy run writes, without its local columns. A task that has no outcome yet has the status\n" +
			"\"unfinished\". If the sweep has --output-files and the table is a file, the tasks' directories are written beside it.",
		Example: "  shardy pipeline table 01k9x2\n  shardy pipeline table 01k9x2 --follow -o results.csv",
	}
	f.Given = c.Flags().Changed
	c.RunE = core.RunWithID(a, (*core.Client).ResolvePipeline, func(ctx context.Context, api *core.Client, id string) error {
		if a.JSON && f.ToStdout() {
			return core.Usagef("--json uses stdout: specify a file for the table with --output")
		}
		r, err := submit.WriteTable(ctx, a.Workspace(), Remote(a, api), id, follow, f)
		if err != nil || !a.JSON {
			return err
		}
		return a.PrintJSON(r)
	})
	core.OutputOrDirFlag(c, &f.Output, "output", "o", "-", "file to write, - for stdout; with the files of tasks, also a directory",
		func() bool {
			info, err := os.Stat(f.Output)
			return err == nil && info.IsDir()
		})
	c.Flags().BoolVar(&follow, "follow", false, "wait until the pipeline has ended, and exit with 1 unless it has completed")
	addTableFlags(&f.Sweep, c)
	c.Flags().Lookup("parse").Usage += " (default: as in the run)"
	return c
}
