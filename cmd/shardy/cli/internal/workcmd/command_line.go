package workcmd

import (
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/cmd/internal/quoting"
	"github.com/shardy-network/orchestrator/cmd/internal/redact"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

// shellText is a part of a command line whose words are already quoted.
type shellText string

// CommandLine returns a shardy command line to suggest to the user, in which each argument of type string is quoted as
// one word. It repeats the --context and --address of this invocation, so that the command reaches the same
// orchestrator.
func CommandLine(a *core.App, format string, args ...any) string {
	line := "shardy "
	if a.Flags.Context != "" {
		line += "--context " + quoting.Shell(a.Flags.Context) + " "
	}
	if a.Flags.Address != "" {
		line += "--address " + quoting.Shell(redact.Passwords(a.Flags.Address)) + " "
	}
	args = slices.Clone(args)
	for i, arg := range args {
		if word, ok := arg.(string); ok {
			args[i] = quoting.Shell(word)
		}
	}
	return line + fmt.Sprintf(format, args...)
}
