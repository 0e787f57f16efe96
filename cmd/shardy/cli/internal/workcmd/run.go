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
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// StageWork describes the module and the resources of one pipeline stage.
type StageWork struct {
	Module       []byte
	Shared       [][]byte // data that all chunks of the stage share
	Fuel, Memory uint64
}

// prepareLaterStages admits the modules and uploads the shared data of all stages after the first,
// and returns their specs.
func prepareLaterStages(ctx context.Context, a *core.App, api *core.Client, b Batch, f *RunFlags) (all []*eventv1.StageSpec, err error) {
	for i, w := range b.LaterStages {
		admitted, err := api.AdmitModule(ctx, &operatorv1.AdmitModuleRequest{Module: w.Module})
		if err != nil {
			return nil, err
		}
		flags := f.WorkFlags
		flags.Fuel, flags.Memory = w.Fuel, w.Memory
		work, err := flags.spec(admitted.Module.Name)
		if err != nil {
			return nil, err
		}
		if work.Shared, err = Upload(ctx, a, api, &Chunks{InMemory: w.Shared}, f.requestID != ""); err != nil {
			return nil, err
		}
		all = append(all, &eventv1.StageSpec{Name: fmt.Sprint("part ", i+2), Template: work, Policy: f.stagePolicy()})
	}
	return all, nil
}

// RunFlags are the flags of "shardy run".
type RunFlags struct {
	WorkFlags
	ProgramFlags
	split                 string
	csv                   csvFlags
	Hidden                bool
	Input, Output, canary string
	chunk                 uint64
	failures              uint32
	Name                  string
	detach                bool
	NoReuse               bool
	Changed               func(flag string) bool // reports whether a flag was set on the command line
}

// RunCommand returns "shardy run".
func RunCommand(a *core.App) *cobra.Command {
	var f RunFlags
	c := &cobra.Command{
		Use: "run MODULE", Short: "Run a program, module or GPU kernel over an input split into chunks", Args: cobra.ExactArgs(1),
		Long: "Admit the module, split the input into chunks, have workers compute and verify each chunk, and write the\n" + "outputs in order. Computing starts during the upload, and each output is written once those before it are verified.\n" + "Progress is printed to stderr.\n\n" + "An ordinary program built for WASI (GOOS=wasip1 GOARCH=wasm go build) reads its chunk from standard input and\n" + "writes its result to standard output. For a WGSL kernel, the size of its buffers determines the chunk size.\n\n" + "With --split lines or csv, input that is compressed with gzip, zstd or bzip2 is decompressed.",
		Example: "  shardy run count.wasm --input corpus.txt --split lines --arg -v\n" +
			"  shardy run primes.wasm --input ranges.bin --chunk-size 16 --output counts.bin",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			return run(ctx, a, api, args[0], &f)
		}),
	}
	c.Flags().StringVar(&f.Input, "input", "-", "input file, or directory with --split files; - for stdin")
	core.OutputFlag(c, &f.Output, "output", "o", "-", "file to write, - for stdout")
	c.Flags().Uint64Var(&f.chunk, "chunk-size", 0, "chunk size in bytes (0 for a single chunk, or for an automatic size with --split)")
	c.Flags().StringVar(&f.split, "split", "", "how to split the input: lines; csv (repeats the header in each chunk); bytes=N; or files (one chunk per file in a directory)")
	f.csv.addFlags(c)
	core.HiddenFlag(c, &f.Hidden)
	c.Flags().StringVar(&f.canary, "canary", "", "input file for the module's trial run (default: the first chunk, up to 64 KiB)")
	c.Flags().Uint32Var(&f.failures, "max-failures", 0, "maximum number of chunks that may fail and be omitted from the output; if more fail, the pipeline fails and cannot be resumed")
	c.Flags().StringVar(&f.Name, "name", "", "name of the pipeline (default: the module's file name)")
	c.Flags().BoolVar(&f.detach, "detach", false, "upload the input, print the pipeline's ID and exit without waiting")
	c.Flags().BoolVar(&f.NoReuse, "no-reuse", false, "compute every chunk, even if an earlier run has verified the same one")
	f.WorkFlags.AddFlags(c)
	fuel := c.Flags().Lookup("fuel")
	fuel.Usage = fmt.Sprintf("maximum fuel per chunk; one unit is about one instruction (default: %s for a module, %d for a WASI program, and a kernel's own cost)", fuel.DefValue, uint64(ProgramFuel))
	fuel.DefValue = "0" // pflag leaves a default of "0" out of the help.
	f.ProgramFlags.AddFlags(c)
	f.Changed = c.Flags().Changed
	return c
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
	Notes       []string `json:"notes,omitempty"` // messages about input that was skipped or changed
}

// A Batch is a module together with the chunks to run it on. Canary is the input on which the
// orchestrator test-runs the module before admitting it.
type Batch struct {
	Title          string
	File           string // path of the module
	Module, Canary []byte
	program        bool   // whether the module is the user's own WASI program
	SharedData     Chunks // data that all chunks share
	LaterStages    []StageWork
	Chunks
}

// chunkName identifies chunk i in messages, by its file name if it has one and otherwise by its
// index.
func (b Batch) chunkName(i uint32) string {
	if int64(i) < int64(len(b.Names)) {
		return b.Names[i]
	}
	return fmt.Sprint(i)
}

func run(ctx context.Context, a *core.App, api *core.Client, file string, f *RunFlags) error {
	if a.JSON && !f.detach && (f.Output == "-" || f.Output == "") {
		return core.Usagef("--json uses stdout: specify a file for the output with --output")
	}
	if f.Input == "-" && f.canary == "-" {
		return core.Usagef("--input and --canary cannot both read stdin: specify a file for one of them")
	}
	b, err := readBatch(a, file, f)
	if err != nil {
		return err
	}
	a.AddNotes(b.notes...)
	if !f.detach && b.Names != nil && f.Output != "-" && f.Output != "" {
		if err := a.DeclareOutputFiles(f.Output, b.Names, f.Input); err != nil {
			return err
		}
	}
	if !f.detach {
		if err := checkOutputSpace(f.Output, b.Names != nil); err != nil {
			return err
		}
	}
	// With this handler, a write to a closed stdout fails instead of killing the process, which can then
	// cancel the pipeline or say that it continues.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	c := &computation{app: a, api: api, batch: b, flags: f}
	c.download = func(ctx context.Context, s outputSource) (uint64, error) { return s.toFile(ctx, f.Output) }
	files := &dirWriter{dir: f.Output, names: b.Names}
	if b.Names != nil {
		c.download = files.download
	}
	if err := c.run(ctx); err != nil {
		return err
	}
	if b.Names != nil && !f.detach {
		if err := files.finishEmpty(ctx, a, c.result.Failed > 0); err != nil {
			return err
		}
		c.result.Notes = a.Notes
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

func readBatch(a *core.App, file string, f *RunFlags) (b Batch, err error) {
	b.File, b.Title = file, f.Name
	if b.Title == "" {
		b.Title = filepath.Base(file)
	}
	if b.Module, err = a.ReadInput(file, MaxModule); err != nil {
		return b, err
	}
	chunk := 0 // size that a kernel requires; 0 for other modules
	if kernel.Is(b.Module) {
		if chunk, err = applyKernelDefaults(a, file, b.Module, f); err != nil {
			return b, err
		}
	}
	if b.Module, err = BindProgram(a, file, b.Module, &f.ProgramFlags); err != nil {
		return b, err
	}
	b.SharedData = f.SharedData
	if b.program = link.IsProgram(b.Module); b.program {
		f.applyProgramDefaults(b.Module)
	}
	if b.Chunks, err = splitInput(a, f); err != nil {
		return b, err
	}
	if chunk > 0 {
		if err := b.checkKernel(chunk); err != nil {
			return b, err
		}
	}
	if f.canary != "" {
		b.Canary, err = a.ReadInput(f.canary, MaxCanary)
		return b, err
	}
	first := []byte(nil)
	if b.pipe != nil {
		first = b.pipe.first
	} else if first, err = b.Chunk(0); err != nil {
		return b, err
	}
	b.Canary = first[:min(len(first), MaxCanary)]
	return b, nil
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
		f.WorkFlags.Memory = memory
	}
}

func printRun(a *core.App, r RunResult) error {
	if a.JSON {
		return a.PrintJSON(r)
	}
	return a.PrintLine("%s", r.ID)
}
