package cli

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/examples"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/split"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// runSource builds an ordinary program with the compiler that is here and has it computed.
func (a *app) runSource(ctx context.Context, api *api, s examples.Source, to string) error {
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
		return failed(exitFailed, "%w", err)
	}
	input, output := s.InOut()
	f := runFlags{name: "example " + s.Name}
	f.fuel, f.tier = programFuel, 1
	b := batch{title: f.name, file: s.Name + ".wasm", module: module}
	if b.pieces, err = cutSource(s, files[input]); err != nil {
		return err
	}
	if b.canary, err = b.chunk(0); err != nil {
		return err
	}
	done, err := a.compute(ctx, api, b, &f)
	if err != nil {
		return err
	}
	var result bytes.Buffer
	stream, err := api.DownloadOutput(ctx, &operatorv1.DownloadOutputRequest{Id: done.ID})
	if err := receive(stream, err, func(res *operatorv1.DownloadOutputResponse) (bool, error) {
		return false, writeAll(&result, res.Data)
	}); err != nil {
		return err
	}
	right := bytes.Equal(result.Bytes(), files[output])
	if to != "" {
		if err := a.writeOutput(ctx, to, result.Bytes()); err != nil {
			return err
		}
	}
	lines := bytes.Count(result.Bytes(), []byte("\n"))
	answer, _, _ := strings.Cut(result.String(), "\n")
	if a.json && to != "-" {
		err = a.printJSON(ranExample{done.ID, s.Name, answer, right, b.count(), to})
	} else if to != "-" {
		err = a.line("%s", answer)
		if to == "" {
			a.say("the first of %d lines: see all with -o FILE", lines)
		}
	}
	return a.judgeExample(s.Name, right, err)
}

// cutSource makes a few chunks of a program's input, which is small.
func cutSource(s examples.Source, text []byte) (pieces, error) {
	return input{data: text, size: int64(len(text))}.cutText(uint64(len(text)/2), split.Options{MaxChunk: maxInput, CSV: s.Split == "csv"})
}

// writeSource puts a program's files into a folder.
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

// exportedSource is what example export prints of an ordinary program with --json.
type exportedSource struct {
	Source string `json:"source"`
	Input  string `json:"input"`
	Build  string `json:"build"` // the command that makes the module, in that folder
	Run    string `json:"run"`   // the command that computes it, there too
}

func (a *app) exportSource(s examples.Source, folder string) error {
	if _, err := writeSource(s, folder); err != nil {
		return err
	}
	input, _ := s.InOut()
	e := exportedSource{
		Source: filepath.Join(folder, s.File), Input: filepath.Join(folder, input), Build: strings.Join(s.Build, " "),
		Run: a.command("run %s.wasm --input %s --split %s", s.Name, input, s.Split),
	}
	if a.json {
		return a.printJSON(e)
	}
	return a.facts("source", e.Source, "input", e.Input, "build it there", e.Build, "run it", e.Run, "needs", s.Needs)
}
