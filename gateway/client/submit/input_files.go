package submit

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/written"
)

// A DirFile is a regular file below an input directory, or a symbolic link to one.
type DirFile struct {
	Path string
	Name string // relative to the input directory
	Info fs.FileInfo
}

// ListFiles returns the files below an input directory, sorted by name, and adds a note for every
// entry that it skips. It returns an error if a directory cannot be read.
func (ws *Workspace) ListFiles(dir string, hidden bool) (files []DirFile, err error) {
	var walk func(path, name string) error
	walk = func(path, name string) error {
		entries, err := os.ReadDir(path)
		if err != nil {
			return err
		}
		for _, e := range entries {
			// filepath.Join would clean the path, which changes its meaning if ".." follows a
			// symbolic link.
			f := DirFile{Path: strings.TrimSuffix(path, string(filepath.Separator)) + string(filepath.Separator) + e.Name(), Name: filepath.Join(name, e.Name())}
			var omitted string
			switch f.Info, omitted, err = ws.statEntry(f.Path, e, hidden); {
			case err != nil:
			case omitted != "":
				ws.AddNotes(fmt.Sprintf("%s is left out: %s", f.Path, omitted))
			case e.IsDir():
				err = walk(f.Path, f.Name)
			default:
				files, err = append(files, f), ws.Files.addInput(f.Path, f.Info)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	if err := ws.DeclareInput(dir); err != nil {
		return nil, err
	}
	err = walk(dir, "")
	return files, err
}

// statEntry returns the file info of a directory entry, following symbolic links, or the reason for
// skipping the entry.
func (ws *Workspace) statEntry(path string, e fs.DirEntry, hidden bool) (info fs.FileInfo, omitted string, err error) {
	if !hidden && strings.HasPrefix(e.Name(), ".") {
		return nil, "its name begins with a dot (--hidden includes it)", nil
	}
	if err := ws.Files.confine(path); err != nil {
		return nil, "", err
	}
	info, err = os.Stat(path)
	switch link := e.Type()&fs.ModeSymlink != 0; {
	case link && err != nil && !errors.Is(err, fs.ErrPermission):
		return nil, "it is a broken symbolic link", nil
	case err != nil:
		return nil, "", err
	case link && info.IsDir():
		return nil, "it is a symbolic link to a directory (pass it as --input to process it)", nil
	case !info.IsDir() && !info.Mode().IsRegular():
		return nil, "it is a pipe, a socket or a device", nil
	}
	return info, "", nil
}

// ReadInput reads the named file, or stdin for "-". It returns a usage error if there are more than
// limit bytes.
func (ws *Workspace) ReadInput(name string, limit int64) ([]byte, error) {
	return ws.ReadInputWith(written.Read, name, limit)
}

// A BoundedReader is a function with the contract of [written.Read].
type BoundedReader func(r io.Reader, name string, limit int64) ([]byte, error)

// ReadInputWith is like [Workspace.ReadInput], but lets read decide where the content is kept.
func (ws *Workspace) ReadInputWith(read BoundedReader, name string, limit int64) ([]byte, error) {
	if err := ws.DeclareInput(name); err != nil {
		return nil, err
	}
	var r io.Reader = ws.In
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		r = f
	}
	defer ws.Waiting(fmt.Sprintf("the end of the input %q", name))()
	data, err := read(r, name, limit)
	if errors.Is(err, written.ErrTooLarge) {
		return nil, Usagef("%s exceeds the size limit of %s", name, FormatBytes(uint64(limit)))
	}
	return data, err
}
