package inference

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// openInput opens --input, and plans the network again if the file supplies shapes that the model
// leaves open. It returns nil for a directory.
func openInput(ws *submit.Workspace, n *Network, f *Request) (*dataset.Input, error) {
	if f.Input != "-" {
		info, err := os.Stat(f.Input)
		if err != nil {
			return nil, err
		}
		if info.IsDir() {
			return nil, f.Table.CheckUnused(f.Input)
		}
	}
	f.Table.Values = dataset.RowValues(plan.Inputs(n.model))
	in, err := dataset.Open(f.Input, ws.In, f.Table)
	if err != nil {
		return nil, err
	}
	shapes, err := in.Shapes(plan.Inputs(n.model), n.sizes)
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	if len(shapes) > 0 {
		maps.Copy(n.sizes, shapes)
		n.makePlan(nil)
	}
	return in, nil
}

func (n *Network) sampleReader(f *Request) *dataset.Reader {
	return &dataset.Reader{Inputs: n.plan.Inputs, Metadata: n.model.Metadata, Images: f.ImageOptions}
}

// readSamples returns the samples of in, or those of the directory --input if in is nil.
func readSamples(ws *submit.Workspace, n *Network, in *dataset.Input, f *Request) (*dataset.Samples, error) {
	return n.readWith(ws, n.sampleReader(f), in, f)
}

func (n *Network) readWith(
	ws *submit.Workspace, r *dataset.Reader, in *dataset.Input, f *Request,
) (*dataset.Samples, error) {
	if in == nil {
		return readImageDirectory(ws, r, f)
	}
	s, err := r.Read(in)
	if err != nil && n.wholeBatchErr != nil && err.Error() != n.wholeBatchErr.Error() {
		err = errors.Join(err, fmt.Errorf("nor does the input consist of whole batches of %d: %w", n.batchSize, n.wholeBatchErr))
	}
	if err != nil {
		return nil, err
	}
	if s.Images == nil && s.Count == 1 && n.batchSize > 0 { // The probe then equals the only batch.
		ws.AddNotes(fmt.Sprintf("the only sample is repeated to fill a first axis of %d; with one sample, it cannot be checked that this axis is a batch", n.batchSize))
	}
	if s.Images == nil {
		noteIgnoredImageOptions(ws, f)
	}
	ws.AddNotes(s.Notes...)
	return s, nil
}

// windowsSystemFiles are the files that Windows creates in directories of images.
var windowsSystemFiles = map[string]bool{"Thumbs.db": true, "desktop.ini": true}

// ImageFiles returns the paths and display names of the files below dir, sorted by name. It skips
// Windows system files, and does not check that the others are images.
func ImageFiles(ws *submit.Workspace, dir string, hidden bool) (files, names []string, err error) {
	all, err := ws.ListFiles(dir, hidden)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range all {
		if windowsSystemFiles[filepath.Base(f.Name)] {
			ws.AddNotes(f.Path + " is skipped: it is a Windows system file")
		} else {
			files, names = append(files, f.Path), append(names, f.Name)
		}
	}
	if len(files) == 0 {
		err = submit.Usagef("%s contains no images", dir)
	}
	return files, names, err
}
