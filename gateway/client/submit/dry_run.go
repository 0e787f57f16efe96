package submit

import (
	"cmp"
	"slices"
)

// dryRunLines is the number of command lines that --dry-run prints.
const dryRunLines = 10

// DryRunResult is the output of "shardy run --dry-run --json".
type DryRunResult struct {
	Tasks    int      `json:"tasks"`
	Commands []string `json:"commands"`
	Notes    []string `json:"notes,omitempty"`
}

// Describe counts the tasks of the run, and returns the command lines of the first. It consumes an input that is a pipe.
func (r *Run) Describe() (DryRunResult, error) {
	b := &r.batch
	d := DryRunResult{Notes: r.ws.Notes}
	for _, read := range b.all() {
		if b.pipe != nil { // Its errors show only when it is read.
			if _, err := read(); err != nil {
				return d, err
			}
		}
		if d.Tasks < dryRunLines {
			line, err := b.commandLine(d.Tasks, r.req)
			if err != nil {
				return d, err
			}
			d.Commands = append(d.Commands, line)
		}
		d.Tasks++
	}
	return d, nil
}

func (b *Batch) commandLine(i int, f *Request) (string, error) {
	if b.tasks != nil {
		return b.tasks.CommandLine(b.File, i)
	}
	return string(shellWords(slices.Concat(f.Env, []string{b.File}, f.Args))) + "  # " + cmp.Or(b.origin(i), "no input"), nil
}
