package examplecmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// Command returns the "shardy example" command.
func Command(a *core.App) *cobra.Command {
	c := &cobra.Command{
		Use: "example", Short: "List, run and export the built-in examples",
		Long: "The examples are built into this binary, with their input and expected output. Most are WebAssembly modules.\n" +
			"Some are ordinary programs in source form, which are built with a compiler installed on this machine.",
	}
	c.AddCommand(exampleList(a), exampleRun(a), exampleExport(a))
	return c
}

// descriptions maps the name of each example module and kernel to its one-line description.
var descriptions = map[string]string{
	"raytrace":  "render an image",
	"cnn8":      "classify images of clothes with a neural network coded directly as a module",
	"primes":    "count primes",
	"mc":        "price an option by Monte Carlo simulation",
	"xf":        "run tokens through a transformer block",
	"matmul8":   "multiply matrices",
	"cnn8-card": "the same as cnn8, as a GPU kernel",
}

// An example is a built-in workload with the functions that the list, run and export commands need.
type example struct {
	name, about string
	chunks      func() (few, full int, err error)
	// run is nil for an example that has its own subcommand of "example run".
	run    func(ctx context.Context, api *core.Client, f submit.Request, full bool, to string) error
	export func(ctx context.Context, dir string, full bool) error
}

// allExamples returns the modules and kernels, then the programs in source form, then the ONNX
// networks.
func allExamples(a *core.App) []example {
	var list []example
	for _, name := range slices.Concat(examples.Names(), examples.Kernels()) {
		list = append(list, example{
			name: name, about: descriptions[name],
			chunks: func() (few, full int, err error) {
				return len(examples.New(name, true).OutputSizes()), len(examples.New(name, false).OutputSizes()), nil
			},
			run: func(ctx context.Context, api *core.Client, f submit.Request, full bool, to string) error {
				return runExample(ctx, a, api, f, examples.New(name, !full), full, to)
			},
			export: func(ctx context.Context, dir string, full bool) error {
				return exportProgram(ctx, a, examples.New(name, !full), dir)
			},
		})
	}
	for _, s := range examples.Sources() {
		list = append(list, example{
			name: s.Name, about: s.About,
			chunks: func() (few, full int, err error) {
				files, err := s.Files()
				if err != nil {
					return 0, 0, err
				}
				input, _ := s.InOut()
				chunks, err := splitSourceInput(s, files[input])
				if err != nil {
					return 0, 0, err
				}
				return chunks.Count(), chunks.Count(), nil
			},
			run: func(ctx context.Context, api *core.Client, f submit.Request, _ bool, to string) error {
				return runSource(ctx, a, api, f, s, to)
			},
			export: func(_ context.Context, dir string, _ bool) error { return exportSource(a, s, dir) },
		})
	}
	return append(list, example{
		name: "fashion", about: "the same as cnn8, with the network in an ONNX file",
		chunks: func() (few, full int, err error) { return fashionChunks, fashionChunks, nil },
		run: func(ctx context.Context, api *core.Client, f submit.Request, _ bool, to string) error {
			return runFashion(ctx, a, api, f, to)
		},
		export: func(ctx context.Context, dir string, full bool) error { return exportFashion(ctx, a, dir, full) },
	}, example{
		name: "ocr", about: "read the text of scanned pages with three neural networks",
		chunks: func() (few, full int, err error) { return samplePageChunks, samplePageChunks, nil },
		export: func(ctx context.Context, dir string, _ bool) error { return exportOCR(ctx, a, dir) },
	})
}

// findExample returns the example with the given name.
func findExample(a *core.App, name string) (example, error) {
	all := allExamples(a)
	if i := slices.IndexFunc(all, func(e example) bool { return e.name == name }); i >= 0 {
		return all[i], nil
	}
	return example{}, core.Exitf(core.ExitNotFound, "no example %q: choose one of %s", name, strings.Join(Names(a), ", "))
}

// Names returns the names of all examples.
func Names(a *core.App) (names []string) {
	for _, e := range allExamples(a) {
		names = append(names, e.name)
	}
	return names
}

// exampleInfo is one row of "example list".
type exampleInfo struct {
	Name       string `json:"name"`
	About      string `json:"about"`
	Chunks     int    `json:"chunks"`
	FullChunks int    `json:"full_chunks"`
}

func exampleList(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the example programs", Args: cobra.NoArgs, Example: "  shardy example list",
		RunE: a.RunE(func(context.Context, []string) error {
			rows := []exampleInfo{}
			for _, e := range allExamples(a) {
				few, full, err := e.chunks()
				if err != nil {
					return err
				}
				rows = append(rows, exampleInfo{Name: e.name, About: e.about, Chunks: few, FullChunks: full})
			}
			if a.JSON {
				return a.PrintJSON(map[string]any{"examples": rows})
			}
			return a.PrintTable("NAME CHUNKS --FULL WHAT", func(row func(...any)) {
				for _, r := range rows {
					row(r.Name, r.Chunks, r.FullChunks, r.About)
				}
			})
		}),
	}
}

// runResult is the --json output of "example run".
type runResult struct {
	ID      string `json:"id"` // pipeline ID
	Example string `json:"example"`
	Answer  string `json:"answer"`
	Right   bool   `json:"right"` // whether the output matches the expected output
	Chunks  int    `json:"chunks"`
	Output  string `json:"output,omitempty"`
	submit.Checks
}

func exampleRun(a *core.App) *cobra.Command {
	var full bool
	var to string
	var options submit.Options
	c := &cobra.Command{
		Use: "run NAME", Short: "Run an example on the workers and print its verified answer", Args: cobra.ExactArgs(1),
		Long: "Submit an example to the orchestrator, wait for the workers to compute it, and compare the verified output with the\n" +
			"expected output. If you have no orchestrator, shardy dev starts one with workers on this machine.",
		Example: "  shardy example run primes\n  shardy example run raytrace -o image.png",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			e, err := findExample(a, args[0])
			if err != nil {
				return err
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			return e.run(ctx, api, runFlags(e.name, options), full, to)
		}),
	}
	core.OutputFlag(c, &to, "output", "o", "",
		"write the output to this file, or - for stdout (a PNG image for raytrace, raw bytes otherwise)")
	c.Flags().BoolVar(&full, "full", false, "use the full-size input, which is about ten times the work")
	workcmd.AddBoundFlags(&options, c)
	c.AddCommand(exampleOCR(a))
	return c
}

// runFlags returns the flags for the pipeline of the named example.
func runFlags(name string, options submit.Options) submit.Request {
	options.NoReuse = true // An example shows the workers computing, even when it is repeated.
	options.Tier = 1       // This is the lowest tier, so any benchmarked worker qualifies.
	return submit.Request{Name: "example " + name, Options: options}
}

func runExample(
	ctx context.Context, a *core.App, api *core.Client, f submit.Request, p examples.Program, full bool, to string,
) error {
	name, chunks := p.Module(), p.Chunks()
	f.Fuel = p.Fuel()
	b := submit.Batch{
		Title:  f.Name,
		File:   examples.File(name),
		Module: examples.Module(name),
		Canary: chunks[0][:min(len(chunks[0]), submit.MaxCanary)],
		Chunks: submit.Chunks{InMemory: chunks},
	}
	done, err := submit.Compute(ctx, a.Workspace(), workcmd.Remote(a, api), b, &f)
	if err != nil {
		return err
	}
	joined, err := submit.ReadOutputs(ctx, a.Workspace(), workcmd.Remote(a, api), done.ID)
	if err != nil {
		return err
	}
	result, err := assemble(p, joined)
	if err != nil {
		return err
	}
	return showExample(ctx, a, runResult{
		ID:      done.ID,
		Example: name,
		Chunks:  len(chunks),
		Output:  to,
		Checks:  done.Checks,
	}, p, result, full)
}

// showExample prints an example's answer, writes its output if requested, and compares it with the
// expected output.
func showExample(ctx context.Context, a *core.App, e runResult, p examples.Program, result []byte, full bool) error {
	answer, err := p.Describe(result)
	if err != nil {
		return err
	}
	want, err := examples.Reference(p.Module(), !full)
	if err != nil {
		return err
	}
	to := e.Output
	e.Answer, e.Right = answer, examples.Digest(result) == want
	if encoder, ok := p.(interface{ PNG([]byte) ([]byte, error) }); ok && to != "" {
		if result, err = encoder.PNG(result); err != nil {
			return err
		}
	}
	if to != "" {
		if err := a.Workspace().WriteOutput(ctx, to, result); err != nil {
			return err
		}
	}
	switch {
	case a.JSON && to != "-":
		err = a.PrintJSON(e)
	case to == "-":
		a.Logf("%s", answer)
	default:
		err = a.PrintLine("%s", answer)
	}
	return reportCorrectness(a, e.Example, e.Right, err)
}

func reportCorrectness(a *core.App, name string, right bool, err error) error {
	if err != nil {
		return err
	}
	if !right {
		return core.Exitf(core.ExitFailed, "the output of %s differs from the expected output", name)
	}
	a.Logf("correct: the output matches the expected output")
	return nil
}

// assemble splits a pipeline's concatenated output into the outputs of its chunks, and has p
// combine them.
func assemble(p examples.Program, joined []byte) ([]byte, error) {
	var outputs [][]byte
	for _, size := range p.OutputSizes() {
		size = min(size, len(joined))
		outputs = append(outputs, joined[:size])
		joined = joined[size:]
	}
	if len(joined) > 0 {
		return nil, fmt.Errorf("%w: %d bytes too many", examples.ErrOutput, len(joined))
	}
	return p.Assemble(outputs)
}

// exportResult is the --json output of "example export" for a module or kernel.
type exportResult struct {
	Module    string `json:"module"`
	Input     string `json:"input"`
	ChunkSize int    `json:"chunk_size"`
	Fuel      uint64 `json:"fuel"`
	Run       string `json:"run"` // the command that runs the example
}

func exampleExport(a *core.App) *cobra.Command {
	var full bool
	c := &cobra.Command{
		Use:     "export NAME [DIR]",
		Short:   "Write an example's module and input to files, for use with shardy run",
		Args:    cobra.RangeArgs(1, 2),
		Example: "  shardy example export primes",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			e, err := findExample(a, args[0])
			if err != nil {
				return err
			}
			dir := "."
			if len(args) > 1 {
				dir = args[1]
				if err := os.MkdirAll(dir, 0o755); err != nil {
					return err
				}
			}
			return e.export(ctx, dir, full)
		}),
	}
	c.Flags().BoolVar(&full, "full", false, "use the full-size input, which is about ten times the work")
	return c
}

func exportProgram(ctx context.Context, a *core.App, p examples.Program, dir string) error {
	e := exportResult{
		Module: filepath.Join(dir, examples.File(p.Module())),
		Input:  filepath.Join(dir, p.Module()+".bin"),
		Fuel:   p.Fuel(),
	}
	var input []byte
	for i, chunk := range p.Chunks() {
		if i == 0 {
			e.ChunkSize = len(chunk)
		}
		input = append(input, chunk...)
	}
	if err := a.Workspace().WriteOutput(ctx, e.Module, examples.Module(p.Module())); err != nil {
		return err
	}
	if err := a.Workspace().WriteOutput(ctx, e.Input, input); err != nil {
		return err
	}
	e.Run = a.Workspace().CommandLine("run %s --input %s --chunk-size %d --fuel %d --output %s.out",
		e.Module, e.Input, e.ChunkSize, e.Fuel, strings.TrimSuffix(e.Input, ".bin"))
	if a.JSON {
		return a.PrintJSON(e)
	}
	return a.PrintFields("module", e.Module, "input", fmt.Sprintf("%s, chunks of %d bytes", e.Input, e.ChunkSize),
		"run it", e.Run)
}
