package submit

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// unpackFiles creates dir with the files and directories of a tar archive.
func unpackFiles(dir string, archive *io.SectionReader) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return walkFiles(archive, func(h *tar.Header, content io.Reader) error {
		path := filepath.Join(dir, h.Name)
		if h.Typeflag == tar.TypeDir {
			return os.MkdirAll(path, 0o755)
		}
		return createFile(path, content)
	})
}

// walkFiles calls visit for the files and directories of a tar archive. A program can return any bytes, so other
// entries, names outside the archive's directory, and files larger than the archive are refused.
func walkFiles(archive *io.SectionReader, visit func(h *tar.Header, content io.Reader) error) error {
	entries, left := tar.NewReader(archive), archive.Size()
	for {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("the output is not an archive of files, as --output-files makes it: %w", err)
		}
		switch left -= max(h.Size, 0); {
		case !filepath.IsLocal(h.Name) || left < 0:
			err = fmt.Errorf("the output has the file %q, which lies outside its directory or is too large", h.Name)
		case h.Typeflag == tar.TypeDir || h.Typeflag == tar.TypeReg:
			err = visit(h, entries)
		default:
			err = fmt.Errorf("the output has %q, which is neither a file nor a directory", h.Name)
		}
		if err != nil {
			return err
		}
	}
}

// createFile fails if the file exists, as it does for two names that the file system takes for one.
func createFile(path string, content io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close())
}
