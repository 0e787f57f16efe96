package workcmd

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
)

// dirWriter writes the output of each chunk to a file in a directory, under the name of the chunk's
// input file.
type dirWriter struct {
	dir   string
	names []string

	create    func(name string) (*core.Output, error)
	chunk     uint32 // chunk that the next Write belongs to
	file      *core.Output
	fileChunk uint32 // chunk that file belongs to
	written   []bool // by chunk
}

// download writes the outputs that are not empty, and returns their total size. It writes them all
// again if one is corrected after it was written.
func (w *dirWriter) download(ctx context.Context, s outputSource) (size uint64, err error) {
	w.create = func(name string) (*core.Output, error) { return core.OpenFile(ctx, name) }
	for {
		w.written = make([]bool, len(w.names))
		size, err = s.stream(ctx, w, func(chunk uint32) { w.chunk = chunk })
		if err = w.finishFile(err); core.Reason(err) != reasonCorrected {
			return size, err
		}
		for i, written := range w.written { // The corrected chunk may now have no output to replace its file.
			if written {
				if err := os.Remove(filepath.Join(w.dir, w.names[i])); err != nil && !errors.Is(err, fs.ErrNotExist) {
					return size, err
				}
			}
		}
	}
}

// finishEmpty creates the files of the empty outputs. If some chunks have failed, it cannot tell
// them from those, and adds a note for each file instead.
func (w *dirWriter) finishEmpty(ctx context.Context, a *core.App, failures bool) error {
	w.create = func(name string) (*core.Output, error) { return core.OpenFile(ctx, name) }
	for i, name := range w.names {
		switch w.chunk = uint32(i); {
		case w.written[i]:
		case failures:
			a.AddNotes(name + " has no new output: it failed, or its output is empty")
		default:
			if _, err := w.Write(nil); err != nil {
				return err
			}
		}
	}
	return w.finishFile(nil)
}

func (w *dirWriter) Write(data []byte) (int, error) {
	if w.file == nil || w.fileChunk != w.chunk {
		if err := w.finishFile(nil); err != nil {
			return 0, err
		}
		if int(w.chunk) >= len(w.names) {
			return 0, core.Exitf(core.ExitFailed, "the pipeline has an output for chunk %d, but the input has only %d files", w.chunk, len(w.names))
		}
		name := filepath.Join(w.dir, w.names[w.chunk])
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return 0, err
		}
		out, err := w.create(name)
		if err != nil {
			return 0, err
		}
		w.file, w.fileChunk, w.written[w.chunk] = out, w.chunk, true
	}
	return w.file.Write(data)
}

// finishFile finishes the current file, if any. If err is not nil, the file is discarded.
func (w *dirWriter) finishFile(err error) error {
	if w.file == nil {
		return err
	}
	file := w.file
	w.file = nil
	return file.Finish(err)
}

// CheckOutputDir creates the output directory if necessary and checks that it is writable. Commands
// call it before they submit any work.
func CheckOutputDir(name string) error {
	if name == "-" || name == "" {
		return core.Usagef("--split files writes one output file per input file: specify a directory with --output")
	}
	if err := os.MkdirAll(name, 0o755); err != nil {
		return err
	}
	return core.CheckWritable(name)
}
