package infercmd

import (
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/dataset"
)

// readSamples opens --input, which is either a directory of images or a file whose format is
// detected from its content.
func readSamples(a *core.App, n *Network, f *inferFlags) (*dataset.Samples, error) {
	r := &dataset.Reader{Inputs: n.plan.Inputs, Metadata: n.model.Metadata, Images: f.ImageOptions}
	if f.Input != "-" {
		info, err := os.Stat(f.Input)
		if err != nil {
			return nil, err
		}
		if info.IsDir() {
			return readImageDirectory(a, r, f)
		}
	}
	s, err := r.ReadFile(f.Input, a.In)
	if err != nil {
		return nil, err
	}
	a.AddNotes(s.Notes...)
	return s, nil
}

// windowsSystemFiles are the files that Windows creates in directories of images.
var windowsSystemFiles = map[string]bool{"Thumbs.db": true, "desktop.ini": true}

// ImageFiles returns the paths and display names of the files below dir, sorted by name. It skips
// Windows system files, and does not check that the others are images.
func ImageFiles(a *core.App, dir string, hidden bool) (files, names []string, err error) {
	all, err := a.ListFiles(dir, hidden)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range all {
		if windowsSystemFiles[filepath.Base(f.Name)] {
			a.AddNotes(f.Path + " is skipped: it is a Windows system file")
		} else {
			files, names = append(files, f.Path), append(names, f.Name)
		}
	}
	if len(files) == 0 {
		err = core.Usagef("%s contains no images", dir)
	}
	return files, names, err
}
