package inference

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// WritesDirectory reports whether the output is a directory for one image per sample.
func (f *Request) WritesDirectory() bool {
	return f.Format == "png" && f.Output != "-" && f.Output != "" && !strings.EqualFold(filepath.Ext(f.Output), ".png")
}

// preparePNG checks the files for the results before any work is submitted, and reports the scaling.
func preparePNG(ctx context.Context, ws *submit.Workspace, w *dataset.PNGWriter, s *dataset.Samples, f *Request) error {
	description, err := w.Prepare(s)
	if err != nil {
		return err
	}
	report(ws, "png: "+description)
	if !f.WritesDirectory() {
		if s.Count > 1 {
			return submit.Usagef("a PNG file holds one result, but there are %d: use --format png -o DIRECTORY", s.Count)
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
	if err := ws.DeclareOutputFiles(f.Output, names, f.Input); err != nil {
		return err
	}
	w.Save = func(sample int, file []byte) error {
		path := filepath.Join(f.Output, names[sample])
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		return submit.WriteFile(ctx, path, file)
	}
	return submit.CheckOutputDir(f.Output)
}
