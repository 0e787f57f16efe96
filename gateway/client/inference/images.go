package inference

import (
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// imageOptions has the names of the flags that addImageFlags adds.
var imageOptions = []string{"pixels", "colors", "fit", "background", "mean", "std"}

// noteIgnoredImageOptions reports the flags for images that were given although the samples are something else.
func noteIgnoredImageOptions(ws *submit.Workspace, f *Request) {
	for _, name := range imageOptions {
		if f.IsGiven(name) {
			ws.AddNotes("--" + name + " is ignored, because it applies only to images")
		}
	}
}

// readImageDirectory returns the images below --input, and reports the files that it has skipped.
func readImageDirectory(ws *submit.Workspace, r *dataset.Reader, f *Request) (*dataset.Samples, error) {
	files, names, err := ImageFiles(ws, f.Input, f.Hidden)
	if err != nil {
		return nil, err
	}
	r.Images.MaxFailures = int(f.MaxBadSamples)
	s, err := r.ReadImages(files, names)
	if err != nil {
		return nil, err
	}
	reportSkipped(ws, s, "file")
	ws.AddNotes(s.Notes...)
	return s, nil
}
