package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/actors/admission/link"
	"github.com/shardy-network/orchestrator/actors/admission/wasm"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxRunInput bounds the samples of a network that are read into memory.
const maxRunInput = 4 << 30

type runFlags struct {
	workFlags
	programFlags
	split                 string
	csv                   csvFlags
	hidden                bool
	input, output, canary string
	chunk                 uint64
	failures              uint32
	name                  string
	detach                bool
	given                 func(flag string) bool // on the command line
}

func (a *app) runCommand() *cobra.Command {
	var f runFlags
	c := &cobra.Command{
		Use: "run MODULE", Short: "Run a program, a module or a kernel over a file, cut into chunks", Args: cobra.ExactArgs(1),
		Long: "Run admits the module, cuts the input into chunks, has each chunk computed and verified, and writes the\n" +
			"outputs one after the other. Progress goes to stderr.\n\n" +
			"An ordinary program built for WASI (GOOS=wasip1 GOARCH=wasm go build) reads its chunk from standard input and\n" +
			"writes its result to standard output. A kernel (WGSL) takes as much at a time as its buffers hold.\n\n" +
			"With --split lines or csv, input that is compressed with gzip, zstd or bzip2 is decompressed.",
		Example: "  shardy run count.wasm --input corpus.txt --split lines --arg -v\n" +
			"  shardy run primes.wasm --input ranges.bin --chunk-size 16 --output counts.bin",
		RunE: a.call(func(ctx context.Context, args []string) error {
			api, err := a.dial()
			if err != nil {
				return err
			}
			return a.run(ctx, api, args[0], &f)
		}),
	}
	c.Flags().StringVar(&f.input, "input", "-", "file to compute over, - for stdin")
	outputFlag(c, &f.output, "output", "o", "-", "file to write, - for stdout")
	c.Flags().Uint64Var(&f.chunk, "chunk-size", 0, "bytes of a chunk (0: the whole input is one, or as --split has it)")
	c.Flags().StringVar(&f.split, "split", "", "where to cut: lines; csv, whose header goes to every chunk; bytes=N; files of a folder")
	f.csv.flags(c)
	hiddenFlag(c, &f.hidden)
	c.Flags().StringVar(&f.canary, "canary", "", "file with an input for the module's trial (default: the first chunk, up to 64 KiB)")
	c.Flags().Uint32Var(&f.failures, "max-failures", 0, "failed chunks to tolerate")
	c.Flags().StringVar(&f.name, "name", "", "name of the pipeline (default: the module's file)")
	c.Flags().BoolVar(&f.detach, "detach", false, "print the pipeline's id and do not wait")
	f.workFlags.flags(c)
	f.programFlags.flags(c)
	f.given = c.Flags().Changed
	return c
}

// ran is what run prints with --json.
type ran struct {
	ID          string   `json:"id"`
	Module      string   `json:"module"`
	Chunks      int      `json:"chunks"`
	Failed      uint32   `json:"failed"`
	InputBytes  int      `json:"input_bytes"`
	OutputBytes uint64   `json:"output_bytes"`
	Output      string   `json:"output"`
	Notes       []string `json:"notes,omitempty"` // what was left out of the input, or changed in it
}

// batch is a module and the chunks that it is to compute.
type batch struct {
	title          string
	file           string // of the module
	module, canary []byte
	program        bool   // the module is the user's own WASI program
	data           pieces // that all chunks need beside the module
	later          []stageWork
	pieces
}

// chunkName says which chunk a person has to look at.
func (b batch) chunkName(i uint32) string {
	if int64(i) < int64(len(b.names)) {
		return b.names[i]
	}
	return fmt.Sprint(i)
}

func (a *app) run(ctx context.Context, api *api, file string, f *runFlags) error {
	if a.json && !f.detach && (f.output == "-" || f.output == "") {
		return usage("with --json the output needs a file: --output F")
	}
	if f.input == "-" && f.canary == "-" {
		return usage("--input and --canary cannot both read stdin: name a file for one of them")
	}
	b, err := a.readBatch(file, f)
	if err != nil {
		return err
	}
	a.note(b.notes...)
	if !f.detach && b.names != nil && f.output != "-" && f.output != "" {
		if err := a.writesFiles(f.output, b.names, f.input); err != nil {
			return err
		}
	}
	if !f.detach {
		if err := outputReady(f.output, b.names != nil); err != nil {
			return err
		}
	}
	done, err := a.compute(ctx, api, b, f)
	if err != nil {
		return err
	}
	if f.detach {
		return a.printRun(done)
	}
	if b.names != nil {
		done.OutputBytes, err = a.downloadFiles(ctx, api, done, b.names)
		done.Notes = a.notes
	} else {
		done.OutputBytes, err = a.download(ctx, api, done.ID, f.output)
	}
	if err != nil {
		a.say("the output is kept: %s", a.command("pipeline output %s -o FILE", done.ID))
		return err
	}
	if a.json {
		return a.printRun(done)
	}
	return nil
}

// outputReady finds out before anything is computed that there is no room for the output.
func outputReady(name string, folder bool) error {
	dir := name
	if folder {
		if err := outputFolder(name); err != nil {
			return err
		}
	} else {
		if name == "-" || name == "" {
			return nil
		}
		to, err := findDestination(name)
		if err != nil || to.asIs {
			return err
		}
		dir = folderOf(to.name)
	}
	f, err := os.CreateTemp(dir, ".shardy-*")
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 64<<10))
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}

func (a *app) readBatch(file string, f *runFlags) (b batch, err error) {
	b.file, b.title = file, f.name
	if b.title == "" {
		b.title = filepath.Base(file)
	}
	if b.module, err = a.readInput(file, maxModule); err != nil {
		return b, err
	}
	chunk := 0 // of a kernel
	if kernel.Is(b.module) {
		if chunk, err = a.suitKernel(file, b.module, f); err != nil {
			return b, err
		}
	}
	if b.module, err = a.bind(file, b.module, &f.programFlags); err != nil {
		return b, err
	}
	b.data = f.beside
	if b.program = link.IsProgram(b.module); b.program {
		f.suit(b.module)
	}
	if b.pieces, err = a.cut(f); err != nil {
		return b, err
	}
	if chunk > 0 {
		if err := b.checkKernel(chunk); err != nil {
			return b, err
		}
	}
	if f.canary != "" {
		b.canary, err = a.readInput(f.canary, maxCanary)
		return b, err
	}
	first := []byte(nil)
	if b.pipe != nil {
		first = b.pipe.first
	} else if first, err = b.chunk(0); err != nil {
		return b, err
	}
	b.canary = first[:min(len(first), maxCanary)]
	return b, nil
}

// suit asks for the fuel and the memory that a program needs, where the flags say nothing.
func (f *runFlags) suit(program []byte) {
	if !f.given("fuel") {
		f.fuel = programFuel
	}
	memory, err := link.Memory(program)
	if err == nil && memory > 64<<20 && !f.given("min-memory") { // every worker has 64 MiB; admission tells the error
		f.workFlags.memory = memory
	}
}

// compute admits the module, submits the chunks and waits until they are verified, unless --detach says not to.
func (a *app) compute(ctx context.Context, api *api, b batch, f *runFlags) (done ran, err error) {
	admitted, err := api.AdmitModule(ctx, &operatorv1.AdmitModuleRequest{Module: b.module, Canary: b.canary})
	if err != nil {
		return done, err
	}
	done = ran{Module: hexID(admitted.Module.Name), Output: f.output, Notes: a.notes}
	if b.program && admitted.Module.Rewriter < wasm.RewriterVersion {
		a.say("%s was admitted by an earlier release and keeps the WASI host of that release. An upgraded orchestrator admits it "+
			"again if it changes, for example with --env REVISION=2", b.file)
	}
	if err = a.submitRun(ctx, api, admitted.Module.Name, b, f, &done); err != nil {
		return done, err
	}
	a.say("pipeline %s: %s", done.ID, phrase.Count(done.Chunks, "chunk"))
	if f.detach {
		return done, nil
	}
	return done, a.await(ctx, api, &done, b)
}

// await shows how a pipeline goes, why it waits, and what became of it.
func (a *app) await(ctx context.Context, api *api, done *ran, b batch) error {
	show := a.newProgress()
	stop := a.beside(ctx, api, waiting{
		idle: show.idle, note: show.note, job: func(ctx context.Context) string { return api.openJob(ctx, done.ID) },
	})
	state := operatorv1.PipelineState_PIPELINE_STATE_UNSPECIFIED
	err := a.followPipeline(ctx, api, done.ID, func(p *operatorv1.Pipeline) error {
		done.Failed, state = p.Failed, p.State
		return show.show(p)
	})
	stop()
	show.leave()
	switch {
	case err == nil || a.json:
	case ctx.Err() != nil || exitCode(err) == exitTimeout: // the orchestrator may end the watch first
		a.sayWhatGoesOn(done.ID)
	case state == operatorv1.PipelineState_PIPELINE_STATE_FAILED:
		a.sayWhatFailed(ctx, api, done.ID, b)
	}
	return err
}

func (a *app) printRun(r ran) error {
	if a.json {
		return a.printJSON(r)
	}
	return a.line("%s", r.ID)
}

// submitRun stores the chunks and submits the pipeline.
func (a *app) submitRun(ctx context.Context, api *api, module []byte, b batch, f *runFlags, done *ran) error {
	work, err := f.spec(module)
	if err != nil {
		return err
	}
	a.sayWhoIsMissing(ctx, api, work, b.largest())
	if work.Shared, err = a.upload(ctx, api, &b.data, f.requestID != ""); err != nil {
		return fmt.Errorf("shared data: %w", err)
	}
	refs, err := a.upload(ctx, api, &b.pieces, f.requestID != "")
	if err != nil {
		return err
	}
	done.Chunks = len(refs)
	for _, r := range refs {
		done.InputBytes += int(r.Size)
	}
	later, err := a.laterStages(ctx, api, b, f)
	if err != nil {
		return err
	}
	stages := append([]*eventv1.StageSpec{{Name: "run", Template: work, Policy: f.stagePolicy()}}, later...)
	res, err := api.SubmitPipeline(ctx, &operatorv1.SubmitPipelineRequest{Chunks: refs, Spec: &eventv1.PipelineSpec{
		Name: b.title, Tenant: f.tenant, RequestId: api.to.requestID(f.requestID), MaxFailures: f.failures, Stages: stages,
	}})
	if err != nil {
		return err
	}
	done.ID = res.Id
	return nil
}
