package stored

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"

	"github.com/shardy-network/orchestrator/events/diskspace"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file holds the content to which no fact refers, such as the referee's own states. No deletion would find that in
// the blob store, so it is in files that have no name where the system allows that, and that end with the process.

const (
	// maxTempBytes limits the files of a TempDir. It is the space for eight checks of the largest states.
	maxTempBytes = 64 << 30
	tempPattern  = "shardy-referee-*"
	bufferBytes  = 256 << 10
)

// ErrNoTempSpace is the error for a file that would not fit even if all others were released.
var ErrNoTempSpace = errors.New("the referee has no space for a temporary file")

// A TempDir is a directory for temporary files. It is safe for concurrent use.
type TempDir struct {
	path  string       // empty for that of the system
	spare func() int64 // may be nil

	mu   sync.Mutex
	used uint64 // the bytes of all files; guarded by mu
}

// OpenTempDir removes the files that a crash has left in a directory. spare returns the bytes that can still be written
// there without harm, and the files take at most half of what would be spare without them.
func OpenTempDir(path string, spare func() int64) *TempDir {
	entries, _ := os.ReadDir(path) // A directory that cannot be used fails the first file.
	for _, e := range entries {
		if left, _ := filepath.Match(tempPattern, e.Name()); left {
			_ = os.Remove(filepath.Join(path, e.Name()))
		}
	}
	return &TempDir{path: path, spare: spare}
}

// blobsWithTempDir is an optional extension of Blobs. Without it, or if it returns nil, the files are in systemTempDir.
type blobsWithTempDir interface {
	TempDir() *TempDir
}

var systemTempDir TempDir

func tempDirOf(blobs Blobs) *TempDir {
	if b, ok := blobs.(blobsWithTempDir); ok && b.TempDir() != nil {
		return b.TempDir()
	}
	return &systemTempDir
}

// reserve never waits, because checks that each have a state and wait for the space of the next would never continue.
func (d *TempDir) reserve(size uint64) error {
	spare := int64(math.MaxInt64 / 2)
	if d.spare != nil {
		spare = min(d.spare(), spare)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	limit := min(maxTempBytes, uint64(max(spare+int64(d.used), 0))/2)
	if size > limit {
		return fmt.Errorf("%w: %w: it needs %d bytes, and may use %d", diskspace.ErrFull, ErrNoTempSpace, size, limit)
	}
	if d.used+size > limit {
		return fmt.Errorf("%w: the referee needs %d bytes for a temporary file, but has %d of at most %d in use",
			diskspace.ErrFull, size, d.used, limit)
	}
	d.used += size
	return nil
}

func (d *TempDir) unreserve(size uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.used -= size
}

// Used returns the size of all files in bytes.
func (d *TempDir) Used() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.used
}

// create returns a file for size bytes, and the function that frees it.
func (d *TempDir) create(size uint64) (_ *os.File, release func(), _ error) {
	if err := d.reserve(size); err != nil {
		return nil, nil, err
	}
	file, discard, err := diskspace.CreateTemp(d.path, tempPattern)
	if err != nil {
		d.unreserve(size)
		return nil, nil, err
	}
	return file, sync.OnceFunc(func() {
		discard()
		d.unreserve(size)
	}), nil
}

// Keep returns the content that write produces, which must have the given size. It is in memory if it is small, and
// otherwise in a temporary file. The caller MUST release it.
func Keep(blobs Blobs, size uint64, write func(io.Writer) error) (Content, error) {
	if size <= SmallBytes {
		buffer := bytes.NewBuffer(make([]byte, 0, size))
		if err := write(buffer); err != nil {
			return nil, err
		}
		return Bytes(buffer.Bytes()), nil
	}
	file, release, err := tempDirOf(blobs).create(size)
	if err != nil {
		return nil, err
	}
	hash := sha256.New()
	if err := write(io.MultiWriter(file, hash)); err != nil {
		release()
		return nil, err
	}
	open := func() (io.ReadCloser, error) {
		return io.NopCloser(bufio.NewReaderSize(io.NewSectionReader(file, 0, int64(size)), bufferBytes)), nil
	}
	return &content{ref: &eventv1.BlobRef{Sha256: hash.Sum(nil), Size: size}, open: open, release: release}, nil
}

// Copy is like Keep for a blob, which the store may erase afterwards.
func Copy(ctx context.Context, blobs Blobs, ref *eventv1.BlobRef) (Content, error) {
	r, err := openBlob(ctx, blobs, ref)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return Keep(blobs, ref.GetSize(), func(w io.Writer) error {
		_, err := io.Copy(w, r)
		return err
	})
}
