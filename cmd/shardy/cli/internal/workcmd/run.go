package workcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/cmd/internal/flaggroup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/pythonjob"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// RunFlags are the flags of "shardy run".
type RunFlags struct {
	Options
	ProgramFlags
	split                 string
	csv                   csvFlags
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
}

// Changed reports whether a flag was set on the command line.
func (f *RunFlags) Changed(flag string) bool { return f.FlagChanged != nil && f.FlagChanged(flag) }

const runHelp = `Admit the module, split the input into chunks, have workers compute and verify each chunk, and write the
outputs in order. Computing starts during the upload, and each output is written once those before it are verified.
Progress is printed to stderr.

An ordinary program built for WASI (GOOS=wasip1 GOARCH=wasm go build) reads its chunk from standard input and
writes its result to standard output. So does a Python script, which needs the deployment's Python runtime (see
shardy runtime). For a WGSL kernel, the size of its buffers determines the chunk size.

With --split lines or csv, input that is compressed with gzip, zstd or bzip2 is decompressed.

The flags --then and --reduce add stages. A program's settings (--arg, --env, --data, --memory and others) and
--max-output apply to the first stage only, and --fuel to all. To set more, give a pipeline file instead of MODULE.
Its keys are the names of flags, its paths are relative to the file, and flags on the command line override it.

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
		file, module, err := f.readStages(a, c, args[0], data)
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
		Use:   "run MODULE",
		Short: "Run a program, Python script, module or GPU kernel over an input split into chunks",
		Long:  runHelp,
		Args:  cobra.ExactArgs(1),
		Example: "  shardy run count.wasm --input corpus.txt --split lines --arg -v\n" +
			"  shardy run clean.py --input events.jsonl --split lines --package dateutil -o clean.jsonl\n" +
			"  shardy run primes.wasm --input ranges.bin --chunk-size 16 --output counts.bin\n" +
			"  shardy run map.wasm --then filter.wasm --reduce sum.wasm --input corpus.gz --split lines\n" +
			"  shardy run pipeline.json --output counts.txt",
	}
	c.Flags().StringVar(&f.Input, "input", "-", "input file, or directory with --split files; - for stdin")
	core.OutputOrDirFlag(c, &f.Output,
		"output", "o", "-", "file to write, - for stdout; a directory with --split files or --output-files",
		func() bool { return f.outputFlags().toDir() })
	c.Flags().Uint64Var(&f.chunk, "chunk-size", 0,
		"chunk size in bytes, which is a maximum with --split lines or csv (0 for a single chunk, or for an automatic size with --split)")
	c.Flags().StringVar(&f.split,
		"split", "", "how to split the input: lines; csv (repeats the header in each chunk); lines=N or csv=N (N records per chunk); bytes=N; or files (one chunk per file in a directory)")
	f.csv.addFlags(c)
	addHeaderOnceFlag(c, &f.headerOnce)
	f.stages.addFlags(c)
	core.HiddenFlag(c, &f.Hidden)
	c.Flags().StringVar(&f.canary,
		"canary", "", "input file for the module's trial run (default: the first chunk, up to 64 KiB)")
	c.Flags().Uint32Var(&f.failures, "max-failures", 0,
		"maximum number of chunks that may fail and be omitted from the output; if more fail, the pipeline fails until it is resumed")
	c.Flags().StringVar(&f.Name, "name", "", "name of the pipeline (default: the module's file name)")
	c.Flags().BoolVar(&f.detach, "detach", false, "upload the input, print the pipeline's ID and exit without waiting")
	flaggroup.Add(c, "Input and Output", "header-line", "delimiter", "no-quotes", "header-once", "hidden")
	flaggroup.Add(c, "Stage", "then", "reduce")
	f.addProgramFlags(c)
	c.Flags().Var(&f.credentials, "credentials", credentialsUsage)
	f.AddPipelineFlags(c, "pool")
	fuel := c.Flags().Lookup("fuel")
	fuel.Usage = fmt.Sprintf("maximum fuel per chunk, for example 2e11; one unit is about one instruction (default: %s for a module, %d for a WASI program, the runtime's limit for a script, and a kernel's own cost)", fuel.DefValue, uint64(ProgramFuel))
	fuel.DefValue = "0" // pflag leaves a default of "0" out of the help.
	flaggroup.Add(c, flaggroup.Common, "input", "output", "chunk-size", "split", "arg", "detach")
	flaggroup.Add(c, "Program", "canary", "package", "credentials")
	flaggroup.Add(c, "Submission", "max-failures", "name")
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
// name and data are the command's argument and its content. It returns the file and the module of
// the first stage.
func (f *RunFlags) readStages(
	a *core.App, c *cobra.Command, name string, data []byte,
) (file string, module []byte, err error) {
	typed := typedArguments(c)
	file, module = name, data
	if isPipelineFile(name, data) {
		file, module, err = f.readPipelineFile(a, c, name, data)
	} else {
		err = f.addFlagStages()
	}
	if err != nil {
		return "", nil, err
	}
	return file, module, f.checkInputIsFile(a, name, typed)
}

func (f *RunFlags) readPipelineFile(
	a *core.App, c *cobra.Command, name string, data []byte,
) (file string, module []byte, err error) {
	if len(f.stages.then)+len(f.stages.reduce) > 0 {
		return "", nil, core.Usagef("--then and --reduce cannot extend a pipeline file: add the stage to %s", name)
	}
	dir, base := filepath.Split(name)
	p, err := parsePipelineFile(data, dir)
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

// A Batch is a module together with the chunks to run it on. Canary is the input on which the
// orchestrator test-runs the module before admitting it.
type Batch struct {
	Title          string
	File           string // path of the module
	Module, Canary []byte
	program        bool   // whether the module is the user's own WASI program or script
	SharedData     Chunks // data that all chunks share
	// At most one of script and work is set. It then replaces Module, Canary and SharedData.
	script      *script
	work        *eventv1.JobSpec // a template whose module is admitted and whose shared data is stored
	LaterStages []StageWork
	// SizeAdvice, if set, ends the warning that no worker accepts the largest chunk.
	SizeAdvice string
	// Explain, if set, returns the part of the input that has made a chunk fail and the cause, or "" if it
	// cannot tell.
	Explain func(*operatorv1.FailedChunk) string
	// MaxFailures, if not 0, replaces --max-failures. The caller then deals with up to that many failed
	// chunks: they are neither reported nor an error, even if no chunk is left.
	MaxFailures uint32
	Chunks
}

// fileOf returns the name of the file that chunk i was made from, or "" for standard input.
func (b *Batch) fileOf(i int, f *RunFlags) string {
	if b.Names != nil {
		return b.Names[i]
	}
	return InputName(f.Input)
}

// outputFlags returns the form of the output. The last stage decides whether its outputs are archives.
func (f *RunFlags) outputFlags() outputFlags {
	last := f
	if n := len(f.later); n > 0 {
		last = f.later[n-1].flags
	}
	return outputFlags{
		to:         f.Output,
		headerOnce: f.headerOnce,
		files:      f.split == "files" && !f.joinsOutputs(),
		archives:   last.outputFiles,
	}
}

// run runs the module, which was read from file, and the later stages of f.
func run(ctx context.Context, a *core.App, file string, module []byte, f *RunFlags) error {
	output := f.outputFlags()
	switch {
	case a.JSON && !f.detach && (f.Output == "-" || f.Output == ""):
		return core.Usagef("--json uses stdout: specify a file for the output with --output")
	case f.Input == "-" && f.canary == "-":
		return core.Usagef("--input and --canary cannot both read stdin: specify a file for one of them")
	}
	api, err := a.Dial()
	if err != nil {
		return err
	}
	b, err := readBatch(ctx, a, api, file, module, f)
	if err != nil {
		return err
	}
	a.AddNotes(b.notes...)
	if output.files && f.Output != "-" && f.Output != "" {
		if err := a.DeclareOutputFiles(f.Output, b.Names, f.Input); err != nil {
			return err
		}
	}
	if !f.detach {
		if err := output.check(); err != nil {
			return err
		}
	}
	// With this handler, a write to a closed stdout fails instead of killing the process, which can then
	// cancel the pipeline or say that it continues.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	c := &computation{app: a, api: api, batch: b, flags: f, output: &output}
	if output.toDir() && !f.detach {
		err = c.runToDir(ctx)
	} else {
		c.download = func(ctx context.Context, s outputSource) (uint64, error) {
			s.headerOnce = f.headerOnce
			return s.toFile(ctx, f.Output)
		}
		err = c.run(ctx)
	}
	if err != nil {
		return err
	}
	if f.detach && (f.headerOnce || output.toDir()) {
		a.Logf("to download the output: %s", CommandLine(a, "pipeline output %s --follow%s", c.result.ID, output.arguments()))
	}
	if a.JSON || f.detach {
		return printRun(a, c.result)
	}
	return nil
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

func readBatch(
	ctx context.Context, a *core.App, api *core.Client, file string, module []byte, f *RunFlags,
) (b Batch, err error) {
	defer a.Waiting("the input to be read")()
	b.File = file
	b.Title = f.Name
	if b.Title == "" {
		b.Title = filepath.Base(file)
	}
	var chunk int
	if pythonjob.IsScript(file, module) {
		b.script, err = readScript(a, file, module, f)
	} else {
		b.Module, chunk, err = f.configure(a, file, module)
	}
	if err != nil {
		return b, err
	}
	b.SharedData, b.program = f.SharedData, b.script != nil || link.IsProgram(b.Module)
	for _, s := range f.later {
		w, err := s.read(ctx, a)
		if err != nil {
			return b, err
		}
		b.LaterStages = append(b.LaterStages, w)
	}
	halvings := func(in Input) (uint8, error) { return b.textHalvings(ctx, a, api, f, in) }
	b.Chunks, err = splitInput(a, f, halvings)
	if err != nil {
		return b, err
	}
	if chunk > 0 {
		if err := b.checkKernel(chunk); err != nil {
			return b, err
		}
	}
	b.Canary, err = b.readCanary(a, f)
	b.Canary = f.WithChunkEnv(b.Canary, b.fileOf(0, f), 0)
	b.Canary = b.Canary[:min(len(b.Canary), MaxCanary)]
	return b, err
}

// readCanary returns the file of --canary, or else the first chunk.
func (b *Batch) readCanary(a *core.App, f *RunFlags) ([]byte, error) {
	switch {
	case f.canary != "":
		return a.ReadInput(f.canary, MaxCanary)
	case b.pipe != nil:
		return b.pipe.first, nil
	}
	return b.Chunk(0)
}

// configure returns the module with a program's settings, and gives the flags that are not set the
// defaults for this module. chunk is the size in bytes that a kernel requires, and otherwise 0.
func (f *RunFlags) configure(a *core.App, file string, module []byte) (bound []byte, chunk int, err error) {
	if len(f.packages) > 0 {
		return nil, 0, core.Usagef("--package applies only to Python scripts, but %s is not one", file)
	}
	if kernel.Is(module) {
		if chunk, err = applyKernelDefaults(a, file, module, f); err != nil {
			return nil, 0, err
		}
	}
	if bound, err = BindProgram(a, file, module, &f.ProgramFlags); err == nil && link.IsProgram(bound) {
		f.applyProgramDefaults(bound)
		if !f.outputFiles && link.OpensFiles(module) { // A worker does not report the files that it discards.
			a.Logf("only the standard output of %s is kept: if it writes results to files, add --output-files", file)
		}
	}
	return bound, chunk, err
}

// applyProgramDefaults sets the fuel and minimum memory that a WASI program needs, unless flags set
// them.
func (f *RunFlags) applyProgramDefaults(program []byte) {
	if !f.Changed("fuel") {
		f.Fuel = ProgramFuel
	}
	memory, err := link.Memory(program)
	// Every worker has 64 MiB, so less need not be requested. An error is ignored here, because the
	// orchestrator reports it when it validates the module.
	if err == nil && memory > 64<<20 && !f.Changed("min-memory") {
		f.Memory = memory
	}
}

func printRun(a *core.App, r RunResult) error {
	if a.JSON {
		return a.PrintJSON(r)
	}
	return a.PrintLine("%s", r.ID)
}
