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
)

// samples are what a network is to compute. They are read when they are sent, so that few of them are in memory at a time.
type Samples struct {
	Count       int
	MaxPerChunk int                                 // of them in a chunk; 0: as many as a job takes
	names       []string                            // for people; nil: they are numbered
	Read        func(at, count int) ([]byte, error) // as the workers get them; several may call it at once
	Images      *ImageTarget                        // nil: they are none
	Notes       []string                            // what was left out of the input
	input       *inputFile                          // that they are read from; may be nil
}

func (s *Samples) Name(i int) string {
	if s.names != nil {
		return s.names[i]
	}
	return strconv.Itoa(i + 1)
}

func (s *Samples) Close() error {
	if s.input == nil {
		return nil
	}
	return s.input.close()
}

// kept is an input that can be read anywhere.
type inputFile struct {
	*os.File
	name    string // for people
	size    int64
	cleanup func() error // takes away what was laid aside
}

func (in *inputFile) close() error {
	err := in.Close()
	if in.cleanup != nil {
		err = errors.Join(err, in.cleanup())
	}
	return err
}

// openKept opens a file. What is none, as standard input, is laid into one first.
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

// keep lays what a reader gives into a temporary file.
func spoolToTempFile(name string, r io.Reader) (in *inputFile, err error) {
	f, err := os.CreateTemp("", "shardy-input-")
	if err != nil {
		return nil, err
	}
	in = &inputFile{File: f, name: name, cleanup: func() error { return os.Remove(f.Name()) }}
	if in.size, err = io.Copy(f, io.LimitReader(r, maxBufferedBytes+1)); err == nil && in.size > maxBufferedBytes {
		err = inputErrorf("%s is above %.1f GiB: save it as a file", name, float64(maxBufferedBytes)/(1<<30))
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
	case imageFormat(head) != "":
		return r.ReadImages([]string{in.Name()}, []string{in.name})
	}
	return readTable(r.Inputs, in, head)
}

// samplesIn holds the shape of an array against an input: one sample, or many along the first axis.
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
	return 0, inputErrorf("an array of %s does not fit input %s, which takes %s: see --size", FormatDims(dims), p.Name, FormatDims(p.Dims))
}

// maxRunInput bounds the samples of a network that are read into memory.
const maxBufferedBytes = 4 << 30
