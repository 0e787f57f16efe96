package workcmd

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

func addSweepFlags(s *submit.SweepOptions, c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&s.Params, "param", nil,
		"parameter with a list or range of values, such as rate=0.1,0.2, seed=1..100 or x=0..1..0.25; several form their product")
	f.StringVar(&s.Table, "params", "", "table with a column for each parameter and a row for each task; - for stdin")
	f.StringVar(&s.Decimal, "decimal", "", "decimal mark in --params: comma passes 0,5 as 0.5, and point passes it unchanged")
	f.StringArrayVar(&s.Paths, "path", nil, "`NAME` of a parameter whose values are files or directories to send with each task (repeatable)")
	f.StringArrayVar(&s.Templates, "template", nil,
		"give each task the file NAME, which is FILE with its placeholders replaced, as NAME=FILE (repeatable)")
	f.StringVar(&s.Stdin, "stdin-template", "", "`FILE` that becomes each task's standard input, with its placeholders replaced")
	f.StringArrayVar(&s.Local, "local-column", nil,
		"`NAME` of a column of --params that only appears in the table: it is not sent, and affects neither reuse nor random numbers (repeatable)")
	addTableFlags(s, c)
	cmdline.GroupFlags(c, "Sweep", "param", "params", "decimal", "local-column", "path", "template", "stdin-template", "format", "parse", "plain-cells")
}

// addTableFlags adds only the flags for the form of the table.
func addTableFlags(s *submit.SweepOptions, c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&s.PlainCells, "plain-cells", false,
		"in CSV and TSV, put no apostrophe before a text such as -O2 or =x; do not open such a table in a spreadsheet")
	f.StringVar(&s.Format, "format", "", "format of the table: csv, tsv or jsonl (default: by the extension of --output, or csv)")
	f.StringVar(&s.Parse, "parse", "", "turn outputs into columns: json; csv, with a header; or csv=NAME,NAME, without one")
}

// moduleAndArguments checks the positional arguments of "shardy run".
func moduleAndArguments(c *cobra.Command, args []string) error {
	switch dash := c.ArgsLenAtDash(); {
	case dash == 1:
		return nil
	case dash > 1:
		args = args[:dash]
	}
	return cobra.ExactArgs(1)(c, args)
}

// setArguments sets --arg to the words after "--".
func (f *runFlags) setArguments(flags *pflag.FlagSet, words []string) error {
	if len(words) > 0 && flags.Changed("arg") {
		return core.Usagef("--arg and -- both give arguments: put all of them after --")
	}
	f.Sweep.Dashed = len(words) > 0
	for _, word := range words {
		if err := flags.Set("arg", word); err != nil {
			return err
		}
	}
	return nil
}
