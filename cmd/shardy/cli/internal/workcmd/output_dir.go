package workcmd

import (
	"context"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// folder writes the outputs of chunks that were files into files of the same names.
type dirWriter struct {
	create    func(name string) (*core.Output, error)
	dir       string
	names     []string
	chunk     uint32 // whose output comes
	file      *core.Output
	fileChunk uint32 // the chunk that is open
	written   map[uint32]bool
}

// downloadFiles writes a pipeline's outputs into a folder and returns their size.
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
	for i, name := range names { // an empty output is not sent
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

// end closes the file under way; after an error it does not appear.
func (w *dirWriter) finishFile(err error) error {
	if w.file == nil {
		return err
	}
	file := w.file
	w.file = nil
	return file.Finish(err)
}

// outputFolder checks that files can be written where they shall go, before anything is computed.
func CheckOutputDir(name string) error {
	if name == "-" || name == "" {
		return core.Usagef("--split files writes a file for each: name a folder with --output")
	}
	if err := os.MkdirAll(name, 0o755); err != nil {
		return err
	}
	return core.CheckWritable(name)
}
