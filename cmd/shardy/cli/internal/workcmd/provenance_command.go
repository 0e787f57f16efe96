package workcmd

import (
	"context"
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/actors/workload/wasm"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// isRecorded reports whether a flag of c belongs in a provenance file. The flags for the connection, the owner and the
// verification of work do not affect its result, and may be private.
func isRecorded(c *cobra.Command, flag, poolFlag string) bool {
	switch flag {
	case "fuel", "time-limit", "max-output":
		return true
	case "provenance", "name", "detach", "dry-run", "segment", "wait-for-check":
		return false
	}
	options := new(cobra.Command)
	AddPipelineFlags(new(submit.Options), options, poolFlag)
	return options.Flags().Lookup(flag) == nil && c.InheritedFlags().Lookup(flag) == nil
}

// typedPaths returns the paths that the command line of c names.
func typedPaths(c *cobra.Command, program string) []string {
	paths := append([]string{program}, reduceModules(c)...)
	c.Flags().Visit(func(flag *pflag.Flag) {
		for _, value := range flagValues(flag) {
			paths = append(paths, setting{flag: flag.Name, value: value}.path())
		}
	})
	return paths
}

// path returns the path of the input or output that a setting names, or "".
func (s setting) path() string {
	switch s.flag {
	case "input", "output":
		if s.value != "-" { // A program may have no input, and CheckRecordedOutput explains the other case.
			return s.value
		}
	case "data", "template":
		return s.value[strings.Index(s.value, "=")+1:]
	case "canary", "params", "stdin-template", "package", "then", "classes", "tokenizer", "model-config":
		return s.value
	}
	return ""
}

// paths returns the paths that a pipeline file names, except for those that the command line overrides.
func (p pipelineFile) paths(overridden func(flag string) bool) (paths []string) {
	settings := slices.Concat(p.settings, p.stages[0].settings)
	settings = slices.DeleteFunc(settings, func(s setting) bool { return overridden(s.flag) })
	for i, stage := range p.stages {
		paths = append(paths, stage.program)
		if i > 0 {
			settings = append(settings, stage.settings...)
		}
	}
	for _, s := range settings {
		paths = append(paths, s.path())
	}
	return paths
}

// RecordedCommand returns the command line of c for a provenance file. poolFlag is the name of its flag for the pool of
// workers. exact has the values of the flags that do not print them exactly.
func RecordedCommand(c *cobra.Command, args []string, poolFlag string, exact map[string]string) submit.CommandRecord {
	words := []string{c.Name(), args[0]}
	previous := ""
	for _, typed := range typedFlags(c) {
		value, whole := exact[typed.Name]
		if flag := c.Flags().Lookup(typed.Name); flag.Value.Type() == "stringSlice" { // An element may need quotes.
			value = strings.TrimSuffix(flag.Value.String()[1:], "]")
			whole = true
		}
		switch {
		case !isRecorded(c, typed.Name, poolFlag):
		case !whole:
			words = append(words, typed.Words...)
		case typed.Name != previous:
			words = append(words, "--"+typed.Name, value)
		}
		previous = typed.Name
	}
	if len(args) > 1 {
		words = slices.Concat(words, []string{"--"}, args[1:])
	}
	return submit.CommandRecord{Words: words, Paths: typedPaths(c, args[0])}
}

// ParseRecorded sets the flags of c from a recorded command, and returns its arguments. It refuses a flag that overrides
// an earlier one or is never recorded, because that could mislead a person who reads the command.
func ParseRecorded(f *submit.Request, c *cobra.Command, command []string, poolFlag string) ([]string, error) {
	cmdline.ReadNumbers(c)
	flags := c.Flags()
	flags.Usage = func() {}
	err := flags.ParseAll(command[1:], func(flag *pflag.Flag, value string) error {
		if _, repeatable := flag.Value.(pflag.SliceValue); flag.Changed && !repeatable {
			return provenance.Uncheckedf("--%s is repeated", flag.Name)
		}
		if !flag.Changed && !isRecorded(c, flag.Name, poolFlag) {
			return provenance.Uncheckedf("--%s is never recorded", flag.Name)
		}
		return flags.Set(flag.Name, value)
	})
	if err == nil {
		err = c.Args(c, flags.Args())
	}
	if err != nil {
		return nil, provenance.Uncheckedf("this release does not accept the recorded command: %.200s", err)
	}
	return flags.Args(), f.CheckPaths(typedPaths(c, flags.Arg(0))...)
}

// AddProvenanceFlag adds --provenance.
func AddProvenanceFlag(f *submit.Request, c *cobra.Command) {
	core.OutputFlag(c, &f.Provenance, "provenance", "", "",
		"write the digests of the run to this `FILE`, with which shardy verify checks the output on any machine")
	cmdline.GroupFlags(c, "Verification", "provenance")
}

// ReleaseVersions returns the versions of this program.
func ReleaseVersions() provenance.Versions {
	return provenance.Versions{Client: cmdline.ReadBuildInfo().Version, Revision: revision(), Rewriter: wasm.RewriterVersion}
}

// revision distinguishes builds of one version. If no commit describes the build, as after "go run", its digest does.
var revision = sync.OnceValue(func() string {
	build := cmdline.ReadBuildInfo()
	executable, err := os.Executable()
	if err != nil || build.Version != "(devel)" && !build.Modified {
		return build.Revision
	}
	sum, err := provenance.HashFile(context.Background(), executable)
	if err != nil {
		return build.Revision
	}
	return hex.EncodeToString(sum[:])
})

// ReplayRun replays "shardy run".
func ReplayRun(ctx context.Context, a *core.App, r *submit.Replay) error {
	f := new(runFlags)
	f.Replay = r
	c := f.command()
	c.SetContext(ctx)
	args, err := ParseRecorded(&f.Request, c, r.Recorded.Command, "pool")
	if err != nil {
		return err
	}
	data, err := submit.ReadModule(ctx, a.Workspace(), args[0])
	if err != nil {
		return err
	}
	file, module, err := f.readStages(a, c, args, data)
	if err != nil {
		return err
	}
	return r.Run(ctx, a.Workspace(), file, module, &f.Request)
}
