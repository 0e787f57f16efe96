package submit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"time"
)

// A outputTarget is the file that an output name resolves to.
type outputTarget struct {
	Name string      // path after following symbolic links
	old  fs.FileInfo // nil if the file does not exist
	// Direct is set for a pipe, a device or an open file descriptor, which is written in place
	// instead of replaced.
	Direct bool
}

// findDestination resolves an output name and returns an error if it cannot be written. It does not
// modify or open anything, because opening and closing a pipe would signal end of file to its
// reader.
func findDestination(name string) (d outputTarget, err error) {
	switch d.old, err = os.Stat(name); {
	case errors.Is(err, fs.ErrNotExist):
		d.old = nil
	case err != nil:
		return d, err
	case d.old.IsDir():
		return d, Usagef("%s is a directory: specify a file name", name)
	case !d.old.Mode().IsRegular():
		d.Name, d.Direct = name, true
		return d, checkWritable(name)
	}
	if d.Name, d.Direct, err = followLinks(name); err != nil || d.Direct {
		return d, err
	}
	if d.old != nil {
		if err := checkWritable(d.Name); err != nil {
			return d, err
		}
	}
	dir := DirOf(d.Name)
	info, err := os.Stat(dir)
	if err != nil {
		return d, fmt.Errorf("directory of %s: %w", name, err)
	}
	if !info.IsDir() {
		return d, Usagef("%s is not a directory", dir)
	}
	if err := checkWritable(dir); err != nil {
		return d, fmt.Errorf("directory of %s: %w", name, err)
	}
	return d, nil
}

// maxLinks is the maximum number of symbolic links to follow. Linux has the same limit.
const maxLinks = 40

var fdDirPattern = regexp.MustCompile(`^(/dev|/proc/[^/]+)/fd/$`)

// followLinks follows symbolic links and returns the final path, which need not exist. It sets open
// if the path names an open file descriptor, such as /dev/fd/3. Such a file must be written in
// place, because the process that opened it continues to use it.
func followLinks(name string) (end string, open bool, err error) {
	for range maxLinks {
		// filepath.Split is used because filepath.Dir would clean the path, which changes its
		// meaning if ".." follows a symbolic link.
		dir, _ := filepath.Split(name)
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
	return "", false, Usagef("%s: more than %d levels of symbolic links", name, maxLinks)
}

// DirOf returns the directory part of name. Unlike [filepath.Dir], it does not clean the path.
func DirOf(name string) string {
	if dir, _ := filepath.Split(name); dir != "" {
		return dir
	}
	return "."
}

// CheckOutput returns an error if the named output cannot be written. It accepts "" and "-", which
// mean stdout.
func CheckOutput(name string) error {
	if name == "" || name == "-" {
		return nil
	}
	_, err := findDestination(name)
	return err
}

// An Output receives the result of a command. A regular file is replaced atomically when the output
// is finished. Pipes, devices and stdout receive the data as it is written, except that a terminal
// goes through a [Terminal].
type Output struct {
	io.Writer
	end        func(error) error
	atomic     bool // nothing is visible unless Finish succeeds
	suppressed bool // Finish has found the output unfit for its terminal
}

// Finish closes the output. If err is nil, it moves the temporary file into place; otherwise it
// removes that file. It returns err or any error of its own.
func (o *Output) Finish(err error) error { return o.end(err) }

// OpenOutput opens the named output, or stdout for "" and "-".
func (ws *Workspace) OpenOutput(ctx context.Context, name string) (*Output, error) {
	if name == "-" || name == "" {
		if ws.OutIsTerminal {
			return terminalOutput(ws.Console.OpenTerminal()), nil
		}
		return &Output{Writer: ws.Out, end: func(err error) error { return err }}, nil
	}
	return openFile(ctx, name)
}

func terminalOutput(t Terminal) *Output {
	o := &Output{Writer: t, atomic: true}
	o.end = func(err error) error {
		if err == nil {
			o.suppressed, err = t.Show()
		}
		return err
	}
	return o
}

// openFile is like [Workspace.OpenOutput] but has no special case for stdout. A replaced file keeps its
// permissions.
func openFile(ctx context.Context, name string) (*Output, error) {
	to, err := findDestination(name)
	if err != nil {
		return nil, err
	}
	if to.Direct {
		return openDirect(ctx, to.Name)
	}
	mode := fs.FileMode(0o666) // reduced by the umask
	if to.old != nil {
		mode = to.old.Mode().Perm()
	}
	f, err := createTemp(to.Name, mode)
	if err != nil {
		return nil, err
	}
	if to.old != nil {
		copyOwner(f.File, to.old)
		if err := f.Chmod(mode); err != nil {
			defer f.unlock()
			return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
		}
	}
	return &Output{Writer: f.File, atomic: true, end: func(err error) error {
		defer f.unlock()
		if cerr := f.Close(); err == nil {
			err = cerr
		}
		if err == nil {
			err = os.Rename(f.Name(), to.Name)
		}
		if err != nil {
			os.Remove(f.Name()) // Clean up the temporary file.
		}
		return err
	}}, nil
}

// openDirect opens a pipe, a device or a file descriptor for writing in place. Cancelling ctx
// interrupts the wait for a pipe's reader, and any blocked write.
func openDirect(ctx context.Context, name string) (*Output, error) {
	type opened struct {
		file *os.File
		err  error
	}
	done := make(chan opened, 1)
	go func() { // If the pipe never gets a reader, this goroutine lasts until the process exits.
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
			// A file that does not support deadlines does not block either, so the error is
			// ignored.
			_ = o.file.SetWriteDeadline(time.Unix(1, 0))
		})
		return &Output{Writer: o.file, end: func(err error) error {
			if !stop() && err != nil {
				err = context.Cause(ctx)
			}
			return errors.Join(err, o.file.Close())
		}}, nil
	}
}

// WriteOutput writes data to the named output and finishes it.
func (ws *Workspace) WriteOutput(ctx context.Context, name string, data []byte) error {
	out, err := ws.OpenOutput(ctx, name)
	if err != nil {
		return err
	}
	return out.Finish(writeAll(out, data))
}

// WriteFile writes a file as the --output flags do. It replaces a regular file atomically and
// writes directly to other files, such as pipes.
func WriteFile(ctx context.Context, name string, data []byte) error {
	out, err := openFile(ctx, name)
	if err != nil {
		return err
	}
	return out.Finish(writeAll(out, data))
}

// writeAll writes data to w and returns only the error.
func writeAll(w io.Writer, data []byte) error {
	_, err := w.Write(data)
	return err
}
