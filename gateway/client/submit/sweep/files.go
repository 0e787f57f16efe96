package sweep

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A File is a file that a task may receive.
type File struct {
	// Path is relative and has slashes. In the result of [Command.Open], it is the path below the directory, or ""
	// for a single file.
	Path string
	Size int64
	Read func() ([]byte, error)
	// Content, if set, gives access to the same bytes as Read, for a file that may be large.
	Content io.ReaderAt

	source string // the user's file, or "" for a template
}

// An attachment is what a task receives for a value that is a path.
type attachment struct {
	value string // the path for the program
	files []File
}

// relocated is the directory for the files that cannot keep their paths. It has a subdirectory for each parameter.
const relocated = "task-files"

// attach adds the files that the task does not have yet. Two parameters may name the same one.
func (t *task) attach(a attachment) {
	sources := map[string]string{}
	for _, f := range t.files {
		sources[f.Path] = f.source
	}
	for _, f := range a.files {
		if sources[f.Path] != f.source {
			t.add(f)
		}
	}
}

// attachFiles finds the files for all values that are paths.
func (p *Plan) attachFiles() error {
	c := p.command
	p.attachments = make([]map[string]attachment, len(p.Names))
	for _, name := range c.Paths {
		param := slices.Index(p.Names, name)
		if param < 0 || name == FileParam && c.Files != nil {
			return fmt.Errorf("--path %s: want the name of a --param, or of a column of --params", name)
		}
		p.attachments[param] = map[string]attachment{}
		if err := p.attachValues(param); err != nil {
			return fmt.Errorf("--path %s: %w", name, err)
		}
	}
	switch param := slices.Index(p.Names, FileParam); {
	case c.Files == nil:
	case p.used[param]:
		p.attachments[param] = map[string]attachment{}
		for name, f := range c.Files {
			p.attachments[param][name] = p.place(param, name, "--input/"+name, []File{f})
		}
	case p.stdin.texts != nil:
		return errors.New("each file of --split files is standard input, unless {file} names it: use {file}, or omit --stdin-template")
	default:
		p.stdinParam = param
	}
	return nil
}

func (p *Plan) attachValues(param int) error {
	for _, axis := range p.axes {
		column := slices.Index(axis.Names, p.Names[param])
		for i := 0; column >= 0 && i < axis.Len; i++ {
			values, err := axis.Values(i)
			if err != nil {
				return err
			}
			value := values[column]
			if _, known := p.attachments[param][value]; known {
				continue
			}
			source, err := p.command.locate(axis.Dir, value)
			if err != nil {
				return err
			}
			files, err := p.command.Open(source)
			if err != nil {
				return err
			}
			p.attachments[param][value] = p.place(param, value, source, files)
		}
	}
	return nil
}

// locate returns the file that a path from a file in dir names. People write such paths relative to that file or to the
// current directory, so either is accepted if it is unambiguous.
func (c Command) locate(dir, name string) (string, error) {
	if name == "" {
		return "", errors.New("a value is empty: want the path of a file or a directory")
	}
	if dir == "" || filepath.IsAbs(name) {
		return name, nil
	}
	beside, besideErr := c.Stat(dir + name)
	here, hereErr := c.Stat(name)
	switch {
	case errors.Is(besideErr, fs.ErrNotExist) && !errors.Is(hereErr, fs.ErrNotExist):
		return name, nil
	case besideErr == nil && hereErr == nil && !os.SameFile(beside, here):
		return "", fmt.Errorf("both %s and %s exist: write an absolute path, or run the command in %s", dir+name, name, dir)
	}
	return dir + name, nil
}

// place chooses the paths of a value's files in the task. They keep the value if they can.
func (p *Plan) place(param int, value, source string, files []File) attachment {
	a := attachment{value: filepath.ToSlash(value)}
	isTaken := func(f File) bool { return p.command.IsTaken(path.Join(a.value, f.Path)) }
	switch {
	case !IsRelative(a.value) || slices.ContainsFunc(files, isTaken):
		a.value = path.Join(relocated, path.Clean("/"+p.Names[param]), path.Base(path.Clean("/"+a.value)))
		if strings.HasSuffix(value, "/") {
			a.value += "/"
		}
	case strings.HasPrefix(value, "-"): // The program would take it for an option.
		a.value = "./" + a.value
	}
	for _, f := range files {
		f.source = filepath.Join(source, f.Path)
		f.Path = path.Join(a.value, f.Path)
		a.files = append(a.files, f)
	}
	return a
}

// IsRelative reports whether a path with slashes stays within the working directory.
func IsRelative(name string) bool {
	return filepath.IsLocal(name) && !slices.Contains(strings.Split(name, "/"), "..")
}

// checkDistinct refuses files of which one would replace another, or one of its directories.
func checkDistinct(files []File) error {
	count := map[string]int{}
	for _, f := range files {
		count[f.Path]++
	}
	for _, f := range files {
		for name := f.Path; name != "."; name = path.Dir(name) {
			if count[name] > 1 || count[name] == 1 && name != f.Path {
				return fmt.Errorf("two of the task's files or directories are named %s: rename one", name)
			}
		}
	}
	return nil
}
