package auditcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/metrics"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/infercmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/agent/limits"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
)

// This file implements "shardy verify", which checks the files of a run without an orchestrator.

const help = `Check the files of a run that was made with --provenance FILE. This needs no orchestrator, and no trust in its operator, its workers or FILE.

It compares the files with their digests, derives the programs and the chunks from the recorded command, checks that the output files follow from the chunks' outputs, and computes a random sample of the chunks, and those that the output omits, on all cores.

It exits with 1 if it finds a difference, with 3 if a file is missing, and with 4 if it cannot check the run.`

// replays has the commands that a provenance file can describe.
var replays = map[string]func(context.Context, *core.App, *submit.Replay) error{
	"run":      workcmd.ReplayRun,
	"infer":    infercmd.Replay,
	"generate": infercmd.ReplayGenerate,
}

type flags struct {
	sample    uint32
	memoryMiB uint32
	details   bool
	root      string
	chunks    []uint
	where     []string
}

// result is the output of --json.
type result struct {
	Directory string   `json:"directory"`
	Command   []string `json:"command"`
	provenance.Report
}

// VerifyCommand returns "shardy verify".
func VerifyCommand(a *core.App) *cobra.Command {
	var f flags
	c := &cobra.Command{
		Use:     "verify FILE",
		Short:   "Check the output of a run on this machine, from its provenance file",
		Long:    help,
		Args:    cobra.ExactArgs(1),
		Example: "  shardy verify run.json\n  shardy verify run.json --sample 300",
	}
	c.RunE = a.RunE(func(ctx context.Context, args []string) error {
		if c.Flags().Changed("sample") && f.sample == 0 {
			return core.Usagef("--sample 0: want a positive number of chunks")
		}
		return f.verify(ctx, a, args[0])
	})
	c.Flags().Uint32Var(&f.sample, "sample", 0,
		"number of chunks to compute (default: enough to show that fewer than 5% are wrong, which is about 60)")
	c.Flags().UintSliceVar(&f.chunks, "chunk", nil, "also compute the chunks or tasks with these `NUMBERS`, counted from 0")
	c.Flags().StringArrayVar(&f.where, "where", nil,
		"also compute the tasks of a sweep that have this value, as `NAME=VALUE`; if it is repeated, they must have all")
	c.Flags().Uint32Var(&f.memoryMiB, "memory", 4096, "memory for the chunks that are computed at once, in MiB")
	c.Flags().StringVar(&f.root, "root", "", "the `DIRECTORY` that the recorded paths and their symbolic links must not leave (default: that of FILE)")
	c.Flags().BoolVar(&f.details, "details", false,
		"print the notes and errors of the recorded command, which may quote the files that it reads")
	return c
}

func (f *flags) verify(ctx context.Context, a *core.App, file string) error {
	data, err := a.Workspace().ReadInput(file, provenance.MaxBytes)
	if err != nil {
		return err
	}
	s, err := provenance.Parse(data)
	if err != nil {
		return core.Exitf(core.ExitRefused, "%s: %w", file, err)
	}
	defer a.Waiting("the files to be compared and the sample to be computed")()
	report, err := f.check(ctx, a, file, s)
	if err != nil {
		err = f.explain(err)
		if s.Directory != "." {
			err = fmt.Errorf("in the recorded directory %.200q: %w", s.Directory, err)
		}
		return cmp.Or(context.Cause(ctx), err)
	}
	return result{Directory: s.Directory, Command: s.Command, Report: report}.print(a)
}

// openSaves returns the directory for the progress of long chunks, or nil if the user has no cache. A chunk's save is at
// most as large as its memory, and the previous one stays while it is written.
func (f *flags) openSaves() *saves.Dir {
	dir := cmdline.CacheDir("", "verify")
	if dir == "" {
		return nil
	}
	return saves.Open(saves.Config{Path: dir, Limit: 2 * int64(f.memoryMiB) << 20, Spare: func() int64 { return limits.SpareDisk(dir) }})
}

// check changes to the recorded directory while it runs, because the spelling of a path can be part of a chunk.
func (f *flags) check(ctx context.Context, a *core.App, file string, s *provenance.Statement) (report provenance.Report, err error) {
	replay := replays[s.Command[0]]
	if replay == nil {
		return report, provenance.Uncheckedf("this release cannot check the command %.40q", s.Command[0])
	}
	start, startErr := os.Getwd()
	runtimes, err := pythonjob.DefaultDir("")
	if err := cmp.Or(startErr, err); err != nil {
		return report, provenance.Uncheckedf("%v", err)
	}
	options := provenance.Options{
		Machine:  provenance.Machine{Memory: uint64(f.memoryMiB) << 20, CacheDir: cmdline.CacheDir("", "compiled"), Saves: f.openSaves()},
		File:     absolute(start, file),
		Sample:   f.sample,
		Chunks:   f.chunks,
		Where:    f.where,
		Versions: workcmd.ReleaseVersions(),
	}
	defer func() { err = cmp.Or(err, os.Chdir(start)) }()
	dir := submit.DirOf(options.File)
	root, err := s.Enter(absolute(start, cmp.Or(f.root, dir)), dir, filepath.Base(file))
	if err != nil {
		return report, err
	}
	confined, err := f.confine(ctx, a, s, root)
	if err != nil {
		return report, err
	}
	r := &submit.Replay{Recorded: &s.Run, Root: root, Machine: options.Machine, Runtimes: absolute(start, runtimes)}
	r.Check = func(w provenance.Work) (err error) {
		report, err = provenance.Verify(ctx, s, w, options)
		return err
	}
	err = replay(ctx, confined, r)
	if err == nil && report.Checked == 0 {
		err = provenance.Uncheckedf("the recorded command computes nothing")
	}
	reportInputs(&report, s, confined)
	return report, err
}

// absolute does not clean the path, which would change its meaning if ".." follows a symbolic link.
func absolute(dir, name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return dir + string(filepath.Separator) + name
}

// confine compares the inputs with their digests, and returns an App that can read no other file.
func (f *flags) confine(ctx context.Context, a *core.App, s *provenance.Statement, root provenance.Root) (*core.App, error) {
	if err := provenance.CheckFiles(ctx, s.Inputs); err != nil {
		return nil, err
	}
	confined := &core.App{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard}
	confined.Workspace().OnlyFiles = true
	if f.details && !a.JSON {
		confined.Err = a.Err
	}
	for _, input := range s.Inputs {
		if err := confined.Workspace().DeclareInput(input.Name); err != nil {
			return nil, err
		}
	}
	confined.Workspace().Files.Confine = root.Confine
	confined.Workspace().Files.Seal(func(name string, known bool) error {
		switch err := root.CheckPath(name); {
		case err != nil:
			return err
		case !known && !f.details && !filepath.IsLocal(s.Locate(name)): // The name may come from a private directory.
			return provenance.Differencef("the command reads a file that is not among the recorded inputs: --details names it")
		case !known:
			return provenance.Differencef("the command reads %s, which is not among the recorded inputs", name)
		case heapBytes()>>20 > uint64(f.memoryMiB): // Each file has a limit, but a command can name it many times.
			return provenance.Uncheckedf("the command's input needs more than %d MiB of memory: raise --memory", f.memoryMiB)
		}
		return context.Cause(ctx)
	})
	return confined, nil
}

func heapBytes() uint64 {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap)
	return heap[0].Value.Uint64()
}

// reportInputs separates the inputs that the command has read from those that the statement merely lists.
func reportInputs(report *provenance.Report, s *provenance.Statement, confined *core.App) {
	for _, input := range s.Inputs {
		if confined.Workspace().Files.IsInput(input.Name) {
			report.Inputs = append(report.Inputs, s.Locate(input.Name))
		} else {
			report.Unchecked = append(report.Unchecked, s.Locate(input.Name)+", which the command does not read")
		}
	}
	if n := len(confined.Workspace().Notes); n > 0 {
		report.Notes = append(report.Notes, "the command has "+phrase.Count(n, "note")+" on how it reads its input; see --details")
	}
}

// explain gives an error its exit code. The errors of the recorded command may quote a file, so they need --details.
func (f *flags) explain(err error) error {
	if e, ok := errors.AsType[*provenance.Error](err); ok {
		if e.Differs {
			return core.Exitf(core.ExitFailed, "%w", e)
		}
		return core.Exitf(core.ExitRefused, "not verified: %w", e)
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(e, fs.ErrNotExist) {
		return core.Exitf(core.ExitNotFound, "not verified: %w", provenance.Uncheckedf("%.200s is missing", e.Path))
	}
	cause := "--details shows the cause"
	if f.details {
		cause = err.Error()
	}
	return f.explain(provenance.Uncheckedf("the recorded command fails on these files: %s", cause))
}

func (r result) print(a *core.App) error {
	if a.JSON {
		return a.PrintJSON(r)
	}
	words := []string{"shardy"}
	if r.Directory != "." {
		words = []string{"cd", safetext.QuoteShell(r.Directory), "&& shardy"}
	}
	for _, word := range r.Command {
		words = append(words, safetext.QuoteShell(word))
	}
	lines := []string{
		"command: " + strings.Join(words, " "),
		"inputs: " + firstNames(r.Inputs),
		"outputs: " + firstNames(r.Outputs),
	}
	if r.Omitted > 0 {
		lines = append(lines, "omitted: "+phrase.Count(r.Omitted, "chunk")+"; an omitted chunk is wrong unless it fails")
	}
	for _, text := range r.Notes {
		lines = append(lines, "note: "+text)
	}
	for _, text := range r.Unchecked {
		lines = append(lines, "not checked: "+text)
	}
	return a.PrintLines(append(lines, r.Statement)...)
}

func firstNames(names []string) string {
	const limit = 5
	if len(names) > limit {
		return strings.Join(names[:limit], ", ") + " and " + phrase.Count(len(names)-limit, "more file")
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}
