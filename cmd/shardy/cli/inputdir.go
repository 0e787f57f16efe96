package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
)

// maxNotesShown bounds the notes about the input that are printed. The output of --json has all of them.
const maxNotesShown = 20

// note tells the user that a part of the input is left out or changed.
func (a *app) note(texts ...string) {
	for _, text := range texts {
		switch a.notes = append(a.notes, text); {
		case len(a.notes) <= maxNotesShown:
			a.say("input: %s", text)
		case len(a.notes) == maxNotesShown+1:
			a.say("input: more is left out; --json lists everything")
		}
	}
}

func hiddenFlag(c *cobra.Command, hidden *bool) {
	c.Flags().BoolVar(hidden, "hidden", false, "if the input is a directory, include files and directories whose names begin with a dot")
}

// dirFile is a regular file below an input directory, or a symbolic link to one.
type dirFile struct {
	path string
	name string // relative to the input directory
	info fs.FileInfo
}

// listFiles returns the files below an input directory in the order of their names, and notes every entry that it leaves out.
// A directory that cannot be read is an error.
func (a *app) listFiles(dir string, hidden bool) (files []dirFile, err error) {
	var walk func(path, name string) error
	walk = func(path, name string) error {
		entries, err := os.ReadDir(path)
		if err != nil {
			return err
		}
		for _, e := range entries {
			// Join would clean the path, and after a symbolic link ".." is not the lexical parent.
			f := dirFile{path: strings.TrimSuffix(path, string(filepath.Separator)) + string(filepath.Separator) + e.Name(), name: filepath.Join(name, e.Name())}
			var omitted string
			switch f.info, omitted, err = examine(f.path, e, hidden); {
			case err != nil:
			case omitted != "":
				a.note(fmt.Sprintf("%s is left out: %s", f.path, omitted))
			case e.IsDir():
				err = walk(f.path, f.name)
			default:
				files, err = append(files, f), a.files.addInput(f.path, f.info)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	err = walk(dir, "")
	return files, err
}

// examine returns what a directory entry leads to, or the reason why it is no input.
func examine(path string, e fs.DirEntry, hidden bool) (info fs.FileInfo, omitted string, err error) {
	if !hidden && strings.HasPrefix(e.Name(), ".") {
		return nil, "its name begins with a dot (--hidden includes it)", nil
	}
	info, err = os.Stat(path)
	switch link := e.Type()&fs.ModeSymlink != 0; {
	case link && err != nil && !errors.Is(err, fs.ErrPermission):
		return nil, "it is a broken symbolic link", nil
	case err != nil:
		return nil, "", err
	case link && info.IsDir():
		return nil, "it is a symbolic link to a directory (name it as --input)", nil
	case !info.IsDir() && !info.Mode().IsRegular():
		return nil, "it is a pipe, a socket or a device", nil
	}
	return info, "", nil
}
