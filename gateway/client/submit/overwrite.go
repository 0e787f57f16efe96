package submit

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// FileGuard keeps a command from overwriting its own input. Commands declare their outputs and
// inputs, in either order, before they submit any work. Files are compared by identity, so links
// and other spellings of a path make no difference. Only existing regular files count: a terminal
// or a device may be both input and output.
//
// The zero value is ready to use. It is not safe for concurrent use.
type FileGuard struct {
	// Confine, if set, may refuse the path of an input before it is accessed in any way.
	Confine func(name string) error

	inputs, outputs fileSet
	sealed          fileSet                             // the inputs before Seal
	names           []string                            // see InputNames
	admit           func(name string, known bool) error // see Seal
}

// stdinName stands for a file to which the shell has redirected standard input.
const stdinName = "file on stdin"

// InputNames returns the sorted paths, with slashes, of the files and directories that were declared as inputs.
func (g *FileGuard) InputNames() []string {
	return slices.Compact(slices.Sorted(slices.Values(g.names)))
}

// Seal forgets the inputs, and lets admit refuse each later declaration of an input. known says that it is a directory,
// or a regular file that has been declared before.
func (g *FileGuard) Seal(admit func(name string, known bool) error) {
	g.admit = admit
	g.names = nil
	g.sealed = g.inputs
	g.inputs = nil
}

// IsInput reports whether a regular file was declared as an input, by any of its names.
func (g *FileGuard) IsInput(name string) bool {
	info, err := os.Stat(name)
	return err == nil && g.checkNotInput(name, info) != nil
}

// fileSet holds files by their [fileNumber].
type fileSet map[uint64][]namedFile

type namedFile struct {
	name string
	info fs.FileInfo
}

func (s *fileSet) add(name string, info fs.FileInfo) {
	if *s == nil {
		*s = fileSet{}
	}
	if _, known := s.find(info); !known && info.Mode().IsRegular() {
		(*s)[fileNumber(info)] = append((*s)[fileNumber(info)], namedFile{name, info})
	}
}

func (s *fileSet) find(info fs.FileInfo) (name string, ok bool) {
	for _, f := range (*s)[fileNumber(info)] {
		if os.SameFile(f.info, info) {
			return f.name, true
		}
	}
	return "", false
}

func (g *FileGuard) confine(name string) error {
	if g.Confine == nil || name == "" { // A flag without a value names no file.
		return nil
	}
	return g.Confine(name)
}

func overwriteError(output, input string) error {
	return Usagef("writing to %s would overwrite the input %s: choose another output", output, input)
}

func (g *FileGuard) addInput(name string, info fs.FileInfo) error {
	if output, ok := g.outputs.find(info); ok {
		return overwriteError(output, name)
	}
	if g.admit != nil {
		_, known := g.sealed.find(info)
		if err := g.admit(name, known || info.IsDir()); err != nil {
			return err
		}
	}
	if name != stdinName {
		g.names = append(g.names, filepath.ToSlash(name))
	}
	g.inputs.add(name, info)
	return nil
}

func (g *FileGuard) checkNotInput(name string, info fs.FileInfo) error {
	if input, ok := g.inputs.find(info); ok {
		return overwriteError(name, input)
	}
	return nil
}

func (g *FileGuard) addOutput(name string, info fs.FileInfo) error {
	if err := g.checkNotInput(name, info); err != nil {
		return err
	}
	g.outputs.add(name, info)
	return nil
}

// declare calls add with the file info of the named file. The name "-" stands for the given
// standard stream, which the shell may have redirected to a file. If Stat fails, declare returns
// nil, because the command reports the cause when it opens the file.
func declare(add func(string, fs.FileInfo) error, name string, stream any, streamName string) error {
	info, err := os.Stat(name)
	if name == "-" {
		f, ok := stream.(*os.File)
		if !ok {
			return nil
		}
		name = streamName
		info, err = f.Stat()
	}
	if err != nil {
		return nil
	}
	return add(name, info)
}

// DeclareInput declares an input file of the command. It returns an error if the file is also an
// output.
func (ws *Workspace) DeclareInput(name string) error {
	if err := ws.Files.confine(name); err != nil {
		return err
	}
	return declare(ws.Files.addInput, name, ws.In, stdinName)
}

// DeclareOutput declares an output file of the command. It returns an error if the file is also an
// input.
func (ws *Workspace) DeclareOutput(name string) error {
	return declare(ws.Files.addOutput, name, ws.Out, "stdout")
}

// checkNotInput returns an error if the named file is an input of the command.
func (ws *Workspace) checkNotInput(name string) error {
	return declare(ws.Files.checkNotInput, name, nil, "")
}

// DeclareOutputFiles declares the named files in dir as outputs. It returns an error if dir is the
// input directory or lies inside it, because the next run would take the outputs for inputs.
func (ws *Workspace) DeclareOutputFiles(dir string, names []string, input string) error {
	if IsWithin(dir, input) {
		return Usagef("the output directory %s is the input directory %s or lies inside it, where outputs would overwrite inputs: "+
			"choose a directory outside it", dir, input)
	}
	for _, name := range names {
		if err := ws.DeclareOutput(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

// IsWithin reports whether path, which need not exist yet, is the directory dir or lies below it.
func IsWithin(path, dir string) bool {
	want, err := os.Stat(dir)
	if err != nil || !want.IsDir() {
		return false
	}
	path = filepath.Clean(path)
	here, err := os.Stat(path)
	for err != nil || !here.IsDir() {
		if path == filepath.Dir(path) {
			return false
		}
		path = filepath.Dir(path)
		here, err = os.Stat(path)
	}
	for !os.SameFile(here, want) {
		// The operating system resolves "..", so symbolic links are handled correctly.
		path += string(filepath.Separator) + ".."
		parent, err := os.Stat(path)
		if err != nil || os.SameFile(parent, here) {
			return false
		}
		here = parent
	}
	return true
}
