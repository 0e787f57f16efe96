package workcmd

import (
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

// RecordedCommand returns the command line of c for a provenance file. poolFlag is the name of its flag for the pool of
// workers. exact has the values of the flags that do not print them exactly.
func (f *RunFlags) RecordedCommand(c *cobra.Command, args []string, poolFlag string, exact map[string]string) []string {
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
	return words
}

// ParseRecorded sets the flags of c from a recorded command, and returns its arguments. It refuses a flag that overrides
// an earlier one, because that could mislead a person who reads the command.
func ParseRecorded(c *cobra.Command, command []string) ([]string, error) {
	cmdline.ReadNumbers(c)
	flags := c.Flags()
	flags.Usage = func() {}
	err := flags.ParseAll(command[1:], func(flag *pflag.Flag, value string) error {
		if _, repeatable := flag.Value.(pflag.SliceValue); flag.Changed && !repeatable {
			return provenance.Uncheckedf("--%s is repeated", flag.Name)
		}
		return flags.Set(flag.Name, value)
	})
	if err == nil {
		err = c.Args(c, flags.Args())
	}
	if err != nil {
		return nil, provenance.Uncheckedf("this release does not accept the recorded command: %.200s", err)
	}
	return flags.Args(), nil
}
