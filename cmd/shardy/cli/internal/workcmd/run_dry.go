package workcmd

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// dryRunLines is the number of command lines that --dry-run prints.
const dryRunLines = 10

// DryRunResult is the output of "shardy run --dry-run --json".
type DryRunResult struct {
	Tasks    int      `json:"tasks"`
	Commands []string `json:"commands"`
	Notes    []string `json:"notes,omitempty"`
}

func printDryRun(a *core.App, b *Batch, f *RunFlags) error {
	r := DryRunResult{Notes: a.Notes}
	for _, read := range b.all() {
		if b.pipe != nil { // Its errors show only when it is read.
			if _, err := read(); err != nil {
				return err
			}
		}
		if r.Tasks < dryRunLines {
			line, err := b.commandLine(r.Tasks, f)
			if err != nil {
				return err
			}
			r.Commands = append(r.Commands, line)
		}
		r.Tasks++
	}
	if a.JSON {
		return a.PrintJSON(r)
	}
	lines := append([]string{phrase.Count(r.Tasks, "task")}, r.Commands...)
	if r.Tasks > dryRunLines {
		lines = append(lines, fmt.Sprintf("and %d more", r.Tasks-dryRunLines))
	}
	for _, line := range lines {
		if err := a.PrintLine("%s", line); err != nil {
			return err
		}
	}
	return nil
}

func (b *Batch) commandLine(i int, f *RunFlags) (string, error) {
	if b.tasks != nil {
		return b.tasks.CommandLine(b.File, i)
	}
	return string(shellWords(slices.Concat(f.env, []string{b.File}, f.args))) + "  # " + cmp.Or(b.origin(i), "no input"), nil
}
