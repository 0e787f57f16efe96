package workcmd

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
)

// isRecorded reports whether a flag of c belongs in a provenance file. The flags for the connection, the owner and the
// verification of work do not affect its result, and may be private.
func isRecorded(c *cobra.Command, flag, poolFlag string) bool {
	switch flag {
	case "fuel", "time-limit", "max-output":
		return true
	case "provenance", "name", "detach", "dry-run", "segment":
		return false
	}
	options := new(cobra.Command)
	new(Options).AddPipelineFlags(options, poolFlag)
	return options.Flags().Lookup(flag) == nil && c.InheritedFlags().Lookup(flag) == nil
}

// A CommandRecord is a command line for a provenance file.
type CommandRecord struct{ words, paths []string }

// typedPaths returns the paths that the command line of c names.
func (f *RunFlags) typedPaths(c *cobra.Command, program string) []string {
	paths := append([]string{program}, f.stages.reduce...)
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

// checkPaths applies provenance.CheckPath to the paths that are set. In a replay, it also confines them.
func (f *RunFlags) checkPaths(paths ...string) error {
	check := provenance.CheckPath
	if f.Replay != nil {
		check = f.Replay.Root.CheckPath
	}
	for _, path := range paths {
		if err := check(cmp.Or(path, ".")); err != nil {
			return err
		}
	}
	return nil
}

// CheckRecordedOutput refuses an --output that a provenance file cannot describe.
func (f *RunFlags) CheckRecordedOutput() error {
	if f.toStdout() {
		return provenance.Uncheckedf("a provenance file needs an --output with a relative path")
	}
	return f.checkPaths(f.Output)
}

// RecordedCommand returns the command line of c for a provenance file. poolFlag is the name of its flag for the pool of
// workers. exact has the values of the flags that do not print them exactly.
func (f *RunFlags) RecordedCommand(c *cobra.Command, args []string, poolFlag string, exact map[string]string) CommandRecord {
	words := []string{c.Name(), args[0]}
	previous := ""
	for _, typed := range f.typedFlags(c) {
		value, whole := exact[typed.name]
		if flag := c.Flags().Lookup(typed.name); flag.Value.Type() == "stringSlice" { // An element may need quotes.
			value = strings.TrimSuffix(flag.Value.String()[1:], "]")
			whole = true
		}
		switch {
		case !isRecorded(c, typed.name, poolFlag):
		case !whole:
			words = append(words, typed.words...)
		case typed.name != previous:
			words = append(words, "--"+typed.name, value)
		}
		previous = typed.name
	}
	if len(args) > 1 {
		words = slices.Concat(words, []string{"--"}, args[1:])
	}
	return CommandRecord{words: words, paths: f.typedPaths(c, args[0])}
}

// ParseRecorded sets the flags of c from a recorded command, and returns its arguments. It refuses a flag that overrides
// an earlier one or is never recorded, because that could mislead a person who reads the command.
func (f *RunFlags) ParseRecorded(c *cobra.Command, command []string, poolFlag string) ([]string, error) {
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
	return flags.Args(), f.checkPaths(f.typedPaths(c, flags.Arg(0))...)
}
