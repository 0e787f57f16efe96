package cli

import (
	"context"
	"os"
	"path/filepath"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// folder writes the outputs of chunks that were files into files of the same names.
type folder struct {
	create func(name string) (*output, error)
	at     string
	names  []string
	chunk  uint32 // whose output comes
	open   *output
	is     uint32 // the chunk that is open
	have   map[uint32]bool
}

// downloadFiles writes a pipeline's outputs into a folder and returns their size.
func (a *app) downloadFiles(ctx context.Context, api *api, done ran, names []string) (uint64, error) {
	to := &folder{
		create: func(name string) (*output, error) { return openFile(ctx, name) },
		at:     done.Output, names: names, have: map[uint32]bool{},
	}
	size, err := a.outputsOf(ctx, api, done.ID, to, func(m *operatorv1.DownloadOutputResponse) []byte {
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
			a.note(name + " has no new output: it failed, or its output is empty")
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
	return open.finish(err)
}

// outputFolder checks that files can be written where they shall go, before anything is computed.
func outputFolder(name string) error {
	if name == "-" || name == "" {
		return usage("--split files writes a file for each: name a folder with --output")
	}
	if err := os.MkdirAll(name, 0o755); err != nil {
		return err
	}
	return mayWrite(name)
}
