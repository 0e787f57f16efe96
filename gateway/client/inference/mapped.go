package inference

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"syscall"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// This file gives access to large files as byte slices without keeping them in the process's
// memory. On systems other than Unix, it reads them into memory instead.

// MinMappedBytes is the size from which a file is mapped. A smaller one is read.
const MinMappedBytes = 8 << 20

// MappedFiles is a set of open files. A nil set is empty. Only Use and ReadPart may be called concurrently.
type MappedFiles struct{ open []mapping }

type mapping struct {
	file *os.File
	info os.FileInfo // from before the file was mapped
	data []byte
}

// Open returns the content of a file. It must be read only within [MappedFiles.Use], and must not be modified.
func (s *MappedFiles) Open(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && info.Size() >= MinMappedBytes {
		data, err := mapFile(f, int(info.Size()))
		if err == nil {
			s.open = append(s.open, mapping{file: f, info: info, data: data})
			return data, nil
		}
		// Some file systems cannot map files, so the file is read instead. Without address space, that would crash.
		if errors.Is(err, syscall.ENOMEM) {
			return nil, errors.Join(fmt.Errorf("%s has %d bytes: %w", path, info.Size(), err), f.Close())
		}
	}
	defer f.Close()
	if err != nil {
		return nil, err
	}
	return written.Read(f, path, info.Size())
}

// Spool is like [MappedFiles.Open] for a stream of at most limit bytes. It copies a large one to a temporary file, so that a
// stream which exceeds the limit does not fill the memory first.
func (s *MappedFiles) Spool(r io.Reader, name string, limit int64) ([]byte, error) {
	head, err := io.ReadAll(io.LimitReader(r, min(MinMappedBytes, limit)))
	if err != nil || int64(len(head)) < min(MinMappedBytes, limit) {
		return head, err
	}
	f, err := os.CreateTemp("", "shardy-input-")
	if err != nil {
		return nil, err
	}
	defer os.Remove(f.Name()) // A mapping outlasts the file's name.
	size, err := io.Copy(f, io.LimitReader(io.MultiReader(bytes.NewReader(head), r), limit+1))
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	if size > limit {
		return nil, fmt.Errorf("%s is %w: more than %d bytes", name, written.ErrTooLarge, limit)
	}
	return s.Open(f.Name())
}

// Use calls read, which may read the files in the calling goroutine, and then releases the memory that
// this has taken. It fails if a file has changed since it was opened, because read may then have seen
// parts of two versions.
func (s *MappedFiles) Use(read func() error) (err error) {
	if s == nil || len(s.open) == 0 {
		return read()
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch p := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }: // The file was truncated, or its disk has failed.
			err = fmt.Errorf("%s or a file that belongs to it can no longer be read", s.open[0].file.Name())
		default:
			panic(p)
		}
		for _, m := range s.open {
			release(m.data)
			err = cmp.Or(m.checkUnchanged(), err)
		}
	}()
	return read()
}

// ReadPart fills a buffer from a reader that depends on the files.
func (s *MappedFiles) ReadPart(r io.ReaderAt, to []byte, offset int64) error {
	return s.Use(func() error {
		_, err := io.ReadFull(io.NewSectionReader(r, offset, int64(len(to))), to)
		return err
	})
}

func (m mapping) checkUnchanged() error {
	now, err := m.file.Stat()
	if err == nil && (now.Size() != m.info.Size() || !now.ModTime().Equal(m.info.ModTime())) {
		return fmt.Errorf("%s changed while it was being read: run the command again", m.file.Name())
	}
	return err
}

// Close closes the files, whose contents must not be read afterwards.
func (s *MappedFiles) Close() (err error) {
	if s == nil {
		return nil
	}
	for _, m := range s.open {
		err = errors.Join(err, unmap(m.data), m.file.Close())
	}
	s.open = nil
	return err
}
