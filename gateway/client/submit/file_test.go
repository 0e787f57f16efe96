//go:build unix

package submit

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestOutputPreservesModeAndSymlinks(t *testing.T) {
	t.Chdir(t.TempDir())
	ws := &Workspace{}
	write := func(name, text string) {
		t.Helper()
		if err := ws.WriteOutput(t.Context(), name, []byte(text)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	if err := errors.Join(os.WriteFile("old", []byte("old"), 0o600), os.Chmod("old", 0o640), os.Mkdir("far", 0o700), os.Mkdir("far/deep", 0o700),
		os.Symlink("far/deep", "near"), os.Symlink("../target", "far/deep/link"), os.Symlink("old", "link"), os.Symlink("none", "dangling")); err != nil {
		t.Fatal(err)
	}
	write("new", "1")
	write("old", "2")
	if info, err := os.Stat("old"); err != nil || info.Mode().Perm() != 0o640 || readFile(t, "old") != "2" {
		t.Errorf("the file is %v, %v", info, err)
	}
	write("link", "3")
	write("dangling", "4")
	write("near/link", "5") // After a symbolic link, ".." is not the lexical parent.
	for name, want := range map[string]string{"old": "3", "none": "4", "far/target": "5", "new": "1"} {
		if got := readFile(t, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	for _, name := range []string{"link", "dangling", "near/link"} {
		if info, err := os.Lstat(name); err != nil || info.Mode()&fs.ModeSymlink == 0 {
			t.Errorf("%s is no longer a symbolic link: %v", name, err)
		}
	}
	for _, dir := range []string{".", "far", "far/deep"} {
		if left, err := filepath.Glob(dir + "/.shardy-*"); err != nil || len(left) > 0 {
			t.Errorf("temporary files remain: %v, %v", left, err)
		}
	}
}

// TestOutputIntoPipe checks that CheckOutput does not signal end of file to a pipe's reader, and
// that the output then reaches the reader.
func TestOutputIntoPipe(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(syscall.Mkfifo("pipe", 0o600), os.Symlink("pipe", "link")); err != nil {
		t.Fatal(err)
	}
	read := make(chan string, 1)
	go func() {
		data, err := os.ReadFile("pipe")
		if err != nil {
			data = append(data, "failed"...)
		}
		read <- string(data)
	}()
	if err := CheckOutput("link"); err != nil {
		t.Fatal(err)
	}
	if err := (&Workspace{}).WriteOutput(t.Context(), "link", []byte("answer")); err != nil {
		t.Fatal(err)
	}
	if got := <-read; got != "answer" {
		t.Errorf("the reader got %q", got)
	}
	if info, err := os.Stat("pipe"); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
		t.Errorf("the pipe is %v, %v", info, err)
	}
}

// TestOutputIsInterrupted checks that cancellation interrupts a write to a pipe that has no reader
// or is full.
func TestOutputIsInterrupted(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := syscall.Mkfifo("pipe", 0o600); err != nil {
		t.Fatal(err)
	}
	gone := errors.New("gone")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(gone)
	if err := (&Workspace{}).WriteOutput(ctx, "pipe", []byte("answer")); !errors.Is(err, gone) {
		t.Errorf("without a reader: %v", err)
	}
	reader, err := os.OpenFile("pipe", os.O_RDWR, 0) // This also unblocks the goroutine of the first write.
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	ctx, cancel = context.WithCancelCause(t.Context())
	out, err := (&Workspace{}).OpenOutput(ctx, "pipe")
	if err != nil {
		t.Fatal(err)
	}
	wrote := make(chan error, 1)
	go func() { wrote <- out.Finish(writeAll(out, make([]byte, 1<<22))) }()
	if _, err := io.ReadFull(reader, make([]byte, 1)); err != nil { // Wait until the write has started.
		t.Fatal(err)
	}
	cancel(gone)
	if err := <-wrote; !errors.Is(err, gone) {
		t.Errorf("with a full pipe: %v", err)
	}
}

// TestOutputAppendsToOpenDescriptor checks that a file named through /dev/fd is appended to and not
// replaced.
func TestOutputAppendsToOpenDescriptor(t *testing.T) {
	name := filepath.Join(t.TempDir(), "log")
	f, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString("before "); err != nil {
		t.Fatal(err)
	}
	open := filepath.Join("/dev/fd", strconv.Itoa(int(f.Fd())))
	if _, err := os.Stat(open); err != nil {
		t.Skip(err)
	}
	if err := (&Workspace{}).WriteOutput(t.Context(), open, []byte("answer ")); err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString("after"); err != nil {
		t.Fatal(err)
	}
	if got := readFile(t, name); got != "before answer after" {
		t.Errorf("the file is %q", got)
	}
}
