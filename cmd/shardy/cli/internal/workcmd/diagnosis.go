package workcmd

import (
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

// printStandardError prints a program's standard error, if there is any, as an indented block.
func printStandardError(a *core.App, text string) error {
	if text == "" {
		return nil
	}
	lines := []string{"", "standard error:"}
	for line := range strings.Lines(strings.ReplaceAll(text, "\t", "    ")) {
		lines = append(lines, "  "+strings.TrimSuffix(line, "\n"))
	}
	return a.PrintLines(lines...)
}
