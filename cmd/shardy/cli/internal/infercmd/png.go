package infercmd

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

// writesDirectory reports whether --output is a directory for one image per sample.
func (f *inferFlags) writesDirectory() bool {
	return f.format == "png" && f.Output != "-" && f.Output != "" && !strings.EqualFold(filepath.Ext(f.Output), ".png")
}

// preparePNG checks the files for the results before any work is submitted, and reports the scaling.
func preparePNG(ctx context.Context, a *core.App, w *dataset.PNGWriter, s *dataset.Samples, f *inferFlags) error {
	description, err := w.Prepare(s)
	if err != nil {
		return err
	}
	report(a, "png: "+description)
	if !f.writesDirectory() {
		if s.Count > 1 {
			return core.Usagef("a PNG file holds one result, but there are %d: use --format png -o DIRECTORY", s.Count)
		}
		return nil
	}
	if f.Replay != nil { // It writes no files.
		return nil
	}
	names, err := s.FileNames(".png")
	if err != nil {
		return err
	}
	if err := a.DeclareOutputFiles(f.Output, names, f.Input); err != nil {
		return err
	}
	w.Save = func(sample int, file []byte) error {
		path := filepath.Join(f.Output, names[sample])
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		return core.WriteFile(ctx, path, file)
	}
	return workcmd.CheckOutputDir(f.Output)
}
