package dataset

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/raster"
)

// An Input is an open file of samples. It is opened before the network is planned, because it may
// determine the shapes of the network's inputs.
type Input struct {
	file   *inputFile
	source source
}

// A source is an input file in one format.
type source interface {
	// shapes implements [Input.Shapes].
	shapes(inputs []onnx.Value, given map[string][]int) (map[string][]int, error)
	// samples checks the whole file against the network's inputs.
	samples(r *Reader) (*Samples, error)
}

// Open opens the named file, or stdin if name is "-", and detects its format from its content. The
// caller must close the input after the last use of its samples.
func Open(name string, stdin io.Reader, table TableOptions) (*Input, error) {
	file, err := openInput(name, stdin)
	if err != nil {
		return nil, err
	}
	src, err := openSource(file, table)
	if err != nil {
		return nil, errors.Join(err, file.close())
	}
	return &Input{file, src}, nil
}

func openSource(in *inputFile, table TableOptions) (src source, err error) {
	if in, err = decompress(in); err != nil {
		return nil, err
	}
	head, err := in.head()
	switch {
	case err != nil:
		return nil, err
	case len(head) == 0:
		return nil, inputErrorf("the input is empty")
	case bytes.HasPrefix(head, []byte(arrayMagic)):
		src, err = openSingleArray(in)
	case bytes.HasPrefix(head, []byte("PK\x03\x04")):
		src, err = openArchive(in)
	case bytes.HasPrefix(head, []byte("\xd0\xcf\x11\xe0")):
		err = spreadsheetError(in.name)
	case raster.Format(head) != "":
		src = imageSource{in}
		_, err = CheckImage(in.Name(), in.name) // A sound must not get advice on the size of images.
	default:
		return openTable(in, head, table)
	}
	if err != nil {
		return nil, err
	}
	return src, table.CheckUnused(in.name)
}

// decompress returns the content of a gzip file as a temporary file, and any other file as it is.
func decompress(in *inputFile) (*inputFile, error) {
	head, err := in.head()
	if err != nil || !bytes.HasPrefix(head, []byte("\x1f\x8b")) {
		return in, err
	}
	var plain *inputFile
	r, err := gzip.NewReader(in.from(0))
	if err == nil {
		plain, err = in.derive(r)
	}
	if err != nil {
		return nil, inputErrorf("%s cannot be decompressed: %w", in.name, err)
	}
	return plain, nil
}

// Shapes returns the shape of one sample for each input whose shape the model leaves open, that has
// no entry in given, and whose shape the file determines.
func (in *Input) Shapes(inputs []onnx.Value, given map[string][]int) (map[string][]int, error) {
	return in.source.shapes(inputs, given)
}

// IsImage reports whether the file is an image.
func (in *Input) IsImage() bool {
	_, ok := in.source.(imageSource)
	return ok
}

// Close closes the file and removes its temporary files.
func (in *Input) Close() error { return in.file.close() }

// hasOpenShape reports whether the shape of an input is unknown even with a batch size of 1. That
// includes an input whose only axis is dynamic, which need not be a batch.
func hasOpenShape(v onnx.Value) bool {
	open := func(d onnx.Dim) bool { return d.Size == 0 }
	return v.Any || len(v.Dims) > 0 && slices.ContainsFunc(v.Dims[min(1, len(v.Dims)-1):], open)
}

// imageSource is a single image.
type imageSource struct{ in *inputFile }

func (imageSource) shapes([]onnx.Value, map[string][]int) (map[string][]int, error) { return nil, nil }

func (s imageSource) samples(r *Reader) (*Samples, error) {
	return r.ReadImages([]string{s.in.Name()}, []string{s.in.name})
}

// A Reader reads samples for the inputs of one network.
type Reader struct {
	Inputs   []plan.Port
	Metadata map[string]string // the model's metadata, which may give its pixel range and colour order
	Images   ImageOptions
}

// Read checks an input against the network's inputs and returns its samples.
func (r *Reader) Read(in *Input) (*Samples, error) { return in.source.samples(r) }
