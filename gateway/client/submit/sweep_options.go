package submit

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// SweepOptions give each task of a run its own command line.
type SweepOptions struct {
	Params    []string // NAME=VALUES; several form their product
	ParamDir  string   // the directory of the pipeline file that has set Params
	Table     string   // a file with a column for each parameter and a row for each task
	Decimal   string   // the decimal mark in Table: point or comma
	Local     []string // the columns of Table that are not sent
	Paths     []string // the parameters whose values are files to send
	Templates []string // NAME=FILE, for a file with placeholders that each task receives
	Stdin     string   // a file with placeholders that becomes each task's standard input
	Dashed    bool     // the arguments followed "--", and so may have placeholders

	// These describe the table of the results.
	Format     string // csv, tsv or jsonl
	Parse      string // how outputs become columns; see [tasktable.NewParser]
	PlainCells bool   // do not escape the cells that a spreadsheet would take for a formula

	archives bool         // the outputs of a stored table are archives, even if their files are not wanted
	rows     *sweep.Store // the rows of Table, once it has been read
}

func (s *SweepOptions) close() {
	if s.rows != nil {
		s.rows.Close()
	}
}

func (s *SweepOptions) hasParameters() bool { return len(s.Params) > 0 || s.Table != "" }

func (s *SweepOptions) hasTemplates() bool { return len(s.Templates) > 0 || s.Stdin != "" }

// isSweep reports whether the tasks have their own command lines or files. No released command line does.
func (f *Request) isSweep() bool {
	s := &f.Sweep
	return s.hasParameters() || f.Split == "files" && (s.Dashed || s.hasTemplates() || s.Format+s.Parse != "")
}

// hasTable reports whether the output is a table of the tasks.
func (f *Request) hasTable() bool {
	s := &f.Sweep
	asksForTable := s.Format+s.Parse != "" || tasktable.FormatOf(f.Output) != ""
	return !f.joinsOutputs() && (s.hasParameters() || f.isSweep() && asksForTable)
}

// checkSweepOptions refuses flags that contradict each other or would have no effect.
func (f *Request) checkSweepOptions() error {
	s := &f.Sweep
	switch {
	case !f.isSweep() && (s.hasTemplates() || len(s.Paths) > 0):
		return Usagef("--path, --template and --stdin-template apply to a sweep: add --param, --params or --split files")
	case !f.hasTable() && s.Format+s.Parse != "":
		return Usagef("--format and --parse apply to a table of tasks, which needs --param, --params or --split files, and no --reduce")
	case !f.hasTable() && s.PlainCells:
		return Usagef("--plain-cells applies to a table of tasks, which needs --param, --params or --format, and no --reduce")
	case len(s.Local) > 0 && s.Table == "":
		return Usagef("--local-column names a column of --params: add that")
	case s.Decimal != "" && (s.Table == "" || s.Decimal != "point" && s.Decimal != "comma"):
		return Usagef("--decimal %s: want point or comma, together with --params", s.Decimal)
	case f.KeepStderr && len(f.Later) > 0,
		slices.ContainsFunc(f.Later, func(l *Stage) bool {
			return l.Request.KeepStderr && (l.Request != f.lastStage() || l.Feed == eventv1.StageFeed_STAGE_FEED_REDUCE)
		}):
		return Usagef("--keep-stderr would change the input of a later stage: set it only for a last stage that does not reduce")
	case !f.isSweep():
	case f.CSV != CSVOptions{}:
		return Usagef("--header-line, --delimiter and --no-quotes apply to --split csv: the form of --params is detected, and .tsv means tabs")
	case len(sweep.Placeholders(f.Output)) > 0:
		return Usagef("--output has no placeholders: --output-files gives each task a directory")
	case f.Split != "" && f.Split != "files" || f.ChunkSize != 0 || f.RecordStart != "":
		return Usagef("a sweep cannot cut its input: give all of it to each task with --input or --data, or use --split files")
	case f.IsGiven("input") && f.Split == "" && s.Stdin != "":
		return Usagef("--input and --stdin-template both give standard input: omit one of them")
	case f.hasTable() && f.HeaderOnce:
		return Usagef("--header-once does not apply to a table of tasks: use --parse csv")
	}
	return nil
}

// tableOutput returns the file of the table, and the directory for the tasks' directories if they have any.
func (f *Request) tableOutput() (file, dir string) {
	switch {
	case !f.lastStage().OutputFiles:
		return f.Output, ""
	case tasktable.FormatOf(f.Output) != "":
		return f.Output, strings.TrimSuffix(f.Output, filepath.Ext(f.Output)) + "-files"
	}
	return filepath.Join(f.Output, "results."+cmp.Or(f.Sweep.Format, string(tasktable.CSV))), cmp.Or(f.Output, "-")
}

// OutputIsDir reports whether --output names a directory.
func (f *Request) OutputIsDir() bool {
	if f.hasTable() {
		_, dir := f.tableOutput()
		return dir == f.Output
	}
	return f.outputOptions().ToDir()
}

// TableFormat returns the format of the table in the named file.
func (s *SweepOptions) TableFormat(file string) (tasktable.Format, error) {
	misleading := []string{".json", ".xlsx", ".xls", ".ods", ".parquet", ".npy", ".gz", ".zst", ".bz2", ".xz"}
	format := tasktable.FormatOf("." + s.Format)
	switch {
	case s.Format != "" && format == "":
		return "", Usagef("--format %s: want csv, tsv or jsonl", s.Format)
	case s.Format == "" && slices.Contains(misleading, strings.ToLower(filepath.Ext(file))):
		return "", Usagef("--output %s: a table is written as .csv, .tsv or .jsonl; --format allows any name", file)
	}
	return cmp.Or(format, tasktable.FormatOf(file), tasktable.CSV), nil
}
