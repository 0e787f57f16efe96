package core

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
)

// maxNotesShown is the maximum number of input notes printed to stderr. The output of --json
// includes all of them.
const maxNotesShown = 20

// AddNotes records and prints messages about parts of the input that were skipped or changed.
func (a *App) AddNotes(texts ...string) {
	for _, text := range texts {
		switch a.Notes = append(a.Notes, text); {
		case len(a.Notes) <= maxNotesShown:
			a.Logf("input: %s", text)
		case len(a.Notes) == maxNotesShown+1:
			a.Logf("input: further notes are not shown; use --json to list all of them")
		}
	}
}

// HiddenFlag adds the --hidden flag to c. Commands pass its value to [App.ListFiles].
func HiddenFlag(c *cobra.Command, hidden *bool) {
	c.Flags().BoolVar(hidden, "hidden", false, "if the input is a directory, include files and directories whose names begin with a dot")
}

// A DirFile is a regular file below an input directory, or a symbolic link to one.
type DirFile struct {
	Path string
	Name string // relative to the input directory
	Info fs.FileInfo
}

// ListFiles returns the files below an input directory, sorted by name, and adds a note for every
// entry that it skips. It returns an error if a directory cannot be read.
func (a *App) ListFiles(dir string, hidden bool) (files []DirFile, err error) {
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
			switch f.Info, omitted, err = a.statEntry(f.Path, e, hidden); {
			case err != nil:
			case omitted != "":
				a.AddNotes(fmt.Sprintf("%s is left out: %s", f.Path, omitted))
			case e.IsDir():
				err = walk(f.Path, f.Name)
			default:
				files, err = append(files, f), a.Files.addInput(f.Path, f.Info)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	if err := a.DeclareInput(dir); err != nil {
		return nil, err
	}
	err = walk(dir, "")
	return files, err
}

// statEntry returns the file info of a directory entry, following symbolic links, or the reason for
// skipping the entry.
func (a *App) statEntry(path string, e fs.DirEntry, hidden bool) (info fs.FileInfo, omitted string, err error) {
	if !hidden && strings.HasPrefix(e.Name(), ".") {
		return nil, "its name begins with a dot (--hidden includes it)", nil
	}
	if err := a.Files.confine(path); err != nil {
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
