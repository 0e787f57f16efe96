package dataset

import (
	"errors"
	"io"
	"os"
	"path/filepath"
)

// maxBufferedBytes limits the input that is copied to a temporary file or read into memory as a
// whole.
const maxBufferedBytes = 4 << 30

// inputFile is an input that supports random access.
type inputFile struct {
	*os.File
	name      string // display name
	size      int64
	temporary bool
	derived   []*inputFile // closed with this file
}

func (in *inputFile) close() error {
	err := in.Close()
	if in.temporary {
		err = errors.Join(err, os.Remove(in.Name()))
	}
	for _, d := range in.derived {
		err = errors.Join(err, d.close())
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
	in = &inputFile{File: f, name: name, temporary: true}
	if in.size, err = io.Copy(f, io.LimitReader(r, maxBufferedBytes+1)); err == nil && in.size > maxBufferedBytes {
		err = inputErrorf("%s is larger than %.1f GiB: save it as a regular, uncompressed file", name, float64(maxBufferedBytes)/(1<<30))
	}
	if err != nil {
		return nil, errors.Join(err, in.close())
	}
	return in, nil
}

// derive copies r, which decompresses or decodes the file, to a temporary file of the same display
// name. That file is removed when this one is closed.
func (in *inputFile) derive(r io.Reader) (*inputFile, error) {
	d, err := spoolToTempFile(in.name, r)
	if err == nil {
		in.derived = append(in.derived, d)
	}
	return d, err
}

// from returns a reader of the file from an offset to its end.
func (in *inputFile) from(offset int64) io.Reader {
	return io.NewSectionReader(in, offset, in.size-offset)
}

// head returns the first 64 KiB of the file.
func (in *inputFile) head() ([]byte, error) {
	return io.ReadAll(io.LimitReader(in.from(0), 64<<10))
}
