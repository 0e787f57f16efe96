package core

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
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
func (a *App) DeclareInput(name string) error {
	if err := a.Files.confine(name); err != nil {
		return err
	}
	return declare(a.Files.addInput, name, a.In, stdinName)
}

// DeclareOutput declares an output file of the command. It returns an error if the file is also an
// input.
func (a *App) DeclareOutput(name string) error {
	return declare(a.Files.addOutput, name, a.Out, "stdout")
}

// CheckNotInput returns an error if the named file is an input of the command.
func (a *App) CheckNotInput(name string) error {
	return declare(a.Files.checkNotInput, name, nil, "")
}

// DeclareOutputFiles declares the named files in dir as outputs. It returns an error if dir is the
// input directory or lies inside it, because the next run would take the outputs for inputs.
func (a *App) DeclareOutputFiles(dir string, names []string, input string) error {
	if IsWithin(dir, input) {
		return Usagef("the output directory %s is the input directory %s or lies inside it, where outputs would overwrite inputs: "+
			"choose a directory outside it", dir, input)
	}
	for _, name := range names {
		if err := a.DeclareOutput(filepath.Join(dir, name)); err != nil {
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

// These lists classify the flags that name input, in all commands that have them.
var (
	// inputFlags name the data to process. They may not be repeated, because only the last value would count.
	inputFlags = []string{"input", "params", "stdin-template", "canary", "classes", "fork", "check", "verify"}
	// otherFileFlags name further files that a command reads.
	otherFileFlags = []string{"genesis", "key", "key-file", "receipts-dir"}
	// inputDirFlags name directories whose files are opened by other packages, and so are not
	// declared one by one. An output must not replace any existing file in them.
	inputDirFlags = []string{"data-dir", "blobs", "tiles", "receipts-dir"}
)

// trackedValue wraps the value of an input flag and records every value that it is set to.
type trackedValue struct {
	pflag.Value
	all []string
}

func (g *trackedValue) Set(text string) error {
	g.all = append(g.all, text)
	return g.Value.Set(text)
}

// TrackInputFlags wraps the input flags of c and of its subcommands so that [App.RunE] can detect a
// repeated one.
func TrackInputFlags(c *cobra.Command) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "string" && slices.Contains(inputFlags, f.Name) {
			f.Value = &trackedValue{Value: f.Value}
		}
	})
	for _, sub := range c.Commands() {
		TrackInputFlags(sub)
	}
}

// checkFiles rejects a repeated input flag and declares the files that the flags of c name.
func (a *App) checkFiles(c *cobra.Command) (err error) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if err == nil {
			err = a.checkFileFlag(c, f)
		}
	})
	return err
}

func (a *App) checkFileFlag(c *cobra.Command, f *pflag.Flag) error {
	name := f.Value.String()
	switch v := f.Value.(type) {
	case *trackedValue:
		if len(v.all) > 1 {
			return Usagef("--%s takes one value but was given %q and %q: run the command for each, or combine them into one input",
				f.Name, v.all[0], v.all[1])
		}
		return a.DeclareInput(name)
	case OutputFlagValue:
		return errors.Join(checkInputDirs(c, name), a.DeclareOutput(name))
	}
	if !slices.Contains(otherFileFlags, f.Name) {
		return nil
	}
	if info, err := os.Stat(name); err == nil && info.IsDir() && f.Name == "key" {
		name = filepath.Join(name, identity.ServerKey)
	}
	return a.DeclareInput(name)
}

// checkInputDirs rejects an output that would replace a file in a directory that one of the
// inputDirFlags names.
func checkInputDirs(c *cobra.Command, output string) error {
	target, err := filepath.EvalSymlinks(output)
	if err != nil || output == "-" || output == "" {
		return nil // there is no file to replace
	}
	for _, name := range inputDirFlags {
		if f := c.Flags().Lookup(name); f != nil && IsWithin(target, f.Value.String()) {
			return Usagef("writing to %s would overwrite a file of --%s %s: choose another output", output, name, f.Value)
		}
	}
	return nil
}
