package core

import (
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shardy-network/orchestrator/cmd/shardy/orchestrator/identity"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// OutputFlagValue is the value of a flag that names an output file. [App.RunE] checks that the file
// is writable before the command starts.
type OutputFlagValue struct {
	to    *string
	isDir func() bool
}

// OutputFlag adds to c a flag that names an output file. value is the flag's default.
func OutputFlag(c *cobra.Command, to *string, name, short, value, usage string) {
	OutputOrDirFlag(c, to, name, short, value, usage, func() bool { return false })
}

// OutputOrDirFlag is like [OutputFlag], but the flag names a directory if isDir says so after all flags
// are parsed. The command must check a directory itself.
func OutputOrDirFlag(c *cobra.Command, to *string, name, short, value, usage string, isDir func() bool) {
	*to = value
	c.Flags().VarP(OutputFlagValue{to, isDir}, name, short, usage)
}

func (o OutputFlagValue) String() string {
	if o.to == nil {
		return ""
	}
	return *o.to
}

// Set sets the file name. It replaces the paths of stdout with "-", because commands test for "-"
// to keep other output off stdout.
func (o OutputFlagValue) Set(name string) error {
	if slices.Contains([]string{"/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"}, name) {
		name = "-"
	}
	*o.to = name
	return nil
}

func (o OutputFlagValue) Type() string { return "string" }

// checkOutputs calls [CheckOutput] for every output flag of c that names a file.
func checkOutputs(c *cobra.Command) (err error) {
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if o, ok := f.Value.(OutputFlagValue); ok && err == nil && !o.isDir() {
			err = submit.CheckOutput(*o.to)
		}
	})
	return err
}

// HiddenFlag adds the --hidden flag to c. Commands pass its value to [submit.Workspace.ListFiles].
func HiddenFlag(c *cobra.Command, hidden *bool) {
	c.Flags().BoolVar(hidden, "hidden", false, "if the input is a directory, include files and directories whose names begin with a dot")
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
		return a.Workspace().DeclareInput(name)
	case OutputFlagValue:
		return errors.Join(checkInputDirs(c, name), a.Workspace().DeclareOutput(name))
	}
	if !slices.Contains(otherFileFlags, f.Name) {
		return nil
	}
	if info, err := os.Stat(name); err == nil && info.IsDir() && f.Name == "key" {
		name = filepath.Join(name, identity.ServerKey)
	}
	return a.Workspace().DeclareInput(name)
}

// checkInputDirs rejects an output that would replace a file in a directory that one of the
// inputDirFlags names.
func checkInputDirs(c *cobra.Command, output string) error {
	target, err := filepath.EvalSymlinks(output)
	if err != nil || output == "-" || output == "" {
		return nil // there is no file to replace
	}
	for _, name := range inputDirFlags {
		if f := c.Flags().Lookup(name); f != nil && submit.IsWithin(target, f.Value.String()) {
			return Usagef("writing to %s would overwrite a file of --%s %s: choose another output", output, name, f.Value)
		}
	}
	return nil
}
