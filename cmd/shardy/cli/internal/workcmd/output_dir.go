package workcmd

import (
	"context"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// dirWriter writes the output of each chunk to a file in a directory, under the name of the chunk's
// input file.
type dirWriter struct {
	create    func(name string) (*core.Output, error)
	dir       string
	names     []string
	chunk     uint32 // chunk that the next Write belongs to
	file      *core.Output
	fileChunk uint32 // chunk that file belongs to
	written   map[uint32]bool
}

// downloadFiles writes the outputs of a pipeline to files in a directory and returns their total
// size.
func downloadFiles(ctx context.Context, a *core.App, api *core.Client, done RunResult, names []string) (uint64, error) {
	to := &dirWriter{
		create: func(name string) (*core.Output, error) { return core.OpenFile(ctx, name) },
		dir:    done.Output, names: names, written: map[uint32]bool{},
	}
	size, err := streamOutputs(ctx, a, api, done.ID, to, func(m *operatorv1.DownloadOutputResponse) []byte {
		to.chunk = m.Chunk
		return m.Data
	})
	if err = to.finishFile(err); err != nil {
		return size, err
	}
	for i, name := range names { // The server sends nothing for an empty output.
		switch to.chunk = uint32(i); {
		case to.written[to.chunk]:
		case done.Failed > 0:
			a.AddNotes(name + " has no new output: it failed, or its output is empty")
		default:
			if _, err := to.Write(nil); err != nil {
				return size, err
			}
		}
	}
	return size, to.finishFile(nil)
}

func (w *dirWriter) Write(data []byte) (int, error) {
	if w.file == nil || w.fileChunk != w.chunk {
		if err := w.finishFile(nil); err != nil {
			return 0, err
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
