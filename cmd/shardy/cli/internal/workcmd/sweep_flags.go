package workcmd

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// sweepFlags are the flags of "shardy run" that give each task its own command line.
type sweepFlags struct {
	params, paths, templates []string
	table, decimal, stdin    string
	format, parse            string
	local                    []string
	plainCells               bool

	dashed   bool         // the arguments followed "--", and so may have placeholders
	archives bool         // the outputs of a stored table are archives, even if their files are not wanted
	paramDir string       // the directory of the pipeline file that has set params
	rows     *sweep.Store // the rows of the table, once it has been read
}

func (s *sweepFlags) close() {
	if s.rows != nil {
		s.rows.Close()
	}
}

func (s *sweepFlags) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&s.params, "param", nil,
		"parameter with a list or range of values, such as rate=0.1,0.2, seed=1..100 or x=0..1..0.25; several form their product")
	f.StringVar(&s.table, "params", "", "table with a column for each parameter and a row for each task; - for stdin")
	f.StringVar(&s.decimal, "decimal", "", "decimal mark in --params: comma passes 0,5 as 0.5, and point passes it unchanged")
	f.StringArrayVar(&s.paths, "path", nil, "`NAME` of a parameter whose values are files or directories to send with each task (repeatable)")
	f.StringArrayVar(&s.templates, "template", nil,
		"give each task the file NAME, which is FILE with its placeholders replaced, as NAME=FILE (repeatable)")
	f.StringVar(&s.stdin, "stdin-template", "", "`FILE` that becomes each task's standard input, with its placeholders replaced")
	f.StringArrayVar(&s.local, "local-column", nil,
		"`NAME` of a column of --params that only appears in the table: it is not sent, and affects neither reuse nor random numbers (repeatable)")
	s.addTableFlags(c)
	cmdline.GroupFlags(c, "Sweep", "param", "params", "decimal", "local-column", "path", "template", "stdin-template", "format", "parse", "plain-cells")
}

// addTableFlags adds only the flags for the form of the table.
func (s *sweepFlags) addTableFlags(c *cobra.Command) {
	f := c.Flags()
	f.BoolVar(&s.plainCells, "plain-cells", false,
		"in CSV and TSV, put no apostrophe before a text such as -O2 or =x; do not open such a table in a spreadsheet")
	f.StringVar(&s.format, "format", "", "format of the table: csv, tsv or jsonl (default: by the extension of --output, or csv)")
	f.StringVar(&s.parse, "parse", "", "turn outputs into columns: json; csv, with a header; or csv=NAME,NAME, without one")
}

func (s *sweepFlags) hasParameters() bool { return len(s.params) > 0 || s.table != "" }

func (s *sweepFlags) hasTemplates() bool { return len(s.templates) > 0 || s.stdin != "" }

// isSweep reports whether the tasks have their own command lines or files. No released command line does.
func (f *RunFlags) isSweep() bool {
	s := &f.sweep
	return s.hasParameters() || f.split == "files" && (s.dashed || s.hasTemplates() || s.format+s.parse != "")
}

// hasTable reports whether the output is a table of the tasks.
func (f *RunFlags) hasTable() bool {
	s := &f.sweep
	asksForTable := s.format+s.parse != "" || tasktable.FormatOf(f.Output) != ""
	return !f.joinsOutputs() && (s.hasParameters() || f.isSweep() && asksForTable)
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
func (f *RunFlags) setArguments(flags *pflag.FlagSet, words []string) error {
	if len(words) > 0 && flags.Changed("arg") {
		return core.Usagef("--arg and -- both give arguments: put all of them after --")
	}
	f.sweep.dashed = len(words) > 0
	for _, word := range words {
		if err := flags.Set("arg", word); err != nil {
			return err
		}
	}
	return nil
}

// checkSweepFlags refuses flags that contradict each other or would have no effect.
func (f *RunFlags) checkSweepFlags() error {
	s := &f.sweep
	switch {
	case !f.isSweep() && (s.hasTemplates() || len(s.paths) > 0):
		return core.Usagef("--path, --template and --stdin-template apply to a sweep: add --param, --params or --split files")
	case !f.hasTable() && s.format+s.parse != "":
		return core.Usagef("--format and --parse apply to a table of tasks, which needs --param, --params or --split files, and no --reduce")
	case !f.hasTable() && s.plainCells:
		return core.Usagef("--plain-cells applies to a table of tasks, which needs --param, --params or --format, and no --reduce")
	case len(s.local) > 0 && s.table == "":
		return core.Usagef("--local-column names a column of --params: add that")
	case s.decimal != "" && (s.table == "" || s.decimal != "point" && s.decimal != "comma"):
		return core.Usagef("--decimal %s: want point or comma, together with --params", s.decimal)
	case f.keepStderr && len(f.later) > 0,
		slices.ContainsFunc(f.later, func(l *localStage) bool {
			return l.flags.keepStderr && (l.flags != f.lastStage() || l.feed == eventv1.StageFeed_STAGE_FEED_REDUCE)
		}):
		return core.Usagef("--keep-stderr would change the input of a later stage: set it only for a last stage that does not reduce")
	case !f.isSweep():
	case f.csv != csvFlags{}:
		return core.Usagef("--header-line, --delimiter and --no-quotes apply to --split csv: the form of --params is detected, and .tsv means tabs")
	case len(sweep.Placeholders(f.Output)) > 0:
		return core.Usagef("--output has no placeholders: --output-files gives each task a directory")
	case f.split != "" && f.split != "files" || f.chunk != 0 || f.recordStart != "":
		return core.Usagef("a sweep cannot cut its input: give all of it to each task with --input or --data, or use --split files")
	case f.Changed("input") && f.split == "" && s.stdin != "":
		return core.Usagef("--input and --stdin-template both give standard input: omit one of them")
	case f.hasTable() && f.headerOnce:
		return core.Usagef("--header-once does not apply to a table of tasks: use --parse csv")
	}
	return nil
}

// tableOutput returns the file of the table, and the directory for the tasks' directories if they have any.
func (f *RunFlags) tableOutput() (file, dir string) {
	switch {
	case !f.lastStage().outputFiles:
		return f.Output, ""
	case tasktable.FormatOf(f.Output) != "":
		return f.Output, strings.TrimSuffix(f.Output, filepath.Ext(f.Output)) + "-files"
	}
	return filepath.Join(f.Output, "results."+cmp.Or(f.sweep.format, string(tasktable.CSV))), cmp.Or(f.Output, "-")
}

// outputIsDir reports whether --output names a directory.
func (f *RunFlags) outputIsDir() bool {
	if f.hasTable() {
		_, dir := f.tableOutput()
		return dir == f.Output
	}
	return f.outputFlags().toDir()
}

// tableFormat returns the format of the table in the named file.
func (s *sweepFlags) tableFormat(file string) (tasktable.Format, error) {
	misleading := []string{".json", ".xlsx", ".xls", ".ods", ".parquet", ".npy", ".gz", ".zst", ".bz2", ".xz"}
	format := tasktable.FormatOf("." + s.format)
	switch {
	case s.format != "" && format == "":
		return "", core.Usagef("--format %s: want csv, tsv or jsonl", s.format)
	case s.format == "" && slices.Contains(misleading, strings.ToLower(filepath.Ext(file))):
		return "", core.Usagef("--output %s: a table is written as .csv, .tsv or .jsonl; --format allows any name", file)
	}
	return cmp.Or(format, tasktable.FormatOf(file), tasktable.CSV), nil
}
