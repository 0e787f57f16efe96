package workcmd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxStageName is the maximum size of a stage's name in the API, in bytes.
const maxStageName = 128

// inheritedFlags apply to all stages, unless a stage of a pipeline file has its own value.
var inheritedFlags = []string{"fuel", "time-limit", "segment", "min-memory", "min-tier"}

// StageWork describes the module and the resources of a pipeline stage after the first.
type StageWork struct {
	Module       []byte
	Shared       Chunks // data that all chunks of the stage share
	Fuel, Memory uint64

	local *localStage // set if the stage runs a file of the user's; it then has the shared data
}

// A localStage is a stage after the first that --then, --reduce or a pipeline file describes.
type localStage struct {
	file       string
	feed       eventv1.StageFeed
	chunkBytes uint64 // see StageSpec.chunk_bytes
	flags      *RunFlags
	script     *script // set by read, if the file is one
}

// stageFlags are the flags that add stages.
type stageFlags struct {
	then, reduce []string
	beforeReduce int // the number of times that --then was given before --reduce
}

func (s *stageFlags) addFlags(c *cobra.Command) {
	c.Flags().StringArrayVar(&s.then, "then", nil,
		"add a stage that runs this `MODULE` on each output of the previous stage (repeatable)")
	c.Flags().Func("reduce",
		"add a last stage that runs this `MODULE` on groups of concatenated outputs, and then on its own outputs until one remains",
		func(file string) error {
			s.reduce = append(s.reduce, file)
			s.beforeReduce = len(s.then)
			return nil
		})
}

// addFlagStages adds the stages of --then and --reduce to f.later.
func (f *RunFlags) addFlagStages() error {
	s := f.stages
	switch n := 1 + len(s.then) + len(s.reduce); {
	case len(s.reduce) > 1 || len(s.reduce) == 1 && len(s.then) > s.beforeReduce:
		return core.Usagef("--reduce must be the last stage: for stages after a reduction, use a pipeline file (see shardy run --help)")
	case n > pipeline.MaxStages:
		return core.Usagef("--then and --reduce make %d stages, but a pipeline has at most %d", n, pipeline.MaxStages)
	}
	for _, file := range s.then {
		f.addStage(file, eventv1.StageFeed_STAGE_FEED_EACH)
	}
	for _, file := range s.reduce {
		f.addStage(file, eventv1.StageFeed_STAGE_FEED_REDUCE)
	}
	return nil
}

// addStage appends a stage to f.later and returns a command with the stage's own flags. The stage
// inherits the flags that concern neither the first program nor its output, so addStage must be
// called before that program's defaults are applied.
func (f *RunFlags) addStage(file string, feed eventv1.StageFeed) (*localStage, *cobra.Command) {
	s := &localStage{file: file, feed: feed, flags: new(RunFlags)}
	c := s.flags.stageCommand()
	core.HiddenFlag(c, &s.flags.Hidden) // It applies to the directories of --data.
	s.flags.Options = f.Options
	s.flags.Hidden = f.Hidden
	s.flags.credentials = f.credentials
	s.flags.MaxOutput = 0
	inherited := slices.DeleteFunc(slices.Clone(inheritedFlags), func(flag string) bool { return !f.Changed(flag) })
	s.flags.FlagChanged = func(flag string) bool { return c.Flags().Changed(flag) || slices.Contains(inherited, flag) }
	f.later = append(f.later, s)
	return s, c
}

// stageCommand returns a command whose flags are those that one stage can set in f.
func (f *RunFlags) stageCommand() *cobra.Command {
	c, work := new(cobra.Command), new(cobra.Command)
	f.addProgramFlags(c)
	f.addJobFlags(work, "pool")
	f.addSegmentFlag(work)
	for _, name := range append([]string{"max-output"}, inheritedFlags...) {
		if c.Flags().Lookup(name) == nil {
			c.Flags().AddFlag(work.Flags().Lookup(name))
		}
	}
	cmdline.ReadNumbers(c)
	return c
}

// lastStage returns the flags of the stage that produces the output.
func (f *RunFlags) lastStage() *RunFlags {
	if n := len(f.later); n > 0 {
		return f.later[n-1].flags
	}
	return f
}

// joinsOutputs reports whether a stage concatenates outputs, so that the last outputs do not
// correspond to the chunks of the input.
func (f *RunFlags) joinsOutputs() bool { return f.stageBeforeJoin() >= 0 }

// stageBeforeJoin returns the number of the first stage whose outputs are concatenated by the next one, or -1.
func (f *RunFlags) stageBeforeJoin() int {
	return slices.IndexFunc(f.later, func(s *localStage) bool { return s.feed != eventv1.StageFeed_STAGE_FEED_EACH })
}

// read reads the stage's module and applies its settings and defaults.
func (s *localStage) read(ctx context.Context, a *core.App) (w StageWork, err error) {
	if s.file == "-" || s.file == "" {
		return w, core.Usagef("a later stage cannot read its module from %q: specify a file", s.file)
	}
	w.Module, err = ReadModule(ctx, a, s.file)
	if err != nil {
		return w, err
	}
	if pythonjob.IsScript(s.file, w.Module) {
		s.script, err = readScript(a, s.file, w.Module, s.flags)
		return StageWork{local: s}, err
	}
	var chunk int
	w.Module, chunk, err = s.flags.configure(a, s.file, w.Module)
	if err != nil {
		return w, err
	}
	if s.feed == eventv1.StageFeed_STAGE_FEED_GATHER {
		s.chunkBytes = cmp.Or(s.chunkBytes, uint64(chunk))
	}
	w.Fuel = s.flags.Fuel
	w.Memory = s.flags.Memory
	w.local = s
	return w, nil
}

// prepareLaterStages admits the modules and uploads the shared data of all stages after the first,
// and returns their specs. Their trial runs have an empty input, on which a module may fail.
func prepareLaterStages(
	ctx context.Context, a *core.App, api *core.Client, b Batch, f *RunFlags,
) (all []*eventv1.StageSpec, err error) {
	for i, w := range b.LaterStages {
		stage := &eventv1.StageSpec{Name: fmt.Sprint("part ", i+2)}
		options := f.Options
		shared := &w.Shared
		if s := w.local; s != nil {
			name := core.OneLine(filepath.Base(s.file))
			stage.Name = strings.ToValidUTF8(name[:min(len(name), maxStageName)], "")
			stage.Feed = s.feed
			stage.ChunkBytes = s.chunkBytes
			options = s.flags.Options
			shared = &s.flags.SharedData
		}
		if w.local != nil && w.local.script != nil {
			stage.Template, err = w.local.script.template(ctx, a, api)
		} else {
			options.Fuel = w.Fuel
			options.Memory = w.Memory
			stage.Template, _, err = admitWork(ctx, a, api, stage.Name, &operatorv1.AdmitModuleRequest{Module: w.Module},
				shared, &options)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", stage.Name, err)
		}
		all = append(all, stage)
	}
	return all, nil
}

// admitWork uploads a module's shared data, admits the module with a trial on that data, and returns the
// template for its jobs. file names the module in errors.
func admitWork(ctx context.Context, a *core.App, api *core.Client, file string, req *operatorv1.AdmitModuleRequest,
	shared *Chunks, options *Options,
) (work *eventv1.JobSpec, admitted *eventv1.ModuleAdmitted, err error) {
	if work, err = options.jobSpec(nil); err != nil {
		return nil, nil, err
	}
	work.Shared, err = Upload(ctx, a, api, shared)
	if err != nil {
		return nil, nil, fmt.Errorf("shared data: %w", err)
	}
	req.Shared = work.Shared
	work, err = options.withSegments(ctx, a, api, file, func(resumable bool) (_ *eventv1.JobSpec, err error) {
		if resumable {
			admitted, err = admitResumable(ctx, api, req)
		} else {
			admitted, err = api.Admit(ctx, req)
		}
		return work, err
	})
	if err != nil {
		return nil, nil, err
	}
	work.Module = admitted.Name
	return work, admitted, CheckRewriter(file, req.Module, admitted.Rewriter)
}
