package core

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// outputName is the value of a flag that names a file to write. A command that has one does nothing before it is known that
// the file can be written: see call.
type OutputFlagValue struct{ to *string }

// outputFlag adds such a flag.
func OutputFlag(c *cobra.Command, to *string, name, short, value, usage string) {
	*to = value
	c.Flags().VarP(OutputFlagValue{to}, name, short, usage)
}

func (o OutputFlagValue) String() string {
	if o.to == nil {
		return ""
	}
	return *o.to
}

// Set takes stdout's names in the file system for "-": what else goes to stdout depends on it.
func (o OutputFlagValue) Set(name string) error {
	if slices.Contains([]string{"/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"}, name) {
		name = "-"
	}
	*o.to = name
	return nil
}

func (o OutputFlagValue) Type() string { return "string" }

// destination is where an output's name leads to.
type Destination struct {
	Name   string      // behind all links
	old    fs.FileInfo // nil: nothing is there yet
	Direct bool        // written into, not replaced: a pipe, a device, an open file of a process
}

// findDestination follows the name and says why nothing could be written there. It changes and opens nothing: the reader of
// a pipe would take that for the end.
func FindDestination(name string) (d Destination, err error) {
	switch d.old, err = os.Stat(name); {
	case errors.Is(err, fs.ErrNotExist):
		d.old = nil
	case err != nil:
		return d, err
	case d.old.IsDir():
		return d, Usagef("%s is a folder: name a file in it", name)
	case !d.old.Mode().IsRegular():
		d.Name, d.Direct = name, true
		return d, CheckWritable(name)
	}
	if d.Name, d.Direct, err = followLinks(name); err != nil || d.Direct {
		return d, err
	}
	if d.old != nil {
		if err := CheckWritable(d.Name); err != nil {
			return d, err
		}
	}
	dir := DirOf(d.Name)
	info, err := os.Stat(dir)
	if err != nil {
		return d, fmt.Errorf("the folder of %s: %w", name, err)
	}
	if !info.IsDir() {
		return d, Usagef("%s is no folder", dir)
	}
	if err := CheckWritable(dir); err != nil {
		return d, fmt.Errorf("the folder of %s: %w", name, err)
	}
	return d, nil
}

// maxLinks is how many links a name may lead through, as in Linux.
const maxLinks = 40

var fdDirPattern = regexp.MustCompile(`^(/dev|/proc/[^/]+)/fd/$`)

// followLinks returns the name at the end of the links, also when nothing is there. What a process has open goes by a name
// too (/dev/fd/3): that file is written into, whoever opened it goes on with it.
func followLinks(name string) (end string, open bool, err error) {
	for range maxLinks {
		dir, _ := filepath.Split(name) // as it is: behind a link, ".." is not what the text says
		if fdDirPattern.MatchString(dir) {
			return name, true, nil
		}
		info, err := os.Lstat(name)
		if errors.Is(err, fs.ErrNotExist) || err == nil && info.Mode()&fs.ModeSymlink == 0 {
			return name, false, nil
		}
		if err != nil {
			return "", false, err
		}
		to, err := os.Readlink(name)
		if err != nil {
			return "", false, err
		}
		if !filepath.IsAbs(to) {
			to = dir + to
		}
		name = to
	}
	return "", false, Usagef("%s: more than %d links", name, maxLinks)
}

func DirOf(name string) string {
	if dir, _ := filepath.Split(name); dir != "" {
		return dir
	}
	return "."
}

// checkOutput says whether an output could be written; "-" is stdout.
func CheckOutput(name string) error {
	if name == "" || name == "-" {
		return nil
	}
	_, err := FindDestination(name)
	return err
}

// checkOutputs does so for every flag of a command that names an output. Of run --split files it is a folder, which that
// command looks at.
func checkOutputs(c *cobra.Command) (err error) {
	if split := c.Flags().Lookup("split"); split != nil && split.Value.String() == "files" {
		return nil
	}
	c.Flags().VisitAll(func(f *pflag.Flag) {
		if o, ok := f.Value.(OutputFlagValue); ok && err == nil {
			err = CheckOutput(*o.to)
		}
	})
	return err
}

// output is what a command writes its answer to: a file that appears whole or not at all, or stdout, a pipe, a device, which
// take it as it comes.
type Output struct {
	io.Writer
	end func(error) error
}

// finish puts the file in its place, or takes it away when err says that it is not whole.
func (o *Output) Finish(err error) error { return o.end(err) }

// openOutput opens what a name leads to, or stdout for "-".
func (a *App) OpenOutput(ctx context.Context, name string) (*Output, error) {
	if name == "-" || name == "" {
		if IsTerminal(a.Out) {
			s := &TerminalWriter{app: a}
			return &Output{s, s.finish}, nil
		}
		return &Output{a.Out, func(err error) error { return err }}, nil
	}
	return OpenFile(ctx, name)
}

func OpenFile(ctx context.Context, name string) (*Output, error) {
	to, err := FindDestination(name)
	if err != nil {
		return nil, err
	}
	if to.Direct {
		return openDirect(ctx, to.Name)
	}
	mode := fs.FileMode(0o666) // less what the user's umask takes
	if to.old != nil {
		mode = to.old.Mode().Perm()
	}
	f, err := os.OpenFile(DirOf(to.Name)+string(filepath.Separator)+".shardy-"+rand.Text(), os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return nil, err
	}
	if to.old != nil {
		copyOwner(f, to.old)
		if err := f.Chmod(mode); err != nil {
			return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
		}
	}
	return &Output{f, func(err error) error {
		if cerr := f.Close(); err == nil {
			err = cerr
		}
		if err == nil {
			err = os.Rename(f.Name(), to.Name)
		}
		if err != nil {
			os.Remove(f.Name()) // what is left of a failure
		}
		return err
	}}, nil
}

// openAsIs opens a pipe or device. Whoever waits for the reader of a pipe can still be interrupted.
func openDirect(ctx context.Context, name string) (*Output, error) {
	type opened struct {
		file *os.File
		err  error
	}
	done := make(chan opened, 1)
	go func() { // ends with the process when no reader ever comes
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
		done <- opened{f, err}
	}()
	select {
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case o := <-done:
		if o.err != nil {
			return nil, o.err
		}
		stop := context.AfterFunc(ctx, func() {
			_ = o.file.SetWriteDeadline(time.Unix(1, 0)) // a file that knows no deadlines does not wait either
		})
		return &Output{o.file, func(err error) error {
			if !stop() && err != nil {
				err = context.Cause(ctx)
			}
			return errors.Join(err, o.file.Close())
		}}, nil
	}
}

// writeOutput writes a file whole.
func (a *App) WriteOutput(ctx context.Context, name string, data []byte) error {
	out, err := a.OpenOutput(ctx, name)
	if err != nil {
		return err
	}
	return out.Finish(WriteAll(out, data))
}

// WriteFile writes a file as every --output does: whole or not at all, and into what is no regular file.
func WriteFile(ctx context.Context, name string, data []byte) error {
	out, err := OpenFile(ctx, name)
	if err != nil {
		return err
	}
	return out.Finish(WriteAll(out, data))
}

func WriteAll(w io.Writer, data []byte) error {
	_, err := w.Write(data)
	return err
}
