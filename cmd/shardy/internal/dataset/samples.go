package dataset

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"github.com/shardy-network/orchestrator/actors/network/plan"
	"github.com/shardy-network/orchestrator/cmd/shardy/internal/raster"
)

// Samples is the input of a network. The data is read on demand, chunk by chunk, so that little of
// it is in memory at a time.
type Samples struct {
	Count       int
	MaxPerChunk int      // 0 means as many as fit in a job
	names       []string // display names; if nil, samples are numbered from 1
	// Read returns count samples, starting at index at, encoded as workers receive them. It is safe
	// for concurrent use.
	Read   func(at, count int) ([]byte, error)
	Images *ImageTarget // nil unless the samples are images
	Notes  []string     // warnings about ignored parts of the input
	input  *inputFile   // the file that Read reads; may be nil
}

// Name returns the display name of sample i.
func (s *Samples) Name(i int) string {
	if s.names != nil {
		return s.names[i]
	}
	return strconv.Itoa(i + 1)
}

// Close closes the input and removes its temporary files.
func (s *Samples) Close() error {
	if s.input == nil {
		return nil
	}
	return s.input.close()
}

// inputFile is an input that supports random access.
type inputFile struct {
	*os.File
	name    string // display name
	size    int64
	cleanup func() error // removes temporary files; may be nil
}

func (in *inputFile) close() error {
	err := in.Close()
	if in.cleanup != nil {
		err = errors.Join(err, in.cleanup())
	}
	return err
}

// openInput opens the named file, or stdin if name is "-". An input that is not a regular file is
// first copied to a temporary file.
func openInput(name string, stdin io.Reader) (*inputFile, error) {
	if name == "-" {
		return spoolToTempFile("standard input", stdin)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Mode().IsRegular() {
		return &inputFile{File: f, name: filepath.Base(name), size: info.Size()}, nil
	}
	defer f.Close()
	if err != nil {
		return nil, err
	}
	return spoolToTempFile(filepath.Base(name), f)
}

// spoolToTempFile copies r to a temporary file, up to maxBufferedBytes.
func spoolToTempFile(name string, r io.Reader) (in *inputFile, err error) {
	f, err := os.CreateTemp("", "shardy-input-")
	if err != nil {
		return nil, err
	}
	in = &inputFile{File: f, name: name, cleanup: func() error { return os.Remove(f.Name()) }}
	if in.size, err = io.Copy(f, io.LimitReader(r, maxBufferedBytes+1)); err == nil && in.size > maxBufferedBytes {
		err = inputErrorf("%s is larger than %.1f GiB: save it as a regular file", name, float64(maxBufferedBytes)/(1<<30))
	}
	if err != nil {
		return nil, errors.Join(err, in.close())
	}
	return in, nil
}

// A Reader reads samples for the inputs of one network.
type Reader struct {
	Inputs   []plan.Port
	Metadata map[string]string // the model's metadata, which may give its pixel range and colour order
	Images   ImageOptions
}

// ReadFile opens the named file, or stdin if name is "-", and detects its format from its content.
// The caller must close the samples.
func (r *Reader) ReadFile(name string, stdin io.Reader) (s *Samples, err error) {
	in, err := openInput(name, stdin)
	if err != nil {
		return nil, err
	}
	head := make([]byte, min(in.size, 1<<16))
	if _, err = in.ReadAt(head, 0); err == nil {
		s, err = r.samplesOf(in, head)
	}
	if err != nil {
		return nil, errors.Join(err, in.close())
	}
	s.input = in
	return s, nil
}

func (r *Reader) samplesOf(in *inputFile, head []byte) (*Samples, error) {
	switch {
	case len(head) == 0:
		return nil, inputErrorf("the input is empty")
	case bytes.HasPrefix(head, []byte(arrayMagic)):
		return readArray(r.Inputs, in)
	case bytes.HasPrefix(head, []byte("PK\x03\x04")):
		return readArchive(r.Inputs, in)
	case raster.Format(head) != "":
		return r.ReadImages([]string{in.Name()}, []string{in.name})
	}
	return readTable(r.Inputs, in, head)
}

// countSamples returns the number of samples for input p in an array of shape dims. The array may
// be a single sample, or several stacked along the first axis.
func countSamples(p plan.Port, dims []int) (count int, err error) {
	rest := p.Dims
	if len(rest) > 0 && rest[0] == 1 {
		rest = rest[1:]
	}
	switch {
	case fmt.Sprint(dims) == fmt.Sprint(p.Dims) || fmt.Sprint(dims) == fmt.Sprint(rest):
		return 1, nil
	case len(dims) == len(p.Dims) && len(dims) > 0 && fmt.Sprint(dims[1:]) == fmt.Sprint(p.Dims[1:]) && dims[0]%p.Dims[0] == 0:
		return dims[0] / p.Dims[0], nil
	case len(dims) == len(p.Dims)+1 && fmt.Sprint(dims[1:]) == fmt.Sprint(p.Dims):
		return dims[0], nil
	}
	return 0, inputErrorf("an array of shape %s does not match input %s, which has shape %s: see --size", FormatDims(dims), p.Name, FormatDims(p.Dims))
}

// maxBufferedBytes limits the input that is copied to a temporary file or read into memory as a
// whole.
const maxBufferedBytes = 4 << 30
