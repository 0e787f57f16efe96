package examplecmd

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/client/submit/split"
)

// runSource builds an example with a locally installed compiler and runs it on the workers.
func runSource(ctx context.Context, a *core.App, api *core.Client, f submit.Request, s examples.Source, to string) error {
	dir, err := os.MkdirTemp("", "shardy-example-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	files, err := writeSource(s, dir)
	if err != nil {
		return err
	}
	module, err := s.Compile(ctx, dir)
	if err != nil {
		return core.Exitf(core.ExitFailed, "%w", err)
	}
	input, output := s.InOut()
	f.Fuel = submit.ProgramFuel
	b := submit.Batch{Title: f.Name, File: s.Name + ".wasm", Module: module}
	if b.Chunks, err = splitSourceInput(s, files[input]); err != nil {
		return err
	}
	if b.Canary, err = b.Chunk(0); err != nil {
		return err
	}
	done, err := submit.Compute(ctx, a.Workspace(), workcmd.Remote(a, api), b, &f)
	if err != nil {
		return err
	}
	result, err := submit.ReadOutputs(ctx, a.Workspace(), workcmd.Remote(a, api), done.ID)
	if err != nil {
		return err
	}
	right := bytes.Equal(result, files[output])
	if to != "" {
		if err := a.Workspace().WriteOutput(ctx, to, result); err != nil {
			return err
		}
	}
	lines := bytes.Count(result, []byte("\n"))
	answer, _, _ := strings.Cut(string(result), "\n")
	if a.JSON && to != "-" {
		err = a.PrintJSON(runResult{ID: done.ID, Example: s.Name, Answer: answer, Right: right, Chunks: b.Count(), Output: to, Checks: done.Checks})
	} else if to != "-" {
		err = a.PrintLine("%s", answer)
		if to == "" {
			a.Logf("showing the first of %d lines: use -o FILE to get all", lines)
		}
	}
	return reportCorrectness(a, s.Name, right, err)
}

// splitSourceInput splits the small input of an example into a few chunks.
func splitSourceInput(s examples.Source, text []byte) (submit.Chunks, error) {
	return submit.Input{Data: text, Size: int64(len(text))}.CutText(uint64(len(text)/2), split.Options{MaxChunk: submit.MaxInput, CSV: s.Split == "csv"})
}

// writeSource writes the files of an example to dir and returns their contents.
func writeSource(s examples.Source, dir string) (map[string][]byte, error) {
	files, err := s.Files()
	if err != nil {
		return nil, err
	}
	for name, b := range files {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o644); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// sourceExportResult is the --json output of "example export" for a program in source form.
type sourceExportResult struct {
	Source string `json:"source"`
	Input  string `json:"input"`
	Build  string `json:"build"` // the command that builds the module, in the export directory
	Run    string `json:"run"`   // the command that runs it, in the same directory
}

func exportSource(a *core.App, s examples.Source, dir string) error {
	if _, err := writeSource(s, dir); err != nil {
		return err
	}
	input, _ := s.InOut()
	e := sourceExportResult{
		Source: filepath.Join(dir, s.File), Input: filepath.Join(dir, input), Build: strings.Join(s.Build, " "),
		Run: a.Workspace().CommandLine("run %s.wasm --input %s --split %s", s.Name, input, s.Split),
	}
	if a.JSON {
		return a.PrintJSON(e)
	}
	return a.PrintFields("source", e.Source, "input", e.Input, "build it", e.Build, "run it", e.Run, "needs", s.Needs)
}
