package submit

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/safetext"
)

// shellText is a part of a command line whose words are already quoted.
type shellText string

// CommandLine returns a shardy command line to suggest to the user, in which each argument of type string is quoted as
// one word. It begins with the GlobalArguments.
func (ws *Workspace) CommandLine(format string, args ...any) string {
	command := shellWords(append([]string{"shardy"}, ws.GlobalArguments...))
	args = slices.Clone(args)
	for i, arg := range args {
		if word, ok := arg.(string); ok {
			args[i] = safetext.QuoteShell(word)
		}
	}
	return string(command) + " " + fmt.Sprintf(format, args...)
}

func shellWords(words []string) shellText {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = safetext.QuoteShell(word)
	}
	return shellText(strings.Join(quoted, " "))
}

// A TypedRun is a "shardy run" as the user has typed it. The zero value stands for any other command.
type TypedRun struct {
	File  string      // the module or the pipeline file
	Flags []TypedFlag // without secrets
	Args  []string    // after "--"

	Recorded CommandRecord
}

// A TypedFlag is one occurrence of a flag.
type TypedFlag struct {
	Name  string   // without dashes
	Words []string // the flag and its value
}

// line returns the command without the named flags, and with further words.
func (t TypedRun) line(ws *Workspace, without []string, more ...string) string {
	words := []string{t.File}
	for _, flag := range t.Flags {
		if !slices.Contains(without, flag.Name) {
			words = append(words, flag.Words...)
		}
	}
	words = append(words, more...)
	if len(t.Args) > 0 {
		words = slices.Concat(words, []string{"--"}, t.Args)
	}
	return ws.CommandLine("run %s", shellWords(words))
}

// with returns the command that reuses the verified chunks, and computes the others with another value of a flag.
// words begins with that value.
func (t TypedRun) with(ws *Workspace, flag string, words ...string) string {
	without := []string{strings.TrimPrefix(flag, "--"), "request-id", "no-reuse"}
	if flag == "--fuel" || flag == "--time-limit" {
		without = append(without, "fuel", "time-limit")
	}
	return t.line(ws, without, append([]string{flag}, words...)...)
}
