package workcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain"
)

// RunFlags are the flags of "shardy run".
type RunFlags struct {
	Options
	ProgramFlags
	split                 string
	recordStart           string
	csv                   csvFlags
	sweep                 sweepFlags
	dryRun                bool
	typed                 typedRun
	Hidden                bool
	Input, Output, canary string
	chunk                 uint64
	Name                  string
	detach                bool
	headerOnce            bool
	stages                stageFlags
	packages              []string
	credentials           credentialsFlag
	later                 []*localStage          // the stages after the first
	FlagChanged           func(flag string) bool // implements Changed; nil if there is no command line

	words      []string // the flags and arguments that define the work; set by StartRecording
	provenance string
	Recorder   *Recorder // set by StartRecording, if there is a provenance file to write
	Replay     *Replay   // set if the flags come from a provenance file
}

// Changed reports whether a flag was set on the command line.
func (f *RunFlags) Changed(flag string) bool { return f.FlagChanged != nil && f.FlagChanged(flag) }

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
	f := new(RunFlags)
	c := f.command()
	c.RunE = func(c *cobra.Command, args []string) error {
		data, err := ReadModule(c.Context(), a, args[0])
		if err != nil { // Usage errors, which App.RunE finds, take precedence.
			return a.RunE(func(context.Context, []string) error { return err })(c, args)
		}
		// A pipeline file sets flags, so it is read before App.RunE checks the files that they name.
		file, module, err := f.readStages(a, c, args, data)
		if err != nil {
			return err
		}
		return a.RunE(func(ctx context.Context, _ []string) error { return run(ctx, a, file, module, f) })(c, args)
	}
	return c
}

// command returns "shardy run" with flags that set f, and without an action.
func (f *RunFlags) command() *cobra.Command {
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
		f.outputIsDir)
	c.Flags().Uint64Var(&f.chunk, "chunk-size", 0,
		"chunk size in bytes, which is a maximum with --split lines or csv (0 for a single chunk, or for an automatic size with --split)")
	c.Flags().StringVar(&f.split,
		"split", "", "how to split the input: lines; csv (repeats the header in each chunk); fasta, fastq, sdf or records; any of those with =N (N records per chunk); bytes=N; or files (one chunk per file in a directory)")
	c.Flags().StringVar(&f.recordStart, "record-start", "", "with --split records: the text with which the first line of each record begins")
	f.csv.addFlags(c)
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "print the number of tasks and the first command lines, and submit nothing")
	addHeaderOnceFlag(c, &f.headerOnce)
	f.stages.addFlags(c)
	core.HiddenFlag(c, &f.Hidden)
	c.Flags().StringVar(&f.canary,
		"canary", "", "input file for the module's trial run (default: the first chunk, up to 64 KiB)")
	c.Flags().Uint32Var(&f.failures, "max-failures", 0,
		"maximum number of chunks that may fail and be omitted from the output; if more fail, the pipeline fails until it is resumed")
	c.Flags().StringVar(&f.Name, "name", "", "name of the pipeline (default: the module's file name)")
	c.Flags().BoolVar(&f.detach, "detach", false, "upload the input, print the pipeline's ID and exit without waiting")
	cmdline.GroupFlags(c, "Input and Output", "header-line", "delimiter", "no-quotes", "record-start", "header-once", "hidden")
	f.sweep.addFlags(c)
	cmdline.GroupFlags(c, "Stage", "then", "reduce")
	f.addProgramFlags(c)
	c.Flags().Var(&f.credentials, "credentials", credentialsUsage)
	f.AddPipelineFlags(c, "pool")
	f.addSegmentFlag(c)
	f.AddProvenanceFlag(c)
	fuel := c.Flags().Lookup("fuel")
	fuel.Usage = fmt.Sprintf("maximum fuel per chunk, for example 2e11; one unit is about one instruction (default: %s for a module, %d for a WASI program, the runtime's limit for a script, and a kernel's own cost)", fuel.DefValue, uint64(ProgramFuel))
	fuel.DefValue = "0" // pflag leaves a default of "0" out of the help.
	cmdline.GroupFlags(c, cmdline.CommonGroup, "input", "output", "chunk-size", "split", "arg", "detach")
	cmdline.GroupFlags(c, "Program", "canary", "package", "credentials")
	cmdline.GroupFlags(c, "Submission", "max-failures", "name", "dry-run")
	f.FlagChanged = c.Flags().Changed
	return c
}

// addProgramFlags adds the flags that configure a program or a script.
func (f *RunFlags) addProgramFlags(c *cobra.Command) {
	f.ProgramFlags.AddFlags(c)
	c.Flags().StringArrayVar(&f.packages, "package", nil,
		"pure-Python package for a script: the name of an installed one, a directory, a .py file or a wheel (repeatable)")
}

// again describes the command that would do the same work for a changed input or limit, without repeating
// the verified chunks.
func (f *RunFlags) again() string {
	text := "the command again"
	if f.requestID != "" {
		text += ", with another --request-id"
	}
	if f.NoReuse && f.Changed("no-reuse") {
		text += ", without --no-reuse"
	}
	return text
}

// readStages completes f, whose command is c, with the stages of its flags or of a pipeline file.
// args are the command's arguments, and data is the content of the first. It returns the file and the module of
// the first stage.
func (f *RunFlags) readStages(
	a *core.App, c *cobra.Command, args []string, data []byte,
) (file string, module []byte, err error) {
	name := args[0]
	f.typed = typedRun{file: name, flags: f.typedFlags(c), args: args[1:]}
	f.typed.recorded = f.RecordedCommand(c, args, "pool", nil)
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
	return file, module, cmp.Or(f.checkInputIsFile(a), f.checkSweepFlags())
}

func (f *RunFlags) readPipelineFile(
	a *core.App, c *cobra.Command, name string, data []byte,
) (file string, module []byte, err error) {
	if len(f.stages.then)+len(f.stages.reduce) > 0 {
		return "", nil, core.Usagef("--then and --reduce cannot extend a pipeline file: add the stage to %s", name)
	}
	dir, base := filepath.Split(name)
	p, err := parsePipelineFile(data, dir)
	if !f.Changed("param") {
		f.sweep.paramDir = dir
	} else if slices.ContainsFunc(p.settings, func(s setting) bool { return s.flag == "param" }) {
		a.AddNotes("--param replaces all parameters of the key \"param\" in " + name)
	}
	if err == nil && f.Replay != nil {
		err = f.checkPaths(p.paths(f.Changed)...)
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
	module, err = ReadModule(c.Context(), a, file)
	return file, module, err
}

// RunResult is the output of "shardy run --json".
type RunResult struct {
	ID          string   `json:"id"`
	Module      string   `json:"module"`
	Chunks      int      `json:"chunks"`
	Failed      uint32   `json:"failed"`
	InputBytes  int      `json:"input_bytes"`
	OutputBytes uint64   `json:"output_bytes"`
	Output      string   `json:"output"`
	Reused      uint32   `json:"reused"`             // chunks of all stages that took an earlier verdict
	Notes       []string `json:"notes,omitempty"`    // messages about input that was skipped, changed or has failed
	Estimate    string   `json:"estimate,omitempty"` // the cost of --max-wrong-per-million, in words
	Checks
}

// outputFlags returns the form of the output. The last stage decides whether its outputs are archives.
func (f *RunFlags) outputFlags() outputFlags {
	last := f.lastStage()
	return outputFlags{
		to:         f.Output,
		headerOnce: f.headerOnce,
		files:      f.split == "files" && !f.joinsOutputs(),
		archives:   last.outputFiles || last.keepStderr,
	}
}

// run runs the module, which was read from file, and the later stages of f.
func run(ctx context.Context, a *core.App, file string, module []byte, f *RunFlags) error {
	switch {
	case a.JSON && !f.detach && !f.dryRun && f.toStdout():
		return core.Usagef("--json uses stdout: specify a file for the output with --output")
	case f.Input == "-" && f.canary == "-":
		return core.Usagef("--input and --canary cannot both read stdin: specify a file for one of them")
	}
	if err := f.StartRecording(a, f.typed.recorded); err != nil {
		return err
	}
	if f.Recorder != nil && toolchain.LanguageOf(file) != "" {
		return needsCompiler(file)
	}
	if f.Recorder != nil && file == "-" {
		return errUnrecordedStdin
	}
	api, err := a.Dial()
	if err != nil {
		return err
	}
	defer f.sweep.close()
	b, table, err := readRun(ctx, a, api, file, module, f)
	if err != nil {
		return err
	}
	if err := b.examine(ctx, a, api, f); err != nil {
		return err
	}
	if f.dryRun {
		return printDryRun(a, &b, f)
	}
	// With this handler, a write to a closed stdout fails instead of killing the process, which can then
	// cancel the pipeline or say that it continues.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	c := &computation{app: a, api: api, batch: b, flags: f}
	if table != nil {
		err = c.runToTable(ctx, table)
	} else {
		err = c.runToOutput(ctx, f.outputFlags())
	}
	if err == nil && f.Recorder != nil {
		err = f.Recorder.Finish(ctx, a, api, c.result.ID, b.converter(f, table))
	}
	if err != nil || !a.JSON && !f.detach {
		return err
	}
	return printRun(a, c.result)
}

// readRun returns the batch of a run, and its output if that is a table. A replay needs no api.
func readRun(
	ctx context.Context, a *core.App, api *core.Client, file string, module []byte, f *RunFlags,
) (b Batch, table *sweepOutput, err error) {
	b, err = readBatch(ctx, a, api, file, module, f)
	if err != nil {
		return b, nil, err
	}
	a.AddNotes(b.notes...)
	if f.hasTable() {
		table, err = newSweepOutput(a, f, b.tasks.All(), b.tasks.Sent())
	}
	return b, table, err
}

// runToOutput is computation.run for outputs that are written as they are.
func (c *computation) runToOutput(ctx context.Context, output outputFlags) error {
	a, f := c.app, c.flags
	c.output = &output
	if output.files && !f.toStdout() {
		if err := a.DeclareOutputFiles(f.Output, c.batch.Names, f.Input); err != nil {
			return err
		}
	}
	if f.detach {
		err := c.run(ctx)
		if err == nil && (f.headerOnce || output.toDir()) {
			a.Logf("to download the output: %s", CommandLine(a, "pipeline output %s --follow%s", c.result.ID, output.arguments()))
		}
		return err
	}
	if err := output.check(); err != nil {
		return err
	}
	if output.toDir() {
		return c.runToDir(ctx)
	}
	c.download = func(ctx context.Context, s outputSource) (uint64, error) {
		s.headerOnce = f.headerOnce
		return s.toFile(ctx, f.Output)
	}
	return c.run(ctx)
}

// checkOutputSpace writes and removes a 64 KiB file where the output will go, so that a full or
// read-only file system is reported before any work is submitted.
func checkOutputSpace(name string, isDir bool) error {
	dir := name
	if isDir {
		if err := CheckOutputDir(name); err != nil {
			return err
		}
	} else {
		if name == "-" || name == "" {
			return nil
		}
		to, err := core.FindDestination(name)
		if err != nil || to.Direct {
			return err
		}
		dir = core.DirOf(to.Name)
	}
	f, err := os.CreateTemp(dir, ".shardy-*")
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 64<<10))
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}

func printRun(a *core.App, r RunResult) error {
	if a.JSON {
		return a.PrintJSON(r)
	}
	return a.PrintLine("%s", r.ID)
}

func (f *RunFlags) toStdout() bool { return f.Output == "-" || f.Output == "" }
