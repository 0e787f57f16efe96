package workcmd

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// runFlags are the flags of "shardy run".
type runFlags struct {
	submit.Request
	stages stageFlags
}

const runHelp = `Admit the module, split the input into chunks, have workers compute and verify each chunk, and write the
outputs in order. Computing starts during the upload, and each output is written once those before it are verified.
Progress is printed to stderr.

An ordinary program built for WASI (GOOS=wasip1 GOARCH=wasm go build) reads its chunk from standard input and
writes its result to standard output. So does a Python script, which needs the deployment's Python runtime (see
shardy runtime). For a WGSL kernel, the size of its buffers determines the chunk size.

The program's arguments follow "--". With --param or --params, the run is a parameter sweep: it needs no input,
{NAME} stands for each task's value, and the output is a table. With --split files, {file} names each task's file.

When text is split into lines or records, input that is compressed with gzip, zstd or bzip2 is decompressed.

The run continues if this command is interrupted. The same command then waits for it again, and computes nothing twice.

With a --time-limit above 5m, a program or script runs in segments, so that a chunk continues when its workers leave.

The flags --then and --reduce add stages. A program's settings (--arg, --env, --data, --memory and others) and
--max-output apply to the first stage only, and --fuel and --segment to all. To set more, give a pipeline file
instead of MODULE. Its keys are the names of flags, its paths are relative to the file, and flags on the command
line override it.

  {"input": "corpus.gz", "split": "lines", "stages": [
    {"program": "map.wasm", "args": ["-i"], "fuel": 2e11},
    {"program": "sum.wasm", "feed": "reduce", "memory": 128},
    {"program": "top.wasm", "env": {"TOP": "10"}}]}`

// RunCommand returns "shardy run".
func RunCommand(a *core.App) *cobra.Command {
	f := new(runFlags)
	c := f.command()
	c.RunE = func(c *cobra.Command, args []string) error {
		data, err := submit.ReadModule(c.Context(), a.Workspace(), args[0])
		if err != nil { // Usage errors, which App.RunE finds, take precedence.
			return a.RunE(func(context.Context, []string) error { return err })(c, args)
		}
		// A pipeline file sets flags, so it is read before App.RunE checks the files that they name.
		file, module, err := f.readStages(a, c, args, data)
		if err != nil {
			return err
		}
		return a.RunE(func(ctx context.Context, _ []string) error { return run(ctx, a, file, module, &f.Request) })(c, args)
	}
	return c
}

// command returns "shardy run" with flags that set f, and without an action.
func (f *runFlags) command() *cobra.Command {
	c := &cobra.Command{
		Use:   "run MODULE [-- ARGUMENT...]",
		Short: "Run a program, Python script, module or GPU kernel over an input split into chunks",
		Long:  runHelp,
		Args:  moduleAndArguments,
		Example: "  shardy run count.wasm --input corpus.txt --split lines --arg -v\n" +
			"  shardy run sim.wasm --param rate=0.1,0.2 --param seed=1..100 -o results.csv -- -r {rate} -s {seed}\n" +
			"  shardy run clean.py --input events.jsonl --split lines --package dateutil -o clean.jsonl\n" +
			"  shardy run primes.wasm --input ranges.bin --chunk-size 16 --output counts.bin\n" +
			"  shardy run map.wasm --then filter.wasm --reduce sum.wasm --input corpus.gz --split lines\n" +
			"  shardy run pipeline.json --output counts.txt",
	}
	c.Flags().StringVar(&f.Input, "input", "-", "input file, or directory with --split files; - for stdin")
	core.OutputOrDirFlag(c, &f.Output,
		"output", "o", "-", "file to write, - for stdout; a directory with --split files or --output-files",
		f.OutputIsDir)
	c.Flags().Uint64Var(&f.ChunkSize, "chunk-size", 0,
		"chunk size in bytes, which is a maximum with --split lines or csv (0 for a single chunk, or for an automatic size with --split)")
	c.Flags().StringVar(&f.Split,
		"split", "", "how to split the input: lines; csv (repeats the header in each chunk); fasta, fastq, sdf or records; any of those with =N (N records per chunk); bytes=N; or files (one chunk per file in a directory)")
	c.Flags().StringVar(&f.RecordStart, "record-start", "", "with --split records: the text with which the first line of each record begins")
	addCSVFlags(&f.CSV, c)
	c.Flags().BoolVar(&f.DryRun, "dry-run", false, "print the number of tasks and the first command lines, and submit nothing")
	addHeaderOnceFlag(c, &f.HeaderOnce)
	f.stages.addFlags(c)
	core.HiddenFlag(c, &f.Hidden)
	c.Flags().StringVar(&f.Canary,
		"canary", "", "input file for the module's trial run (default: the first chunk, up to 64 KiB)")
	c.Flags().Uint32Var(&f.MaxFailures, "max-failures", 0,
		"maximum number of chunks that may fail and be omitted from the output; if more fail, the pipeline fails until it is resumed")
	c.Flags().StringVar(&f.Name, "name", "", "name of the pipeline (default: the module's file name)")
	c.Flags().BoolVar(&f.Detach, "detach", false, "upload the input, print the pipeline's ID and exit without waiting")
	cmdline.GroupFlags(c, "Input and Output", "header-line", "delimiter", "no-quotes", "record-start", "header-once", "hidden")
	addSweepFlags(&f.Sweep, c)
	cmdline.GroupFlags(c, "Stage", "then", "reduce")
	addStageFlags(&f.Request, c)
	c.Flags().Var((*credentialsFlag)(&f.Credentials), "credentials", credentialsUsage)
	AddPipelineFlags(&f.Options, c, "pool")
	addSegmentFlag(&f.Options, c)
	c.Flags().BoolVar(&f.WaitForCheck, "wait-for-check", false,
		"wait for the referee's first check even if that needs hours more, instead of writing the output unchecked")
	cmdline.GroupFlags(c, "Verification", "wait-for-check")
	AddProvenanceFlag(&f.Request, c)
	fuel := c.Flags().Lookup("fuel")
	fuel.Usage = fmt.Sprintf("maximum fuel per chunk, for example 2e11; one unit is about one instruction (default: %s for a module, %d for a WASI program or ten times that above 512 MiB of memory, the runtime's limit for a script, and a kernel's own cost)", fuel.DefValue, uint64(submit.ProgramFuel))
	fuel.DefValue = "0" // pflag leaves a default of "0" out of the help.
	cmdline.GroupFlags(c, cmdline.CommonGroup, "input", "output", "chunk-size", "split", "arg", "detach")
	cmdline.GroupFlags(c, "Program", "canary", "package", "credentials")
	cmdline.GroupFlags(c, "Submission", "max-failures", "name", "dry-run")
	f.Given = c.Flags().Changed
	return c
}

// addStageFlags adds the flags that configure a program or a script.
func addStageFlags(f *submit.Request, c *cobra.Command) {
	AddProgramFlags(&f.ProgramOptions, c)
	c.Flags().StringArrayVar(&f.Packages, "package", nil,
		"pure-Python package for a script: the name of an installed one, a directory, a .py file or a wheel (repeatable)")
}

// readStages completes f, whose command is c, with the stages of its flags or of a pipeline file.
// args are the command's arguments, and data is the content of the first. It returns the file and the module of
// the first stage.
func (f *runFlags) readStages(
	a *core.App, c *cobra.Command, args []string, data []byte,
) (file string, module []byte, err error) {
	name := args[0]
	f.Typed = submit.TypedRun{File: name, Flags: typedFlags(c), Args: args[1:]}
	f.Typed.Recorded = RecordedCommand(c, args, "pool", nil)
	if err := f.setArguments(c.Flags(), args[1:]); err != nil {
		return "", nil, err
	}
	file, module = name, data
	if isPipelineFile(name, data) {
		file, module, err = f.readPipelineFile(a, c, name, data)
	} else {
		err = f.addFlagStages()
	}
	if err != nil {
		return "", nil, err
	}
	return file, module, f.Validate(a.Workspace())
}

func (f *runFlags) readPipelineFile(
	a *core.App, c *cobra.Command, name string, data []byte,
) (file string, module []byte, err error) {
	if len(f.stages.then)+len(f.stages.reduce) > 0 {
		return "", nil, core.Usagef("--then and --reduce cannot extend a pipeline file: add the stage to %s", name)
	}
	dir, base := filepath.Split(name)
	p, err := parsePipelineFile(data, dir)
	if !f.IsGiven("param") {
		f.Sweep.ParamDir = dir
	} else if slices.ContainsFunc(p.settings, func(s setting) bool { return s.flag == "param" }) {
		a.Workspace().AddNotes("--param replaces all parameters of the key \"param\" in " + name)
	}
	if err == nil && f.Replay != nil {
		err = f.CheckPaths(p.paths(f.IsGiven)...)
	}
	if err == nil {
		file, err = p.apply(f, c.Flags())
	}
	if err != nil {
		return "", nil, core.Usagef("%s: %w", name, err)
	}
	if f.Name == "" && name != "-" {
		f.Name = base
	}
	module, err = submit.ReadModule(c.Context(), a.Workspace(), file)
	return file, module, err
}

// run runs the module, which was read from file, and the later stages of f.
func run(ctx context.Context, a *core.App, file string, module []byte, f *submit.Request) error {
	switch {
	case a.JSON && !f.Detach && !f.DryRun && f.ToStdout():
		return core.Usagef("--json uses stdout: specify a file for the output with --output")
	case f.Input == "-" && f.Canary == "-":
		return core.Usagef("--input and --canary cannot both read stdin: specify a file for one of them")
	}
	if err := f.StartRecording(a.Workspace(), f.Typed.Recorded, ReleaseVersions); err != nil {
		return err
	}
	if err := f.CheckRecordedProgram(file); err != nil {
		return err
	}
	api, err := a.Dial()
	if err != nil {
		return err
	}
	defer f.Close()
	prepared, err := submit.Prepare(ctx, a.Workspace(), Remote(a, api), file, module, f)
	if err != nil {
		return err
	}
	if f.DryRun {
		return printDryRun(a, prepared)
	}
	// With this handler, a write to a closed stdout fails instead of killing the process, which can then
	// cancel the pipeline or say that it continues.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	result, err := prepared.Execute(ctx)
	if err != nil || !a.JSON && !f.Detach {
		return err
	}
	return printRun(a, result)
}

func printRun(a *core.App, r submit.RunResult) error {
	if a.JSON {
		return a.PrintJSON(r)
	}
	return a.PrintLine("%s", r.ID)
}

func printDryRun(a *core.App, prepared *submit.Run) error {
	r, err := prepared.Describe()
	if err != nil {
		return err
	}
	if a.JSON {
		return a.PrintJSON(r)
	}
	lines := append([]string{phrase.Count(r.Tasks, "task")}, r.Commands...)
	if more := r.Tasks - len(r.Commands); more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return a.PrintLines(lines...)
}

func addCSVFlags(f *submit.CSVOptions, c *cobra.Command) {
	c.Flags().Uint32Var(&f.HeaderLine, "header-line", 0, "with --split csv: line number of the header; the lines above it are skipped (0 for the first line)")
	c.Flags().StringVar(&f.Delimiter, "delimiter", "", "with --split csv: field separator, either one character or \"tab\" (default: inferred)")
	c.Flags().BoolVar(&f.NoQuotes, "no-quotes", false, "with --split csv: treat quotes as ordinary characters, so that every line is a record")
}
