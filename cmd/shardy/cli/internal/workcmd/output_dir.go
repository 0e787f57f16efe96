package workcmd

import (
	"context"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// folder writes the outputs of chunks that were files into files of the same names.
type folder struct {
	create func(name string) (*core.Output, error)
	at     string
	names  []string
	chunk  uint32 // whose output comes
	open   *core.Output
	is     uint32 // the chunk that is open
	have   map[uint32]bool
}

// downloadFiles writes a pipeline's outputs into a folder and returns their size.
func downloadFiles(ctx context.Context, a *core.App, api *core.Client, done RunResult, names []string) (uint64, error) {
	to := &folder{
		create: func(name string) (*core.Output, error) { return core.OpenFile(ctx, name) },
		at:     done.Output, names: names, have: map[uint32]bool{},
	}
	size, err := outputsOf(ctx, a, api, done.ID, to, func(m *operatorv1.DownloadOutputResponse) []byte {
		to.chunk = m.Chunk
		return m.Data
	})
	if err = to.end(err); err != nil {
		return size, err
	}
	for i, name := range names { // an empty output is not sent
		switch to.chunk = uint32(i); {
		case to.have[to.chunk]:
		case done.Failed > 0:
			a.AddNotes(name + " has no new output: it failed, or its output is empty")
		default:
			if _, err := to.Write(nil); err != nil {
				return size, err
			}
		}
	}
	return size, to.end(nil)
}

func (f *folder) Write(data []byte) (int, error) {
	if f.open == nil || f.is != f.chunk {
		if err := f.end(nil); err != nil {
			return 0, err
		}
		name := filepath.Join(f.at, f.names[f.chunk])
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return 0, err
		}
		out, err := f.create(name)
		if err != nil {
			return 0, err
		}
		f.open, f.is, f.have[f.chunk] = out, f.chunk, true
	}
	return f.open.Write(data)
}

// end closes the file under way; after an error it does not appear.
func (f *folder) end(err error) error {
	if f.open == nil {
		return err
	}
	open := f.open
	f.open = nil
	return open.Finish(err)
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
