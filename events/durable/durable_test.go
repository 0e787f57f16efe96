package durable

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestReplace(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "file")
	for _, want := range []string{"first", "the second, which is longer", ""} {
		if err := Replace(name, []byte(want[:len(want)/2]), []byte(want[len(want)/2:])); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(name); err != nil || string(got) != want {
			t.Fatalf("%q, %v, want %q", got, err, want)
		}
	}
	info, err := os.Stat(name)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("the directory contains %v, %v; want one entry", left, err)
	}
}

// TestReplaceFails checks that a failed Replace keeps the old entry and leaves no temporary file.
func TestReplaceFails(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "folder")
	if err := os.MkdirAll(filepath.Join(name, "inner"), 0o700); err != nil { // A file cannot replace a directory.
		t.Fatal(err)
	}
	if err := Replace(name, []byte("bytes")); err == nil {
		t.Fatal("a directory was replaced by a file")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("the directory contains %v, %v; want one entry", left, err)
	}
	if err := Replace(filepath.Join(dir, "missing", "file"), nil); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Replace in a missing directory: %v", err)
	}
}

func TestSweep(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"kept", ".kept-1.new", "snapshot.new/inner"} {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := Sweep(dir); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 || left[0].Name() != "kept" {
		t.Errorf("after Sweep the directory contains %v, %v", left, err)
	}
}

func TestLock(t *testing.T) {
	name := filepath.Join(os.TempDir(), "lock-"+rand.Text()) // Under Wine 8, t.TempDir cannot remove its directory.
	defer os.Remove(name)
	first, err := Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(name); !errors.Is(err, ErrLocked) {
		t.Errorf("second Lock: %v, want ErrLocked", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := Lock(name)
	if err != nil {
		t.Fatalf("Lock after the first lock was released: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}
}
