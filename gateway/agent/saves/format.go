package saves

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cespare/xxhash/v2"
)

// A file consists of these parts. Numbers are little-endian, and each checksum is the XXH64 of all that precedes it.
//
//	magic, the size of the label (4 bytes), the label, a checksum, the image, a checksum

const (
	magic        = "shardy save 1\n"
	labelSize    = 4
	checksumSize = 8
	// maxLabel is twice the size of the largest message of the worker protocol.
	maxLabel   = 512 << 10
	bufferSize = 256 << 10
)

var errDamaged = errors.New("the file is damaged")

func fileSize(label []byte, imageSize int64) int64 {
	return int64(len(magic)+labelSize+len(label)+2*checksumSize) + imageSize
}

func encodeHeader(label []byte) []byte {
	header := append(binary.LittleEndian.AppendUint32([]byte(magic), uint32(len(label))), label...)
	return binary.LittleEndian.AppendUint64(header, xxhash.Sum64(header))
}

func encode(w io.Writer, label []byte, image io.Reader) error {
	sum := xxhash.New()
	content := io.MultiReader(bytes.NewReader(encodeHeader(label)), image)
	// The wrapper hides the WriteTo of a MultiReader, whose own buffer is small.
	if _, err := io.CopyBuffer(io.MultiWriter(w, sum), struct{ io.Reader }{content}, make([]byte, bufferSize)); err != nil {
		return err
	}
	return binary.Write(w, binary.LittleEndian, sum.Sum64())
}

// A reader returns the image of a file. It fails at the end of one that is damaged.
type reader struct {
	label []byte
	in    io.Reader
	sum   *xxhash.Digest
	left  int64 // of the image
	end   error // the result of the comparison, once it is made
}

// decode reads and checks the header of a file with the given size.
func decode(in io.Reader, size int64) (*reader, error) {
	header := make([]byte, len(magic)+labelSize)
	if _, err := io.ReadFull(in, header); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	start := len(header)
	length := int(min(binary.LittleEndian.Uint32(header[len(magic):]), maxLabel))
	header = append(header, make([]byte, length+checksumSize)...)
	if _, err := io.ReadFull(in, header[start:]); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	r := &reader{label: header[start:][:length], in: in, sum: xxhash.New()}
	r.left = size - fileSize(r.label, 0)
	if r.left < 0 || !bytes.Equal(header, encodeHeader(r.label)) {
		return nil, errDamaged
	}
	_, _ = r.sum.Write(header) // It cannot fail.
	return r, nil
}

func (r *reader) Read(b []byte) (int, error) {
	if r.left == 0 && r.end == nil {
		r.end = r.compare()
	}
	if r.end != nil {
		return 0, r.end
	}
	n, err := r.in.Read(b[:min(int64(len(b)), r.left)])
	_, _ = r.sum.Write(b[:n])
	r.left -= int64(n)
	if errors.Is(err, io.EOF) { // The checksum has yet to follow.
		return n, errDamaged
	}
	return n, err
}

// compare returns io.EOF if the image has its checksum.
func (r *reader) compare() error {
	var want uint64
	if binary.Read(r.in, binary.LittleEndian, &want) != nil || want != r.sum.Sum64() {
		return errDamaged
	}
	return io.EOF
}

// An openFile is a reader with its file.
type openFile struct {
	*reader
	io.Closer
	info os.FileInfo
}

func open(path string) (*openFile, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r, err := decode(bufio.NewReader(f), info.Size())
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &openFile{reader: r, Closer: f, info: info}, nil
}
