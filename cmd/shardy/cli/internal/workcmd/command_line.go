package workcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// shellText is a part of a command line whose words are already quoted.
type shellText string

// CommandLine returns a shardy command line to suggest to the user, in which each argument of type string is quoted as
// one word. It repeats the --context and --address of this invocation, so that the command reaches the same
// orchestrator.
func CommandLine(a *core.App, format string, args ...any) string {
	line := "shardy "
	if a.Flags.Context != "" {
		line += "--context " + safetext.QuoteShell(a.Flags.Context) + " "
	}
	if a.Flags.Address != "" {
		line += "--address " + safetext.QuoteShell(safetext.RedactPasswords(a.Flags.Address)) + " "
	}
	args = slices.Clone(args)
	for i, arg := range args {
		if word, ok := arg.(string); ok {
			args[i] = safetext.QuoteShell(word)
		}
	}
	return line + fmt.Sprintf(format, args...)
}

func shellWords(words []string) shellText {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = safetext.QuoteShell(word)
	}
	return shellText(strings.Join(quoted, " "))
}

// A typedRun is a "shardy run" as the user has typed it.
type typedRun struct {
	file  string
	flags []typedFlag
	args  []string // after "--"

	recorded CommandRecord
}

type typedFlag struct {
	name  string
	words []string
}

func flagValues(flag *pflag.Flag) []string {
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{flag.Value.String()}
}

// typedFlags returns the flags that were set on c, without those that are secret or that CommandLine adds.
func (f *RunFlags) typedFlags(c *cobra.Command) (flags []typedFlag) {
	add := func(name string, words ...string) { flags = append(flags, typedFlag{name: name, words: words}) }
	c.Flags().Visit(func(flag *pflag.Flag) {
		for _, v := range flagValues(flag) {
			switch name := flag.Name; {
			case slices.Contains([]string{"reduce", "address", "context", "token"}, name):
			case name == "fuel" && c.Flags().Changed("time-limit"):
			case flag.NoOptDefVal == "":
				add(name, "--"+name, v)
			case v == flag.NoOptDefVal:
				add(name, "--"+name)
			default:
				add(name, "--"+name+"="+v)
			}
		}
	})
	for _, module := range f.stages.reduce { // It must follow --then.
		add("reduce", "--reduce", module)
	}
	return flags
}

// line returns the command without the named flags, and with further words.
func (t typedRun) line(a *core.App, without []string, more ...string) string {
	words := []string{t.file}
	for _, flag := range t.flags {
		if !slices.Contains(without, flag.name) {
			words = append(words, flag.words...)
		}
	}
	words = append(words, more...)
	if len(t.args) > 0 {
		words = slices.Concat(words, []string{"--"}, t.args)
	}
	return CommandLine(a, "run %s", shellWords(words))
}

// with returns the command that reuses the verified chunks, and computes the others with another value of a flag.
// words begins with that value.
func (t typedRun) with(a *core.App, flag string, words ...string) string {
	without := []string{strings.TrimPrefix(flag, "--"), "request-id", "no-reuse"}
	if flag == "--fuel" || flag == "--time-limit" {
		without = append(without, "fuel", "time-limit")
	}
	return t.line(a, without, append([]string{flag}, words...)...)
}
