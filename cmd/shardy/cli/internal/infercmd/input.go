package infercmd

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/dataset"
)

func addImageFlags(p *dataset.ImageOptions, c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&p.Pixels, "pixels", "", "numbers that the network wants for dark to bright: 0..1, -1..1, 0..255, or imagenet (default: as the file's metadata say)")
	f.StringVar(&p.Colors, "colors", "", "order of the colours, rgb or bgr (default: as the file's metadata say, else rgb)")
	f.StringVar(&p.Fit, "fit", "crop", "pictures of another shape: crop, stretch, or pad with black")
	f.Float32SliceVar(&p.Mean, "mean", nil, "to be subtracted from the numbers, for all colours or each, for example 0.485,0.456,0.406")
	f.Float32SliceVar(&p.Deviation, "std", nil, "by which they are divided then")
}

// readSamples looks at what --input names: a folder, or a file by what is in it.
func readSamples(a *core.App, n *Network, f *inferFlags) (*dataset.Samples, error) {
	r := &dataset.Reader{Inputs: n.plan.Inputs, Metadata: n.model.Metadata, Images: f.ImageOptions}
	if f.Input != "-" {
		info, err := os.Stat(f.Input)
		if err != nil {
			return nil, err
		}
		if info.IsDir() {
			files, names, err := ImageFiles(a, f.Input, f.Hidden)
			if err != nil {
				return nil, err
			}
			return r.ReadImages(files, names)
		}
	}
	s, err := r.ReadFile(f.Input, a.In)
	if err != nil {
		return nil, err
	}
	a.AddNotes(s.Notes...)
	return s, nil
}

// clutter is what systems leave in folders.
var windowsSystemFiles = map[string]bool{"Thumbs.db": true, "desktop.ini": true}

// pictureFiles finds every file below a directory that should be a picture, in the order of their names.
func ImageFiles(a *core.App, dir string, hidden bool) (files, names []string, err error) {
	all, err := a.ListFiles(dir, hidden)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range all {
		if windowsSystemFiles[filepath.Base(f.Name)] {
			a.AddNotes(f.Path + " is left out: it is a system file of Windows")
		} else {
			files, names = append(files, f.Path), append(names, f.Name)
		}
	}
	if len(files) == 0 {
		err = core.Usagef("%s has no pictures", dir)
	}
	return files, names, err
}
