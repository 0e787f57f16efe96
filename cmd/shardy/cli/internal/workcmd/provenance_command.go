package workcmd

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/provenance"
)

// isRecorded reports whether a flag of c belongs in a provenance file. The flags for the connection, the owner and the
// verification of work do not affect its result, and may be private.
func isRecorded(c *cobra.Command, flag, poolFlag string) bool {
	switch flag {
	case "fuel", "time-limit", "max-output":
		return true
	case "provenance", "name", "detach", "dry-run":
		return false
	}
	options := new(cobra.Command)
	new(Options).AddPipelineFlags(options, poolFlag)
	return options.Flags().Lookup(flag) == nil && c.InheritedFlags().Lookup(flag) == nil
}

// A CommandRecord is a command line for a provenance file.
type CommandRecord struct{ words, paths []string }

// inputPaths returns the paths of the inputs that the command line of c names.
func (f *RunFlags) inputPaths(c *cobra.Command, program string) []string {
	paths := append([]string{program}, f.stages.reduce...)
	c.Flags().Visit(func(flag *pflag.Flag) {
		for _, value := range flagValues(flag) {
			switch flag.Name {
			case "input":
				if value != "-" { // A program may have no input.
					paths = append(paths, value)
				}
			case "data", "template":
				paths = append(paths, value[strings.Index(value, "=")+1:])
			case "canary", "params", "stdin-template", "package", "then", "classes", "tokenizer", "model-config":
				paths = append(paths, value)
			}
		}
	})
	return paths
}

// checkPaths applies provenance.CheckPath to the paths that are set.
func checkPaths(paths []string) error {
	for _, path := range paths {
		if err := provenance.CheckPath(cmp.Or(path, ".")); err != nil {
			return err
		}
	}
	return nil
}

// CheckRecordedOutput refuses an --output that a provenance file cannot describe.
func (f *RunFlags) CheckRecordedOutput() error {
	if f.Output == "" || f.Output == "-" {
		return provenance.Uncheckedf("a provenance file needs an --output with a relative path")
	}
	return provenance.CheckPath(f.Output)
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
	return CommandRecord{words: words, paths: f.inputPaths(c, args[0])}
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
	return flags.Args(), checkPaths(f.inputPaths(c, flags.Arg(0)))
}
