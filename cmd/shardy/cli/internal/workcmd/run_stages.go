package workcmd

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// inheritedFlags apply to all stages, unless a stage of a pipeline file has its own value.
var inheritedFlags = []string{"fuel", "time-limit", "segment", "min-memory", "min-tier"}

// stageFlags are the flags that add stages.
type stageFlags struct {
	then, reduce []string
	beforeReduce int // the number of times that --then was given before --reduce
}

func (s *stageFlags) addFlags(c *cobra.Command) {
	c.Flags().StringArrayVar(&s.then, "then", nil,
		"add a stage that runs this `MODULE` on each output of the previous stage (repeatable)")
	c.Flags().Var(reduceFlag{s}, "reduce",
		"add a last stage that runs this `MODULE` on groups of concatenated outputs, and then on its own outputs until one remains")
}

// reduceFlag is the value of --reduce, which notes its position among the flags --then.
type reduceFlag struct{ *stageFlags }

func (reduceFlag) String() string { return "" }
func (reduceFlag) Type() string   { return "func" }

func (r reduceFlag) Set(file string) error {
	r.reduce = append(r.reduce, file)
	r.beforeReduce = len(r.then)
	return nil
}

// reduceModules returns the values of --reduce, if c has that flag.
func reduceModules(c *cobra.Command) []string {
	if flag := c.Flags().Lookup("reduce"); flag != nil {
		return flag.Value.(reduceFlag).reduce
	}
	return nil
}

// addFlagStages adds the stages of --then and --reduce to f.later.
func (f *runFlags) addFlagStages() error {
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

// addStage is like [submit.Request.AddStage], and also returns a command with the stage's own flags.
func (f *runFlags) addStage(file string, feed eventv1.StageFeed) (*submit.Stage, *cobra.Command) {
	own := new(submit.Request)
	c := stageCommand(own)
	core.HiddenFlag(c, &own.Hidden) // It applies to the directories of --data.
	inherited := slices.DeleteFunc(slices.Clone(inheritedFlags), func(flag string) bool { return !f.IsGiven(flag) })
	own.Given = func(flag string) bool { return c.Flags().Changed(flag) || slices.Contains(inherited, flag) }
	return f.AddStage(file, feed, own), c
}

// stageCommand returns a command whose flags are those that one stage can set in f.
func stageCommand(f *submit.Request) *cobra.Command {
	c, work := new(cobra.Command), new(cobra.Command)
	addStageFlags(f, c)
	addJobFlags(&f.Options, work, "pool")
	addSegmentFlag(&f.Options, work)
	for _, name := range append([]string{"max-output"}, inheritedFlags...) {
		if c.Flags().Lookup(name) == nil {
			c.Flags().AddFlag(work.Flags().Lookup(name))
		}
	}
	cmdline.ReadNumbers(c)
	return c
}
