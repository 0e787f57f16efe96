package cli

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
type samples struct {
	count    int
	most     int                                 // of them in a chunk; 0: as many as a job takes
	names    []string                            // for people; nil: they are numbered
	read     func(at, count int) ([]byte, error) // as the workers get them; several may call it at once
	pictures *target                             // nil: they are none
	notes    []string                            // what was left out of the input
	input    *kept                               // that they are read from; may be nil
}

func (s *samples) name(i int) string {
	if s.names != nil {
		return s.names[i]
	}
	return strconv.Itoa(i + 1)
}

func (s *samples) close() error {
	if s.input == nil {
		return nil
	}
	return s.input.close()
}

// kept is an input that can be read anywhere.
type kept struct {
	*os.File
	name string // for people
	size int64
	end  func() error // takes away what was laid aside
}

func (k *kept) close() error {
	err := k.Close()
	if k.end != nil {
		err = errors.Join(err, k.end())
	}
	return err
}

// openKept opens a file. What is none, as standard input, is laid into one first.
func openKept(name string, stdin io.Reader) (*kept, error) {
	if name == "-" {
		return keep("standard input", stdin)
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Mode().IsRegular() {
		return &kept{File: f, name: filepath.Base(name), size: info.Size()}, nil
	}
	defer f.Close()
	if err != nil {
		return nil, err
	}
	return keep(filepath.Base(name), f)
}

// keep lays what a reader gives into a temporary file.
func keep(name string, r io.Reader) (k *kept, err error) {
	f, err := os.CreateTemp("", "shardy-input-")
	if err != nil {
		return nil, err
	}
	k = &kept{File: f, name: name, end: func() error { return os.Remove(f.Name()) }}
	if k.size, err = io.Copy(f, io.LimitReader(r, maxRunInput+1)); err == nil && k.size > maxRunInput {
		err = usage("%s is above %.1f GiB: save it as a file", name, float64(maxRunInput)/(1<<30))
	}
	if err != nil {
		return nil, errors.Join(err, k.close())
	}
	return k, nil
}

// readSamples looks at what --input names: a folder, or a file by what is in it.
func (a *app) readSamples(n *network, f *inferFlags) (*samples, error) {
	r := &sampleReader{Inputs: n.plan.Inputs, Metadata: n.model.Metadata, Images: f.pictureFlags}
	if f.input != "-" {
		info, err := os.Stat(f.input)
		if err != nil {
			return nil, err
		}
		if info.IsDir() {
			files, names, err := a.pictureFiles(f.input, f.hidden)
			if err != nil {
				return nil, err
			}
			return r.readPictures(files, names)
		}
	}
	s, err := r.readFile(f.input, a.in)
	if err != nil {
		return nil, err
	}
	a.note(s.notes...)
	return s, nil
}

// A Reader reads samples for the inputs of one network.
type sampleReader struct {
	Inputs   []plan.Port
	Metadata map[string]string // the model's metadata, which may give its pixel range and colour order
	Images   pictureFlags
}

// ReadFile opens the named file, or stdin if name is "-", and detects its format from its content.
// The caller must close the samples.
func (r *sampleReader) readFile(name string, stdin io.Reader) (s *samples, err error) {
	in, err := openKept(name, stdin)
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

func (r *sampleReader) samplesOf(in *kept, head []byte) (*samples, error) {
	switch {
	case len(head) == 0:
		return nil, usage("the input is empty")
	case bytes.HasPrefix(head, []byte(arrayMagic)):
		return readArray(r.Inputs, in)
	case bytes.HasPrefix(head, []byte("PK\x03\x04")):
		return readArchive(r.Inputs, in)
	case pictureKind(head) != "":
		return r.readPictures([]string{in.Name()}, []string{in.name})
	}
	return readTable(r.Inputs, in, head)
}

// clutter is what systems leave in folders.
var clutter = map[string]bool{"Thumbs.db": true, "desktop.ini": true}

// pictureFiles finds every file below a directory that should be a picture, in the order of their names.
func (a *app) pictureFiles(folder string, hidden bool) (files, names []string, err error) {
	all, err := a.listFiles(folder, hidden)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range all {
		if clutter[filepath.Base(f.name)] {
			a.note(f.path + " is left out: it is a system file of Windows")
		} else {
			files, names = append(files, f.path), append(names, f.name)
		}
	}
	if len(files) == 0 {
		err = usage("%s has no pictures", folder)
	}
	return files, names, err
}

// samplesIn holds the shape of an array against an input: one sample, or many along the first axis.
func samplesIn(p plan.Port, dims []int) (count int, err error) {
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
	return 0, usage("an array of %s does not fit input %s, which takes %s: see --size", dimsText(dims), p.Name, dimsText(p.Dims))
}
